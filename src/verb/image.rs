//! `kraken image add`: makes an image, brings its files to a member, and waits until a majority of
//! the members has them. `list` and `remove`: what becomes of it.

use std::{
    fs::File,
    io::{Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use kraken_client::{Client, ListQuery};
use kraken_engine::model::id::Name;
use kraken_provision::image::{
    Cards, Parts,
    blobs::{BLOB_BYTES_MAX, PIECE_BYTES_MAX},
    losses::Loss,
    missing_here,
    object::IMAGE_KIND,
    root,
};
use kraken_types::{
    blob::{Blob, Digest},
    view::machines::ImageView,
};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use crate::{
    console::Console,
    exit::{Exit, Failure},
    fleet::Servers,
    on_tokio,
    output::{Format, Output, json as as_json, lines, yaml},
    table::{self, text},
};

/// How long members may take to fetch an image from each other without any getting further.
const FETCH_MAX: Duration = Duration::from_mins(10);
const LOOK_INTERVAL: Duration = Duration::from_millis(300);
/// How often a file may have to begin anew, as other members take it.
const TRIES_MAX: u32 = 20;
/// The largest file that is brought without a word, in bytes.
const SILENT_BYTES_MAX: u64 = 64 << 20;
/// The file of the root file system.
const ROOT: &str = "root";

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

/// Makes the files of a folder the next image of a name, on a majority; tells what it is called.
pub(crate) async fn publish(
    client: &Client,
    name: &Name,
    folder: &Path,
    console: &Console,
) -> Result<String, Failure> {
    let mut cfg = json!({});
    for file in ["kernel", "initrd", ROOT] {
        let path = folder.join(file);
        if path.exists() {
            let blob = upload(client, &path, console).await?;
            cfg[file] = json!({ "sha256": blob.digest.as_str(), "bytes": blob.bytes });
        }
    }
    let name = create(client, name, &cfg).await?;
    await_majority(client, &name, console).await?;
    Ok(name)
}

/// Brings a file to whichever member takes it, from where that has it already.
async fn upload(client: &Client, path: &Path, console: &Console) -> Result<Blob, Failure> {
    let named = || format!("cannot read {}", path.display());
    let mut file = File::open(path).with_context(named)?;
    let bytes = file.metadata().with_context(named)?.len();
    if bytes > BLOB_BYTES_MAX {
        let words = format!("the file system has {} MiB", bytes >> 20);
        return Err(Failure::failed(format!(
            "{words}; at most {} are taken",
            BLOB_BYTES_MAX >> 20
        )));
    }
    let blob = Blob { digest: Digest::of(&file).with_context(named)?, bytes };
    let (mut held, mut tries) = (client.add_to_blob(&blob, 0, <_>::default()).await?, 0);
    let name = path.file_name().unwrap_or_default().display();
    let what = format!("percent of the {name} are with a member");
    // In tenths, so that a log has a few lines of it.
    let percent = |held: u64| usize::try_from(held * 10 / bytes.max(1)).unwrap_or(10) * 10;
    let mut progress = console.progress();
    while held < bytes {
        let mut piece = Vec::new();
        file.seek(SeekFrom::Start(held)).with_context(named)?;
        let read = (&file).take(PIECE_BYTES_MAX as u64).read_to_end(&mut piece);
        read.with_context(named)?;
        let now = client.add_to_blob(&blob, held, piece.into()).await?;
        // Another member has answered, which may have less of it.
        tries += u32::from(now <= held);
        if tries > TRIES_MAX {
            let words =
                format!("members have {now} of {bytes} bytes of the {name}, and take no more");
            return Err(Failure::failed(words));
        }
        held = now;
        if bytes > SILENT_BYTES_MAX {
            progress.set(&what, percent(held), 100);
        }
    }
    Ok(blob)
}

/// Creates the object under the next number; one that was ever used means what it meant.
async fn create(client: &Client, name: &Name, cfg: &Json) -> Result<String, Failure> {
    let images = client.get_images().await?.items;
    let mut number = next(name.as_str(), images.iter().map(|image| image.name.as_str()));
    loop {
        let name = format!("{name}-{number}");
        let is_new = match client.history(IMAGE_KIND, &name, 1).await {
            Ok(_) => false,
            Err(error) if error.code() == Some("no_such_object") => true,
            Err(error) => return Err(error.into()),
        };
        if is_new {
            let path = format!("/v1/objects/{IMAGE_KIND}");
            match client.raw_post(&path, &json!({ "name": name, "cfg": cfg })).await {
                Ok(_) => return Ok(name),
                // Somebody else was faster.
                Err(error) if error.code() == Some("exists") => {}
                Err(error) => return Err(error.into()),
            }
        }
        number += 1;
    }
}

/// The number after the highest that images of this name have.
fn next<'a>(name: &str, images: impl Iterator<Item = &'a str>) -> u64 {
    let number = |image: &str| image.strip_prefix(name)?.strip_prefix('-')?.parse::<u64>().ok();
    images.filter_map(number).max().map_or(1, |last| last.saturating_add(1))
}

async fn await_majority(client: &Client, name: &str, console: &Console) -> Result<(), Failure> {
    let mut progress = console.progress();
    let (mut last, mut since) = (0, Instant::now());
    loop {
        let images = client.get_images().await?.items;
        let image = images.iter().find(|image| image.name == name);
        let image = image.with_context(|| format!("{name} was removed"))?;
        let (held, of) = (image.held_by.len(), image.held_by.len() + image.lacked_by.len());
        if held * 2 > of {
            return Ok(());
        }
        progress.set("members have it", held, of);
        if held > last {
            (last, since) = (held, Instant::now());
        }
        if since.elapsed() > FETCH_MAX {
            let words = format!("{name} is on {held} of {of} members");
            let hint = format!("{} fetch it once they answer", image.lacked_by.join(", "));
            return Err(Failure::new(Exit::TimedOut, words).hint(hint));
        }
        sleep(LOOK_INTERVAL).await;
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
    fn a_number_follows_the_highest_of_the_same_name() {
        for (images, expected) in [
            (vec![], 1),
            (vec!["demo-1", "demo-9", "demo-10"], 11),
            (vec!["demo-big-7", "demon-8", "demo", "demo-x"], 1),
        ] {
            assert_eq!(next("demo", images.into_iter()), expected);
        }
    }

    #[test]
    fn sizes_are_told_in_whole_mebibytes() {
        assert_eq!([1, 1 << 20, (1 << 20) + 1].map(mib), ["1 MiB", "1 MiB", "2 MiB"]);
    }
}
