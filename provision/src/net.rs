//! Network boot: DHCP messages, TFTP, boot loaders and iPXE scripts.

pub mod dhcp;
pub mod loaders;
pub mod pool;
pub mod record;
pub mod script;
pub mod tftp;
