//! What commands need to work with a running fleet: servers, credentials and object selection.

mod addresses;
pub(crate) mod confirmation;
pub(crate) mod contexts;
pub(crate) mod fleet;
pub(crate) mod images;
pub(crate) mod kinds;
pub(crate) mod logins;
pub(crate) mod members;
pub(crate) mod nodes;
pub(crate) mod objects;
pub(crate) mod standing;
