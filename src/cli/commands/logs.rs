//! `kraken logs`.

use kraken_client::Client;
use kraken_engine::model::shell::LOG_CHUNK_BYTES_MAX;

use crate::{
    cli::{complete, selection::NodeLabels},
    exit::Failure,
    remote::objects::only_node,
    terminal::{console::Console, printable::guarded},
};

/// Print the log of a service, or the journal of a systemd unit
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The node: n1, node n1 or node/n1
    #[arg(value_name = "NODE", add = complete::nodes())]
    first: String,
    /// A service of the node, or else a unit
    #[arg(value_name = "SERVICE", required_unless_present = "selector")]
    #[arg(add = complete::services())]
    rest: Vec<String>,
    #[command(flatten)]
    labels: NodeLabels,
    /// Keep printing new lines
    #[arg(short, long)]
    follow: bool,
    /// How many of the last lines
    #[arg(short = 'n', long, alias = "tail", value_name = "COUNT", default_value = "100")]
    lines: usize,
}

impl Args {
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (nodes, service) = self.labels.before_last(&self.first, &self.rest)?;
        let node = only_node(client, nodes).await?;
        let mut parts = client.logs(node.as_str(), service, self.lines, self.follow).await?;
        while let Some(part) = parts.next().await? {
            if let Some(error) = part.error {
                return Err(Failure::failed(error).within(&node));
            }
            console.print(guarded(&part.content, false))?;
            // Only the last part of a log is shorter than the limit.
            if !self.follow && part.content.len() < LOG_CHUNK_BYTES_MAX {
                return Ok(());
            }
        }
        Err(Failure::failed("the member has closed the connection")
            .hint("it may have stopped, or your roles may have changed; run the command again"))
    }
}
