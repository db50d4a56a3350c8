//! `kraken logs`.

use kraken_client::Client;
use kraken_engine::model::id::Name;

use crate::{
    cli::{complete, selection::name_of},
    exit::Failure,
    terminal::{console::Console, printable::guarded},
};

/// Print the log of a service, or the journal of a systemd unit
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The node
    #[arg(value_parser = name_of::<Name>("node"), add = complete::nodes())]
    node: Name,
    /// A service of the node, or else a unit
    #[arg(add = complete::services())]
    service: String,
    /// Keep printing new lines
    #[arg(short, long)]
    follow: bool,
    /// How many of the last lines
    #[arg(short = 'n', long, value_name = "COUNT", default_value = "100")]
    lines: usize,
}

impl Args {
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let mut parts =
            client.logs(self.node.as_str(), &self.service, self.lines, self.follow).await?;
        while let Some(part) = parts.next().await? {
            if let Some(error) = part.error {
                return Err(Failure::failed(error).within(&self.node));
            }
            console.print(guarded(&part.content, false))?;
        }
        if self.follow {
            Err(Failure::failed("the member has closed the connection"))
        } else {
            Ok(())
        }
    }
}
