//! Compresses large frames with zstd, each on its own, so that a connection holds no state for it.
//!
//! No plain frame begins with zstd's magic number.

use std::{cell::RefCell, io};

use kraken_engine::fleet::sync::{FRAME_BYTES_MAX, frame::Frame};
use zstd::{
    bulk::{Compressor, Decompressor},
    zstd_safe::{MAGICNUMBER, get_frame_content_size},
};

/// Smaller frames stay plain: they fit into one packet.
const BYTES_MIN: usize = 1_024;
const LEVEL: i32 = 1;

thread_local! {
    static COMPRESSOR: RefCell<Option<Compressor<'static>>> =
        RefCell::new(Compressor::new(LEVEL).ok());
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// The compressed form of an encoded frame, if it is to be sent so. Frames that can carry secrets
/// are not, because their length would reveal something of them.
pub(super) fn compress(frame: &Frame, bytes: &[u8]) -> Option<Vec<u8>> {
    let run = || COMPRESSOR.with_borrow_mut(|it| it.as_mut()?.compress(bytes).ok());
    match frame {
        Frame::CfgDelta(_) | Frame::DscDelta(_) | Frame::ViewDelta(_)
            if bytes.len() >= BYTES_MIN =>
        {
            run().filter(|it| it.len() < bytes.len())
        }
        _ => None,
    }
}

pub(super) fn is_compressed(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGICNUMBER.to_le_bytes())
}

/// The plain form of a frame, which is limited like any other.
pub(super) fn decompress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let size = get_frame_content_size(bytes).ok().flatten().and_then(|it| it.try_into().ok());
    let size = size.filter(|it| *it <= FRAME_BYTES_MAX).ok_or(io::ErrorKind::InvalidData)?;
    DECOMPRESSOR.with_borrow_mut(|it| it.decompress(bytes, size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oversized_or_truncated_frame_is_refused() {
        let [largest, oversized] =
            [0, 1].map(|it| zstd::bulk::compress(&vec![0; FRAME_BYTES_MAX + it], LEVEL).unwrap());
        assert!(decompress(&oversized).is_err());
        assert!(decompress(&largest[..largest.len() - 1]).is_err());
        assert!(decompress(&largest.repeat(2)).is_err());
        assert_eq!(decompress(&largest).unwrap().len(), FRAME_BYTES_MAX);
    }
}
