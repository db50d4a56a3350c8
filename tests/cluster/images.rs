//! Images that all members have: brought to one, piece by piece and over its end, fetched by the
//! others, never changed, and kept for those who roll back.

mod sources;

use std::{fs, time::Duration};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use kraken_http::{
    blobs::{Blob, Digest, PIECE_BYTES_MAX},
    client::WriteQuery,
};
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    wait_until,
};
use serde_json::json;

use crate::KRAKEN;

/// How long members may take to fetch a few megabytes on a busy machine.
const FETCH_MAX: Duration = Duration::from_mins(2);

#[tokio::test(flavor = "multi_thread")]
async fn an_image_comes_to_all_members_and_stays_what_it_is() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(3, 0)).await?;
    let members = cluster.members();
    let first = members.first().context("there is a member")?;
    let content: Vec<u8> = (0..=250).cycle().take(PIECE_BYTES_MAX + 100_000).collect();
    let blob = Blob { digest: Digest::of(content.as_slice())?, bytes: content.len() as u64 };
    let (begin, rest) = content.split_at(PIECE_BYTES_MAX);
    let client = cluster.edge_of(first)?;
    let client = client.client();
    let held = client.add_to_blob(&blob, 0, Bytes::copy_from_slice(begin)).await?;
    assert_eq!(held, begin.len() as u64);
    cluster.kill9(first)?;
    cluster.start_node(first)?;
    cluster.ready().await?;
    assert_eq!(client.add_to_blob(&blob, 0, Bytes::new()).await?, held, "it goes on from there");
    let held = client.add_to_blob(&blob, held, Bytes::copy_from_slice(rest)).await?;
    assert_eq!(held, blob.bytes);
    let wrong = client.add_to_blob(&Blob { bytes: 5, ..blob.clone() }, 0, Bytes::new()).await;
    ensure!(wrong.is_err() || wrong? == 0, "a file has one size");

    let file = json!({ "sha256": blob.digest.as_str(), "bytes": blob.bytes });
    let image = json!({ "name": "lab-1", "cfg": { "kernel": file, "initrd": file } });
    client.raw_post("/v1/objects/image", &image).await?;
    wait_until("all members have it", FETCH_MAX, async || {
        let images = client.get_images().await?.items;
        let image = images.first().context("no image")?;
        ensure!(image.held_by.len() == 3 && image.lacked_by.is_empty(), "{image:?}");
        Ok(())
    })
    .await?;
    for member in &members {
        let held = cluster.folder().join(member).join("data/blobs").join(blob.digest.as_str());
        ensure!(fs::read(&held)? == content, "{} is wrong", held.display());
    }

    let how = WriteQuery::default();
    let other = json!({ "kernel": { "sha256": "0".repeat(64) } });
    let refused = client.patch("image", "lab-1", &other, &how).await.unwrap_err();
    assert_eq!(refused.code(), Some("invalid"), "{refused}");
    let refused = client.put("image", "lab-1", &json!({ "cfg": other }), &how).await.unwrap_err();
    assert!(refused.to_string().contains("an image cannot be changed"), "{refused}");
    client.put("image", "lab-1", &json!({ "cfg": image["cfg"] }), &how).await?;
    cluster.pass()
}
