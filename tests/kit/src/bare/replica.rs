//! A log that is written round and round, and the map that its entries go into.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufRead as _, BufReader, Read as _},
    net::{TcpStream, UdpSocket},
    os::unix::fs::FileExt as _,
    path::Path,
};

use anyhow::Result;

use super::meter::{Meter, Part, Spent};

const LOG_BYTES: usize = 16 << 20;
const PAGE_BYTES: usize = 4 << 10;
const LENGTH_BYTES: usize = size_of::<usize>();

/// Names and their values.
type Batch = Vec<(String, String)>;

pub(super) struct Replica {
    log: File,
    end: usize,
    objects: BTreeMap<String, String>,
}

/// A batch behind its length.
pub(super) fn frame(batch: &Batch) -> Result<Vec<u8>> {
    let body = rmp_serde::to_vec(batch)?;
    Ok([&body.len().to_be_bytes(), body.as_slice()].concat())
}

impl Replica {
    pub(super) fn new(folder: &Path, objects: &[(String, String)]) -> Result<Self> {
        let log = tempfile::tempfile_in(folder)?;
        // A page at a time, or the kernel may take larger ones, and write those back whole.
        for at in (0..LOG_BYTES).step_by(PAGE_BYTES) {
            log.write_all_at(&[0; PAGE_BYTES], at as u64)?;
        }
        log.sync_all()?;
        Ok(Self { log, end: 0, objects: objects.iter().cloned().collect() })
    }

    pub(super) fn store(&mut self, bytes: &[u8], meter: &mut Meter) -> Result<()> {
        if self.end + bytes.len() > LOG_BYTES {
            self.end = 0;
        }
        self.log.write_all_at(bytes, self.end as u64)?;
        self.end += bytes.len();
        meter.lap(Part::Write);
        self.log.sync_data()?;
        meter.lap(Part::Sync);
        Ok(())
    }

    pub(super) fn apply(&mut self, batch: Batch, meter: &mut Meter) {
        self.objects.extend(batch);
        meter.lap(Part::Apply);
    }

    /// Takes batches until the leader is gone.
    pub(super) fn follow(mut self, leader: TcpStream, acks: &UdpSocket) -> Result<Spent> {
        let (mut leader, mut meter) = (BufReader::with_capacity(1 << 20, leader), Meter::start());
        for number in 1_u64.. {
            if leader.fill_buf()?.is_empty() {
                break;
            }
            let mut length = [0; LENGTH_BYTES];
            leader.read_exact(&mut length)?;
            let mut body = vec![0; usize::from_be_bytes(length)];
            leader.read_exact(&mut body)?;
            meter.lap(Part::Replication);
            self.store(&body, &mut meter)?;
            // The leader may have ended on the other follower's word.
            drop(acks.send(&number.to_be_bytes()));
            meter.lap(Part::Replication);
            let batch = rmp_serde::from_slice(&body)?;
            meter.lap(Part::Codec);
            self.apply(batch, &mut meter);
        }
        Ok(meter.spent)
    }
}
