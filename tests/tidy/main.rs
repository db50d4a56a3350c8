//! Rules for the repository, one test each. They do not need the product to be built.
//!
//! A rule is a pure function from a file (or a few pages) to its findings, so that each stands
//! beside a test that feeds it a violation: a rule that finds nothing in bad text is no rule. What
//! rustc and clippy already refuse is left to them. Nothing here starts a daemon or opens a socket.

mod arrows;
mod book;
mod cycles;
mod find;
mod habits;
mod layers;
mod lexer;
mod limits;
mod manifests;
mod names;
mod pages;
mod paths;
mod purity;
mod size;
mod tree;
