//! `kraken image add`: makes an image, brings its files to a member, and waits until a majority of
//! the members has them. `list` and `remove`: what becomes of it.

mod build;
mod workspace;

use kraken_client::Client;
use kraken_engine::model::id::Name;
use kraken_provision::image::object::IMAGE_KIND;
use kraken_types::view::machines::ImageView;

use self::build::{Add, Exec};
use crate::{
    cli::selection::name_of,
    exit::{Exit, Failure},
    remote::{fleet::Servers, objects::effective_nodes},
    runtime::on_tokio,
    terminal::{
        console::Console,
        output::{Format, Output, json as as_json, lines, yaml},
        table::{self, text},
    },
};

/// What to do with images that all members have.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Verb {
    Add(Add),
    Exec(Exec),
    /// List the images
    List {
        #[command(flatten)]
        output: Output,
    },
    /// Remove an image that no node uses
    ///
    /// Its files are kept for as long as the history refers to it, so that a rollback works.
    Remove {
        /// The image, such as demo-1
        #[arg(value_name = "IMAGE", value_parser = name_of::<Name>("image"))]
        name: Name,
    },
}

impl Verb {
    /// Does it.
    pub(crate) fn run(self, servers: &Servers, console: &Console) -> Result<(), Failure> {
        let client = servers.connect()?;
        match self {
            Self::Add(add) => add.run(&client, console),
            Self::Exec(exec) => exec.run(&client, console),
            Self::List { output } => on_tokio(list(&client, output.output, console)),
            Self::Remove { name } => on_tokio(remove(&client, name.as_str(), console)),
        }
    }
}

async fn list(client: &Client, format: Format, console: &Console) -> Result<(), Failure> {
    let images = client.get_images().await?.items;
    console.print(match format {
        Format::Json => as_json(&images)?,
        Format::Yaml => yaml(&images)?,
        Format::Name => lines(images.iter().map(|image| format!("{IMAGE_KIND}/{}", image.name))),
        Format::Table | Format::Wide => {
            let mut rows = table::table(["NAME", "SIZE", "ROOT", "MEMBERS"]);
            for image in &images {
                rows.row([
                    text(&image.name),
                    text(mib(image.bytes)),
                    text(image.root_bytes.map_or_default(mib)),
                    text(members(image)),
                ]);
            }
            rows.render(console.look_of(format))
        }
    })
}

fn members(image: &ImageView) -> String {
    let held = image.held_by.len();
    format!("{held} of {}", held + image.lacked_by.len())
}

/// A size for people; what is there has one.
fn mib(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}

async fn remove(client: &Client, name: &str, console: &Console) -> Result<(), Failure> {
    // A node may have its image from a profile.
    let nodes = effective_nodes(client, None, &["image"]).await?.items;
    let mut users =
        nodes.iter().filter(|node| node.cfg.as_ref().is_some_and(|cfg| cfg["image"] == name));
    if let Some(first) = users.next() {
        let words = match users.count() {
            0 => format!("{} boots {name}", first.name),
            more => format!("{} and {more} more boot {name}", first.name),
        };
        let hint = "give them another image first: kraken set NODE image=IMAGE";
        return Err(Failure::new(Exit::Refused, words).hint(hint));
    }
    client.delete(IMAGE_KIND, name, true).await?;
    console.print(format!("{name} is removed"))
}

/// Manage the images that machines boot
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

impl Args {
    /// Does it.
    pub(crate) fn run(self, servers: &Servers, console: &Console) -> Result<(), Failure> {
        self.verb.run(servers, console)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_told_in_whole_mebibytes() {
        assert_eq!([1, 1 << 20, (1 << 20) + 1].map(mib), ["1 MiB", "1 MiB", "2 MiB"]);
    }
}
