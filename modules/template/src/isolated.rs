//! Compiles and renders templates in a child process, so that none can exhaust the memory or the
//! stack of a member or an agent. Compiling is as dangerous as rendering: it evaluates constants.
//!
//! A program that has not called [`serve_if_asked`], such as a unit test, does the work itself.

mod server;
mod worker;

use std::{
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use kraken_engine::model::{
    expression::Outcome,
    template::{self, NodeEntry},
};
use xxhash_rust::xxh3::xxh3_64;

use self::{server::Request, worker::Worker};
use crate::{Job, environment, job::expressions::Prototype};

/// The argument that makes the program a rendering process.
const ARGUMENT: &str = "__render";
/// The size of results after which the remaining jobs are skipped.
const RESULTS_BYTES_MAX: usize = 32 << 20;
/// The time after which they are skipped.
const BATCH_TIMEOUT: Duration = Duration::from_secs(15);

static IS_OFFERED: AtomicBool = AtomicBool::new(false);
/// There are two, so that the syntax check of a write never waits for a slow rendering.
static COMPILER: Worker = Worker::new();
static RENDERER: Worker = Worker::new();

/// Call this first in `main`, and exit with its result if there is one.
pub fn serve_if_asked() -> Option<ExitCode> {
    IS_OFFERED.store(true, Ordering::Relaxed);
    std::env::args_os().nth(1).filter(|first| first == ARGUMENT)?;
    Some(server::serve().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

/// Checks the syntax of a template in either dialect. A syntax error begins with its line. Blocks.
pub fn check(source: &str) -> Result<(), String> {
    variables(source).map(drop)
}

/// The global names that a template uses. Blocks.
fn variables(source: &str) -> Result<Vec<String>, String> {
    if !IS_OFFERED.load(Ordering::Relaxed) {
        return environment::variables(source);
    }
    COMPILER.ask(xxh3_64(source.as_bytes()), &Request::Compile(source.to_owned()), None)?
}

impl Job {
    /// Whether the template calls `nodes()`. Blocks.
    pub fn uses_nodes(&self) -> Result<bool, String> {
        Ok(template::mentions(&self.reads, "nodes") && self.uses_any(&["nodes"])?)
    }

    /// Whether all nodes with the same [`digest`](Self::digest) get the same result. Blocks.
    pub fn is_shared(&self) -> Result<bool, String> {
        Ok(!self.uses_any(&["node", "facts", "secret", "item"])?)
    }

    fn uses_any(&self, names: &[&str]) -> Result<bool, String> {
        if self.is_ansible {
            return Ok(names.iter().any(|it| template::mentions(&self.reads, it)));
        }
        let used = variables(&self.source).map_err(|why| self.error(&why))?;
        Ok(used.iter().any(|name| names.contains(&name.as_str())))
    }

    /// Renders the template. An error names the template, and the line if there is one. Blocks.
    pub fn render(&self, nodes: &Arc<[NodeEntry]>) -> Result<String, String> {
        if !IS_OFFERED.load(Ordering::Relaxed) {
            return self.render_here(nodes);
        }
        let request = Request::Render(Box::new(self.clone()));
        RENDERER.ask(self.digest(), &request, Some(nodes)).map_err(|why| self.error(&why))?
    }
}

impl Prototype {
    /// Evaluates its expressions. Blocks.
    pub(crate) fn evaluate(&self) -> Result<Vec<Outcome>, String> {
        if !IS_OFFERED.load(Ordering::Relaxed) {
            return self.evaluate_here();
        }
        let digest = xxh3_64(&rmp_serde::to_vec(self).unwrap_or_default());
        RENDERER.ask(digest, &Request::Evaluate(Box::new(self.clone())), None)?
    }
}

/// Renders the jobs of one request, and gives `None` for those past its limits. Blocks.
pub fn render(jobs: &[Job], nodes: &Arc<[NodeEntry]>) -> Vec<Option<Result<String, String>>> {
    let (mut bytes, since) = (0, Instant::now());
    let render = |job: &Job| {
        if bytes > RESULTS_BYTES_MAX || since.elapsed() > BATCH_TIMEOUT {
            return None;
        }
        Some(job.render(nodes).inspect(|text| bytes += text.len()))
    };
    jobs.iter().map(render).collect()
}

/// The arguments with which `/proc/self/exe` becomes this program again. There are none, unless
/// this process was started by an explicit dynamic loader, which then is that file.
pub fn loader_arguments() -> Vec<String> {
    let all = std::fs::read("/proc/self/cmdline").unwrap_or_default();
    let all = String::from_utf8_lossy(&all);
    let all: Vec<&str> = all.split_terminator('\0').collect();
    let consumed = all.len().saturating_sub(std::env::args_os().len());
    all.into_iter().skip(1).take(consumed).map(str::to_owned).collect()
}
