//! `kraken run`.

use std::{collections::BTreeMap, mem, time::Duration};

use kraken_client::{Client, LineStream};
use kraken_engine::model::{nodeset, shell::RUN_OUTPUT_BYTES_MAX, time::whole_ms};
use kraken_types::view::site::{RunBody, RunLine};

use crate::{
    cli::selection::NodeArgs,
    exit::{Exit, Failure},
    terminal::{
        age,
        console::Console,
        printable::{guarded, printable},
    },
};

const ON_ALL: &str = "to run it on all nodes: kraken run $(kraken get nodes -o name) -- COMMAND";
const RULE: &str = "---------------";
/// How much distinct output is collected before it is printed, in bytes.
const COLLECTED_BYTES_MAX: usize = 64 << 20;

/// Run a command once on each node, and merge identical output
///
/// A single word is run by /bin/sh; several are a program and its arguments. It exits with status
/// 1 if the command fails on a node or a node is unreachable. Ctrl-C ends the commands.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    nodes: NodeArgs,
    /// On how many nodes it runs at the same time
    #[arg(long, value_name = "COUNT", default_value = "64")]
    fanout: usize,
    /// The time after which it is killed on a node
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = age::read_some)]
    timeout: Duration,
    /// The command, after --
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// Nodes by their output, and by what went wrong.
#[derive(Default)]
struct Results {
    outputs: BTreeMap<String, Vec<String>>,
    remarks: BTreeMap<String, Vec<String>>,
    bytes: usize,
    has_failed: bool,
}

impl Args {
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let nodes = self.nodes.required()?;
        let command = match &self.command[..] {
            [script] => ["/bin/sh", "-c", script].map(str::to_owned).to_vec(),
            _ => self.command,
        };
        let body = RunBody {
            command,
            timeout_ms: Some(whole_ms(self.timeout)),
            fanout: Some(self.fanout),
        };
        let lines = client.run(&nodes.targets(), &body).await.map_err(|error| {
            let means_all = error.code() == Some("no_such_object") && nodes.to_string() == "all";
            let failure = Failure::from(error);
            if means_all { failure.hint(ON_ALL) } else { failure }
        })?;
        let mut results = Results::default();
        let ended = tokio::select! {
            ended = results.collect(lines, console) => ended,
            Ok(()) = tokio::signal::ctrl_c() => Err(Failure::failed(INTERRUPTED)),
        };
        results.print_outputs(console)?;
        for (remark, nodes) in &results.remarks {
            console.note(format!("{}: {}", fold(nodes), printable(remark)));
        }
        ended.and(if results.has_failed { Err(Failure::silent(Exit::Failed)) } else { Ok(()) })
    }
}

const INTERRUPTED: &str = "interrupted; the remaining commands are stopped or not started";

fn fold(nodes: &[String]) -> String {
    nodeset::fold(nodes.iter().map(String::as_str))
}

impl Results {
    async fn collect(
        &mut self,
        mut lines: LineStream<RunLine>,
        console: &Console,
    ) -> Result<(), Failure> {
        let mut bar = console.bar();
        while let Some(line) = lines.next().await? {
            match line {
                RunLine::Progress { done, of } if done == of => return Ok(()),
                RunLine::Progress { done, of } => {
                    if let Some(bar) = &mut bar {
                        bar.set("nodes are done", done, of);
                    }
                }
                RunLine::Result { node, exit_code, error, output, truncated } => {
                    self.has_failed |= exit_code != Some(0);
                    let status = exit_code
                        .filter(|it| *it != 0)
                        .map(|it| format!("exited with status {it}"));
                    let cut = truncated
                        .then(|| format!("output beyond {RUN_OUTPUT_BYTES_MAX} bytes was dropped"));
                    for remark in [error, status, cut].into_iter().flatten() {
                        self.remarks.entry(remark).or_default().push(node.clone());
                    }
                    self.bytes += if self.outputs.contains_key(&output) { 0 } else { output.len() };
                    self.outputs.entry(output).or_default().push(node);
                }
            }
            if self.bytes > COLLECTED_BYTES_MAX {
                self.print_outputs(console)?;
            }
        }
        Err(Failure::failed(INTERRUPTED))
    }

    /// The most common output first.
    fn print_outputs(&mut self, console: &Console) -> Result<(), Failure> {
        let mut all: Vec<_> =
            mem::take(&mut self.outputs).into_iter().filter(|it| !it.0.is_empty()).collect();
        all.sort_by_cached_key(|(_, nodes)| (std::cmp::Reverse(nodes.len()), fold(nodes)));
        self.bytes = 0;
        for (output, nodes) in all {
            let count = if nodes.len() > 1 { format!(" ({})", nodes.len()) } else { String::new() };
            let output = guarded(output.strip_suffix('\n').unwrap_or(&output), false);
            console.print(format!("{RULE}\n{}{count}\n{RULE}\n{output}\n", fold(&nodes)))?;
        }
        Ok(())
    }
}
