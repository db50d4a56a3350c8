//! An image equals what tar and umoci unpack from its source, or the source is refused.

use anyhow::Result;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    is_root, needs,
    shell::Shell,
    tool,
};

use crate::KRAKEN;

const TOOLS: [&str; 11] = [
    "busybox",
    "cpio",
    "docker-registry",
    "getfattr",
    "jq",
    "setcap",
    "setfacl",
    "skopeo",
    "sqfstar",
    "umoci",
    "zstd",
];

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
    let hide = "mkdir old; ln -s /usr/bin/* old; rm old/sqfstar; ln -sf $(which kraken) old";
    shell.run(&format!("{hide}; PATH=$PWD/old add u all.tar.gz; compare u by-tar")).await?;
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

#[tokio::test(flavor = "multi_thread")]
async fn images_come_from_a_registry_and_from_cpio() -> Result<()> {
    let Some((cluster, shell)) = start().await? else { return Ok(()) };
    let at = kraken_actors::ports::free()?;
    let pull = format!(
        "make_layers; serve_registry {at}; grep -rq tar+zstd stored
        (add r docker://{at}/os:9 2>&1 || true) | grep 'skopeo login'
        skopeo login -u admin -p hunter2 {at}
        add r docker://{at}/os:9; compare r by-umoci/rootfs"
    );
    shell.run(&pull).await?;
    let cpio = "mkdir plain; tar -C lower -c . | tar -C plain --numeric-owner -xp
        (cd plain; find . -print0 | cpio -0o -H newc) | zstd > fs.img; add c fs.img";
    shell.run(&format!("{cpio}; compare c plain")).await?;
    shell.fails("zstdcat < fs.img > cut; truncate -s 9000 cut; add c cut", "truncated").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_distribution_brings_its_kernel_and_exec_makes_the_next_version() -> Result<()> {
    let Some((cluster, shell)) = start().await? else { return Ok(()) };
    let add = "kraken image add os os --init systemd";
    shell.fails(&format!("mkdir -p os/etc; {add}"), "needs systemd and udev and a kernel").await?;
    shell.fails(&format!("make_distribution; {add} --kernel-version 4"), "5.9, 5.14").await?;
    shell.says(&format!("{add}; cat $(part os-1 kernel)"), "new").await?;
    shell.says("in_initrd os-1 --list 'lib/firmware/*'", "card.bin").await?;
    shell.says("in_initrd os-1 --to-stdout '*.conf' '*.ko'", "csum=0 by DKMS").await?;

    shell.fails("kraken image exec os -- sh -c 'exit 3'", "no image was added").await?;
    shell.says("kraken image exec os-1 -- sh -c 'echo 2 > /lib/firmware/card.bin'", "os-2").await?;
    let files = "unsquashfs -cat $(part os-2 root) usr/lib/firmware/card.bin etc/resolv.conf";
    shell.says(files, "2 nameserver 192.0.2.1").await?;
    // With other firmware, a machine must not keep its kernel.
    let ids = "for i in 1 2; do in_initrd os-$i --to-stdout kraken.kernel; echo; done";
    shell.says(&format!("{ids} | uniq | wc -l"), "2").await?;
    cluster.pass()
}
