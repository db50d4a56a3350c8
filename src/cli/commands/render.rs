//! `kraken render`.

use kraken_client::{Client, encode};
use kraken_types::view::site::ContentView;

use crate::{
    cli::{complete, selection::NodeLabels},
    exit::Failure,
    remote::objects::only_node,
    terminal::console::Console,
};

/// Print the desired content of a node's file, with secrets masked
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The node: n1, node n1 or node/n1
    #[arg(value_name = "NODE", add = complete::nodes())]
    first: String,
    /// The file, as files/NAME
    #[arg(value_name = "FILE", required_unless_present = "selector")]
    rest: Vec<String>,
    #[command(flatten)]
    labels: NodeLabels,
}

impl Args {
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (nodes, file) = self.labels.before_last(&self.first, &self.rest)?;
        let node = only_node(client, nodes).await?;
        let file = encode(file.trim_start_matches('/').trim_start_matches("files/"));
        let view: ContentView =
            client.raw_get(&format!("/v1/render/{node}?file={file}")).await?.json()?;
        console.print_verbatim(&view.content)
    }
}
