//! `kraken console`: the serial port of a machine.

mod serial;

use kraken_client::Client;
use kraken_types::view::machines::ConsoleView;

use crate::{
    cli::{complete, selection::NodeLabels},
    exit::Failure,
    remote::{
        nodes::Nodes,
        objects::{effective_nodes, only_node},
    },
    terminal::console::Console,
};

/// Connect to the serial console of a machine
///
/// A machine with a BMC is reached by IPMI serial-over-LAN; press Ctrl-] to leave. For a virtual
/// machine, the last 64 KiB are printed.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The node: n1, node n1 or node/n1
    #[arg(value_name = "NODE", required_unless_present = "selector", add = complete::nodes())]
    words: Vec<Nodes>,
    #[command(flatten)]
    labels: NodeLabels,
    /// Disconnect whoever has the console open
    #[arg(long)]
    force: bool,
}

impl Args {
    /// Shows it.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let node = only_node(client, self.labels.required_with(&self.words)?).await?;
        let nodes =
            effective_nodes(client, &Nodes::Names(vec![node.clone()]), &["power"]).await?.items;
        let driver = nodes.first().and_then(|node| node.cfg.as_ref()?["power"]["driver"].as_str());
        if matches!(driver, Some("ipmi" | "redfish")) {
            return serial::attach(client, &node, self.force, console).await;
        }
        let found: ConsoleView = client.raw_get(&format!("/v1/consoles/{node}")).await?.json()?;
        console.print(plain(&found.text))
    }
}

/// A text without what firmware tells a terminal to do.
fn plain(text: &str) -> String {
    let (mut plain, mut rest) = (String::new(), text.chars());
    while let Some(next) = rest.next() {
        match next {
            // A control sequence ends with its first letter (ECMA-48, 5.4).
            '\x1b' if rest.next() == Some('[') => {
                rest.find(|c| matches!(c, '@'..='~'));
            }
            '\x08' => {
                plain.pop();
            }
            _ if next.is_control() && next != '\n' => {}
            _ => plain.push(next),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_tells_the_terminal_nothing() {
        assert_eq!(plain("\x1bc\x1b[?7l\x1b[2JSeaBIOS\r\n9%\x08\x08ok\x07\n"), "SeaBIOS\nok\n");
    }
}
