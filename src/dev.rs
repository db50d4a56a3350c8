//! Development tools: a local fleet (`kraken up`) and benchmarks (`kraken bench`).

pub(crate) mod bench;
pub(crate) mod up;
