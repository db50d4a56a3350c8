//! The API below `/v1`, its OpenAPI document and the web page.

mod comparisons;
mod contents;
mod dry_run;
mod evaluation;
mod fields;
pub(crate) mod front;
pub(crate) mod openapi;
pub(crate) mod routes;
mod warnings;
