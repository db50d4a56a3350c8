//! Uploads an image and waits until a majority of the members has it.

use std::{
    fs::File,
    io::{Read as _, Seek as _, SeekFrom, Write as _},
    path::Path,
    time::Duration,
};

use anyhow::Context as _;
use kraken_client::Client;
use kraken_engine::model::id::Name;
use kraken_provision::image::{
    blobs::{BLOB_BYTES_MAX, PIECE_BYTES_MAX},
    object::IMAGE_KIND,
};
use kraken_types::blob::{Blob, Digest};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use crate::{
    exit::{Exit, Failure},
    terminal::console::Console,
};

/// How long members may take to fetch an image from each other without any getting further.
const FETCH_MAX: Duration = Duration::from_mins(10);
const LOOK_INTERVAL: Duration = Duration::from_millis(300);
/// How often a file may have to begin anew, as other members take it.
const TRIES_MAX: u32 = 20;
/// The largest file that is brought without a word, in bytes.
const SILENT_BYTES_MAX: u64 = 64 << 20;
/// The file of the root file system.
pub(crate) const ROOT: &str = "root";

/// Makes the files of a folder the next image of a name, on a majority; tells what it is called.
pub(crate) async fn publish(
    client: &Client,
    name: &Name,
    (folder, mut cfg): (&Path, Json),
    console: &Console,
) -> Result<String, Failure> {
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

/// Uploads a file of an image.
async fn upload(client: &Client, path: &Path, console: &Console) -> Result<Blob, Failure> {
    let named = || format!("cannot read {}", path.display());
    let file = File::open(path).with_context(named)?;
    let bytes = file.metadata().with_context(named)?.len();
    if bytes > BLOB_BYTES_MAX {
        let words = format!("the file system has {} MiB", bytes >> 20);
        return Err(Failure::failed(format!("{words}; the limit is {}", BLOB_BYTES_MAX >> 20)));
    }
    let blob = Blob { digest: Digest::of(&file).with_context(named)?, bytes };
    send(client, path, &blob, console).await.map(|()| blob)
}

/// Brings a file to whichever member takes it, from where that has it already.
pub(crate) async fn send(
    client: &Client,
    path: &Path,
    blob: &Blob,
    console: &Console,
) -> Result<(), Failure> {
    let named = || format!("cannot read {}", path.display());
    let (mut file, bytes) = (File::open(path).with_context(named)?, blob.bytes);
    let (mut held, mut tries) = (client.add_to_blob(blob, 0, <_>::default()).await?, 0);
    let name = path.file_name().unwrap_or_default().display();
    let what = format!("percent of {name} are uploaded");
    // In tenths, so that a log has a few lines of it.
    let percent = |held: u64| usize::try_from(held * 10 / bytes.max(1)).unwrap_or(10) * 10;
    let mut progress = console.progress();
    while held < bytes {
        let mut piece = Vec::new();
        file.seek(SeekFrom::Start(held)).with_context(named)?;
        let read = (&file).take(PIECE_BYTES_MAX as u64).read_to_end(&mut piece);
        read.with_context(named)?;
        let now = client.add_to_blob(blob, held, piece.into()).await?;
        // Another member has answered, which may have less of it.
        tries += u32::from(now <= held);
        if tries > TRIES_MAX {
            let words =
                format!("members have {now} of {bytes} bytes of the {name}, and accept no more");
            return Err(Failure::failed(words));
        }
        held = now;
        if bytes > SILENT_BYTES_MAX {
            progress.set(&what, percent(held), 100);
        }
    }
    Ok(())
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

/// The number after the highest that images of this name have.
fn next<'a>(name: &str, images: impl Iterator<Item = &'a str>) -> u64 {
    let number = |image: &str| image.strip_prefix(name)?.strip_prefix('-')?.parse::<u64>().ok();
    images.filter_map(number).max().map_or(1, |last| last.saturating_add(1))
}

/// Shows the progress of a large file, in tenths.
pub(crate) fn meter(console: &Console) -> impl FnMut(&str, u64, u64) + use<> {
    let (mut progress, mut last) = (console.progress(), 0);
    move |phase, done, total| {
        let percent = usize::try_from(done * 10 / total.max(1)).unwrap_or(10) * 10;
        if total > SILENT_BYTES_MAX && std::mem::replace(&mut last, percent) != percent {
            progress.set(&format!("percent {phase}"), percent, 100);
        }
    }
}

/// The name without its version, and the Cfg, of an image or of the latest version of a name.
pub(crate) async fn find(client: &Client, name: &Name) -> Result<(Name, Json), Failure> {
    let images = client.get_images().await?.items;
    let names = || images.iter().map(|image| image.name.as_str());
    let (family, image) = match (next(name.as_str(), names()) - 1, name.as_str().rsplit_once('-')) {
        (0, Some((family, _))) if names().any(|it| it == name.as_str()) => {
            (Name::new(family).context("NAME")?, name.to_string())
        }
        (0, _) => {
            return Err(
                Failure::failed(format!("there is no image {name}")).hint("see kraken image list")
            );
        }
        (latest, _) => (name.clone(), format!("{name}-{latest}")),
    };
    let mut object: Json =
        client.raw_get(&format!("/v1/objects/{IMAGE_KIND}/{image}")).await?.json()?;
    Ok((family, object["cfg"].take()))
}

/// Downloads and verifies a file, given its part of an image's Cfg.
pub(crate) async fn download(
    client: &Client,
    blob: &Json,
    to: &Path,
    console: &Console,
) -> Result<(), Failure> {
    let (digest, bytes) =
        blob["sha256"].as_str().zip(blob["bytes"].as_u64()).context("the image is incomplete")?;
    let named = || format!("cannot write {}", to.display());
    let (mut file, mut meter) = (File::create(to).with_context(named)?, meter(console));
    for from in (0..bytes).step_by(PIECE_BYTES_MAX) {
        let piece = client.raw_get(&format!("/v1/blobs/{digest}?from={from}")).await?.body;
        file.write_all(&piece).with_context(named)?;
        meter("downloaded", from + piece.len() as u64, bytes);
    }
    if File::open(to).and_then(Digest::of).with_context(named)?.as_str() != digest {
        return Err(Failure::failed("the member's copy of the image is damaged")
            .hint("ask another with --server"));
    }
    Ok(())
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
}
