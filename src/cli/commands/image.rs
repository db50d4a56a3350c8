//! `kraken image add`: makes an image, brings its files to a member, and waits until a majority of
//! the members has them. `list` and `remove`: what becomes of it.

use std::path::PathBuf;

use anyhow::Context as _;
use kraken_client::{Client, ListQuery};
use kraken_engine::model::id::Name;
use kraken_provision::image::{Cards, Parts, losses::Loss, missing_here, object::IMAGE_KIND, root};
use kraken_types::view::machines::ImageView;

use crate::{
    exit::{Exit, Failure},
    remote::{
        fleet::Servers,
        images::{ROOT, publish},
    },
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
    /// Shows the images that all members have
    List {
        #[command(flatten)]
        output: Output,
    },
    /// Removes an image that no node names
    ///
    /// Its files are kept as long as the history has it, for those who roll back.
    Remove {
        /// The image, such as demo-1
        #[arg(value_name = "IMAGE")]
        name: Name,
    },
}

/// Makes an image that all members have, and names it NAME-1, NAME-2 and so on
///
/// It holds a kernel with the drivers of its network cards, a shell, the agent and, where FROM is
/// given, a root file system in which the agent and its services run.
#[derive(Debug, clap::Args)]
pub(crate) struct Add {
    /// The name, to which a number is added
    #[arg(value_name = "NAME")]
    name: Name,
    /// The root file system: a folder, a squashfs, an image of containers (OCI layout, docker save)
    /// or an archive
    #[arg(value_name = "FROM")]
    from: Option<PathBuf>,
    /// Where boot/vmlinuz-* and lib/modules are: a folder in which a kernel's package was unpacked
    #[arg(long, value_name = "FOLDER", default_value = "/")]
    kernel: PathBuf,
    /// More drivers of the kernel, which every machine loads: nfs,nfsv4,xfs
    #[arg(long = "driver", value_name = "NAME", value_delimiter = ',')]
    drivers: Vec<String>,
    /// Leave out metadata that an image cannot store, instead of refusing FROM
    #[arg(long, value_name = "WHAT", value_delimiter = ',', requires = "from")]
    discard: Vec<Loss>,
}

impl Verb {
    /// Does it.
    pub(crate) fn run(self, servers: &Servers, console: &Console) -> Result<(), Failure> {
        let client = servers.connect()?;
        match self {
            Self::Add(add) => add.run(&client, console),
            Self::List { output } => on_tokio(list(&client, output.output, console)),
            Self::Remove { name } => on_tokio(remove(&client, name.as_str(), console)),
        }
    }
}

impl Add {
    fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let mut parts = Parts::find(&self.kernel).map_err(|missing| missing_here(&[missing]))?;
        parts.drivers = self.drivers;
        let folder = tempfile::Builder::new().prefix("kraken-image-").tempdir();
        let folder = folder.context("cannot make a folder")?;
        console.note("making the image");
        // First, as it may be refused.
        if let Some(from) = &self.from {
            for discarded in root::pack(from, &folder.path().join(ROOT), &self.discard)? {
                console.note(format!("warning: discarded {discarded}"));
            }
        }
        parts.make(Cards::All, folder.path())?;
        let name = on_tokio(publish(client, &self.name, folder.path(), console))?;
        console.print(format!("{name} is there: kraken set NODE image={name}"))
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
                    text(image.root_bytes.map(mib).unwrap_or_default()),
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
    let wanted = ListQuery { view: Some("cfg".to_owned()), ..ListQuery::default() };
    let nodes = client.get_nodes(&wanted).await?.items;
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

/// Makes, lists and removes the images that machines boot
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
