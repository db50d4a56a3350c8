//! Provisioning: the protocols of network boot, the images that machines boot, and their first
//! process. The server decides from Cfg which machine gets which answer.

mod hint;
pub mod image;
pub mod init;
pub mod net;
pub mod protocol;
