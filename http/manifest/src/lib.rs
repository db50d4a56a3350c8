//! The manifest language: reads objects and module declarations from YAML or JSON, validates
//! them, and reports each mistake with its position. It needs no server.

pub mod ansible;
pub mod declaration;
pub mod document;
pub mod error;
pub mod folder;
pub mod hpc_kraken;
pub mod import;
pub mod kadende;
pub mod krake;
pub mod kubernetes;
pub mod offline;
pub mod parse;
pub mod schema;
pub mod state_file;
pub mod validation;
