//! The rendering process. It answers requests on its standard input until that is closed.

use std::{
    fs,
    io::{self, Write as _},
    sync::Arc,
};

use kraken_engine::model::template::NodeEntry;
use rustix::{
    process::{Resource, Rlimit, getrlimit, setrlimit},
    time::{ClockId, clock_gettime},
};
use serde::{Deserialize, Serialize};

use crate::{Job, environment, job::expressions::Prototype};

/// Its address space, of which the allocator reserves 1 GiB at its start.
const MEMORY_BYTES_MAX: u64 = 1_536 << 20;
/// The processor time for one request.
const CPU_SECONDS_MAX: u64 = 5;

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// Answered with the result of [`environment::variables`].
    Compile(String),
    /// Answered with the result of [`Job::render`].
    Render(Box<Job>),
    /// Answered with the result of [`Prototype::evaluate`].
    Evaluate(Box<Prototype>),
    /// Sets the result of `nodes()` for the following requests. It has no answer.
    Nodes(Arc<[NodeEntry]>),
}

fn limit(resource: Resource, limit: u64) -> io::Result<()> {
    let maximum = getrlimit(resource).maximum;
    let current = Some(maximum.map_or(limit, |maximum| maximum.min(limit)));
    Ok(setrlimit(resource, Rlimit { current, maximum })?)
}

pub(super) fn serve() -> io::Result<()> {
    limit(Resource::As, MEMORY_BYTES_MAX)?;
    limit(Resource::Core, 0)?;
    // On a machine with less free memory than that, the kernel is to kill this process first.
    drop(fs::write("/proc/self/oom_score_adj", "1000"));
    let (mut input, mut output, mut nodes) = (io::stdin().lock(), io::stdout(), Arc::default());
    while let Ok(request) = rmp_serde::from_read(&mut input) {
        let used = clock_gettime(ClockId::ProcessCPUTime).tv_sec.unsigned_abs() + 1;
        limit(Resource::Cpu, used + CPU_SECONDS_MAX)?;
        let answer = match request {
            Request::Compile(source) => rmp_serde::to_vec(&environment::variables(&source)),
            Request::Render(job) => rmp_serde::to_vec(&job.render_here(&nodes)),
            Request::Evaluate(it) => rmp_serde::to_vec(&it.evaluate_here()),
            Request::Nodes(all) => {
                nodes = all;
                continue;
            }
        };
        output.write_all(&answer.map_err(io::Error::other)?)?;
        output.flush()?;
    }
    Ok(())
}
