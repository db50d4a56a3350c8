//! An image equals what tar and umoci unpack from its source, or the source is refused.

use anyhow::Result;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    is_root, needs,
    shell::Shell,
    tool,
};

use crate::KRAKEN;

const TOOLS: [&str; 7] = ["busybox", "getfattr", "jq", "setcap", "setfacl", "sqfstar", "umoci"];

/// A member, and a shell that has the functions of `sources.sh`.
async fn start() -> Result<Option<(TestCluster, Shell)>> {
    let has_all = is_root() && TOOLS.into_iter().all(tool::has);
    if !needs(format!("root, {}", TOOLS.join(", ")), has_all)? {
        return Ok(None);
    }
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let functions = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/images/sources.sh");
    let shell = cluster.shell()?.with("BASH_ENV", functions);
    Ok(Some((cluster, shell)))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_equals_what_tar_unpacks() -> Result<()> {
    let Some((cluster, shell)) = start().await? else { return Ok(()) };
    shell.run("make_tar; add t all.tar.gz; compare t by-tar").await?;
    shell.says("stat -c %a image-t", "755").await?;
    shell.fails("head -c 100000 all.tar > cut.tar; add t cut.tar", "truncated").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_equals_what_umoci_unpacks_and_digests_are_verified() -> Result<()> {
    let Some((cluster, shell)) = start().await? else { return Ok(()) };
    shell.run("make_layers; add o oci; compare o by-umoci/rootfs").await?;
    shell.run("add d docker.tar; compare d by-umoci/rootfs").await?;
    for blob in ["manifest", "blob .config", "blob .layers[1]"] {
        let line = format!("rm -rf bad; cp -r oci bad; echo >> bad/$({blob}); add t bad");
        shell.fails(&line, "is damaged").await?;
    }
    for change in ["s/new$/old/", "s/created/CREATED/"] {
        let line = format!("LC_ALL=C sed '{change}' docker.tar > bad.tar; add t bad.tar");
        shell.fails(&line, "is damaged").await?;
    }
    shell.fails("umoci config --image oci:t --architecture s390x; add t oci", "for s390x").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_stored_is_refused_or_discarded_on_request() -> Result<()> {
    let Some((cluster, shell)) = start().await? else { return Ok(()) };
    let make = "fill fs; touch -d @-5 fs/hole; setfacl -dm g:4:rx fs/sticky
        mkdir 'fs/a b'; touch 'fs/a b/c'; setfacl -Rm g::r,u:1000:rwx 'fs/a b' fs/ping
        tar -C fs --acls -cf text.tar .; tar -C fs --xattrs -cf binary.tar .";
    shell.run(make).await?;
    for source in ["fs", "text.tar", "binary.tar"] {
        for expected in ["/a b", "/sticky", "/hole", "--discard acls,times"] {
            shell.fails(&format!("add t {source}"), expected).await?;
        }
    }
    shell.fails("add t fs --discard acls", "/hole").await?;
    shell.says("add f fs --discard acls,times", "warning: discarded the ACLs").await?;
    shell.run("setfacl -Rb fs; touch -d @0 fs/hole; compare f fs").await?;

    let foreign = r"mkdir fs/bin; ln -s /lib/sh fs/bin/sh
        printf '\177ELF%14s\0\026' > fs/usr/lib/sh; tar -C fs -cf foreign.tar .";
    shell.run(foreign).await?;
    for source in ["fs", "foreign.tar"] {
        shell.fails(&format!("add t {source}"), "/bin/sh is for s390x").await?;
    }
    cluster.pass()
}
