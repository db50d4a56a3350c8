//! The least that a durable, replicated put takes on this machine: warp, a preallocated log on
//! three replicas, and a map. There is no consensus, TLS, schema or history. It runs on threads of
//! this process, and counts what each part costs.

mod edge;
mod meter;
mod replica;

use std::{
    io::Write as _,
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    path::Path,
    sync::mpsc::{Receiver, sync_channel},
    thread::{JoinHandle, spawn},
    time::Duration,
};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use tokio::sync::oneshot;

pub use self::{
    edge::{Edge, value_of},
    meter::{Part, Spent},
};
use self::{meter::Meter, replica::Replica};

const ANY_PORT: &str = "127.0.0.1:0";
/// Puts that may wait for the leader.
const WAITING_MAX: usize = 4_096;
/// How long the leader waits for a follower.
const ACK_TIMEOUT: Duration = Duration::from_secs(20);

/// A name, the body of its request, and who waits for the answer.
type Put = (String, Bytes, oneshot::Sender<()>);

/// A leader and two followers.
pub struct Bare {
    edge: Edge,
    threads: Vec<JoinHandle<Result<Spent>>>,
}

impl Bare {
    /// Starts replicas that hold these objects, with their logs in a folder.
    pub fn start(folder: &Path, objects: &[(String, String)]) -> Result<Self> {
        let acks = UdpSocket::bind(ANY_PORT)?;
        acks.set_read_timeout(Some(ACK_TIMEOUT))?;
        let (mut threads, mut followers) = (Vec::new(), Vec::new());
        for _ in 0..2 {
            let (listener, ack) = (TcpListener::bind(ANY_PORT)?, UdpSocket::bind(ANY_PORT)?);
            ack.connect(acks.local_addr()?)?;
            let follower = TcpStream::connect(listener.local_addr()?)?;
            follower.set_nodelay(true)?;
            followers.push(follower);
            let (replica, (leader, _)) = (Replica::new(folder, objects)?, listener.accept()?);
            threads.push(spawn(move || replica.follow(leader, &ack)));
        }
        let (replica, (puts, waiting)) =
            (Replica::new(folder, objects)?, sync_channel(WAITING_MAX));
        threads.push(spawn(move || lead(replica, &waiting, &followers, &acks)));
        let edge = Edge::start(move |name, body| {
            let (answer, answered) = oneshot::channel();
            drop(puts.try_send((name, body, answer)));
            async { Ok(answered.await?) }
        })?;
        Ok(Self { edge, threads })
    }

    /// Where it takes `PUT /v1/objects/blob/NAME`.
    pub fn address(&self) -> SocketAddr {
        self.edge.address()
    }

    /// Ends it, and says what all threads have spent.
    pub fn end(self) -> Result<Spent> {
        let mut all = self.edge.end()?;
        for thread in self.threads {
            all.add(&thread.join().map_err(|_| anyhow!("a replica panicked"))??);
        }
        Ok(all)
    }
}

fn lead(
    mut replica: Replica,
    waiting: &Receiver<Put>,
    followers: &[TcpStream],
    acks: &UdpSocket,
) -> Result<Spent> {
    let mut meter = Meter::start();
    for (first, number) in waiting.iter().zip(1_u64..) {
        let puts: Vec<Put> = [first].into_iter().chain(waiting.try_iter()).collect();
        meter.lap(Part::Wake);
        let (mut batch, mut answers) = (Vec::new(), Vec::new());
        for (name, body, answer) in puts {
            batch.push((name, value_of(&body)?));
            answers.push(answer);
        }
        meter.lap(Part::Admission);
        let frame = replica::frame(&batch)?;
        meter.lap(Part::Codec);
        for mut follower in followers {
            follower.write_all(&frame)?;
        }
        meter.lap(Part::Replication);
        replica.store(&frame, &mut meter)?;
        let mut ack = [0; size_of::<u64>()];
        while u64::from_be_bytes(ack) < number {
            acks.recv(&mut ack)?;
        }
        meter.lap(Part::Replication);
        replica.apply(batch, &mut meter);
        meter.spent.puts += answers.into_iter().filter_map(|it| it.send(()).ok()).count() as u64;
        meter.lap(Part::Wake);
    }
    Ok(meter.spent)
}
