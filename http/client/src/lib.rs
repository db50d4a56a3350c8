//! The client of the HTTP API, and the login with an OpenID Connect provider.

mod client;
pub mod oidc;

pub use self::client::*;
