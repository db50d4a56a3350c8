//! `kraken console`: what a virtual machine has written to its serial port.

use kraken_client::Client;
use kraken_engine::model::id::Name;
use kraken_types::view::machines::ConsoleView;

use crate::{cli::complete, exit::Failure, terminal::console::Console};

/// Shows the last 64 KiB of the console of a virtual machine
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Its node
    #[arg(add = complete::nodes())]
    node: Name,
}

impl Args {
    /// Shows it.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let found: ConsoleView =
            client.raw_get(&format!("/v1/consoles/{}", self.node)).await?.json()?;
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
