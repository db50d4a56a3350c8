//! What people are told of images that all members have. One server, and a node that never
//! attaches.

use std::{fs, time::Duration};

use anyhow::{Result, ensure};
use bytes::Bytes;
use kraken_http::blobs::{Blob, Digest};
use kraken_testkit::wait_until;

use crate::{
    quorum::{Server, Stage},
    transcript::Book,
};

const PAGE: &str = "images";
const BOUND: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread")]
async fn images_of_all_members() -> Result<()> {
    let stage = Stage::set()?;
    let server = Server::start("a", stage.folder.path()).await?;
    server.cli.run(&["cluster", "init"]).await?;
    server.sees(1).await?;
    let blob = Blob { digest: Digest::of(b"a kernel".as_slice())?, bytes: 8 };
    server.edge.client().add_to_blob(&blob, 0, Bytes::from_static(b"a kernel")).await?;
    let file = format!("{{ sha256: {}, bytes: {} }}", blob.digest, blob.bytes);
    let image = |name: &str, bytes: u64| {
        let root = format!("{{ sha256: {}, bytes: {bytes} }}", blob.digest);
        format!(
            "kind: image\nname: {name}\ncfg: {{ kernel: {file}, initrd: {file}, root: {root} }}\n"
        )
    };
    let folder = stage.folder.path().join("a");
    fs::write(folder.join("image.yaml"), image("lab-1", 8))?;
    fs::write(folder.join("other.yaml"), image("lab-1", 9))?;
    fs::write(folder.join("node.yaml"), "kind: node\nname: w1\ncfg: { image: lab-1 }\n")?;
    wait_until("the release has declared what it brings", BOUND, async || {
        server.cli.run(&["apply", "-f", "node.yaml"]).await
    })
    .await?;
    let mut book = Book::new(stage.steady.clone());
    for (line, code) in [
        ("image list", 0),
        ("apply -f image.yaml", 0),
        ("image list", 0),
        ("image list -o name", 0),
        ("image list -o json", 0),
        ("apply -f other.yaml", 1),
        ("image remove lab-1", 4),
        ("set w1 image-", 0),
        ("image remove image/lab-1", 0),
        ("image remove lab-1", 1),
        ("image add", 2),
    ] {
        book.ends(&server.cli, PAGE, line, code).await?;
    }
    ensure!(folder.join("data/blobs").join(blob.digest.as_str()).exists(), "the history has it");
    book.close()
}
