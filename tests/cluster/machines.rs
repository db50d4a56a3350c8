//! Virtual machines under `kraken up --machines`: in QEMU's own network, and on a bridge, where
//! members are all that machines have to boot from. Where the processor cannot help, QEMU does
//! without, which is slow: so each test takes its machines a long way.

mod up;

use std::{path::Path, process::Command, time::Instant};

use anyhow::{Context as _, Result, ensure};
use kraken_testkit::{cluster::text, is_root, measured, needs, tool, wait_calmly};
use nix::sys::signal::Signal;
use serde_json::json;

pub(crate) use self::up::kernel;
use self::up::{BOOT_MAX, Up, is_converged};
use crate::book::block;

const THREE: [&str; 3] = ["q1", "q2", "q3"];
const WEB: &str = "/services/web/state";
const BOOT_ID: &str = "/host/bootId";
/// What machines need where members give addresses and loaders.
const LOADERS: [&str; 3] = ["/usr/lib/ipxe/snponly.efi", "/usr/share/ovmf/OVMF.fd", "/dev/net/tun"];
/// What a service of the machine says of the control group that it is in: its limits, by name.
const SAYS_LIMITS: &str = "g=/sys/fs/cgroup$(sed -n s/0:://p /proc/self/cgroup); \
                           while :; do cat $g/memory.max $g/cpu.weight $g/pids.max | tr '\\n' ' ' \
                           >said; grep -q '67108864 50 40' said && touch held; sleep 1; done";

/// Whether a machine is in its root file system, with what programs expect and the driver of it.
const IS_AT_HOME: &str = "test -s /ours -a -d /dev/shm -a -e /dev/fd/1 -a -d /sys/module/8021q \
    && grep -q ' /run tmpfs rw,nosuid,nodev.*mode=755' /proc/mounts \
    && test $(grep -cE ' /(tmp|dev/shm) tmpfs rw,nosuid,nodev' /proc/mounts) = 2";
/// Shows the token of the machine's own boot a second time.
const USES_TOKEN_AGAIN: &str = r#"! wget -O - http://198.18.75.2:3145/boot/52:54:00:4b:00:01/claim \
    --post-data "{\"token\": \"$(cat /kraken.token)\"}""#;
/// What a switch says to the unknown machine by LLDP: `sw1`, port `Eth1/7`.
const ANNOUNCES: &str = "import socket
port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
port.bind(('kraken-u1', 0))
port.send(bytes.fromhex('0180c200000e 020000000009 88cc 0207 04020000000009 0407 05457468312f37'
                        '0602 0078 0a03 737731 0000'))";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long machines"]
async fn three_machines_outlive_their_leader_and_go_from_image_to_image() -> Result<()> {
    let Some(up) = Up::start(&["--machines", "3", "--no-restart"]).await? else { return Ok(()) };
    let since = Instant::now();
    up.until("q1", |node| !text(node, "/boot/stage").is_empty()).await?;
    let (leader, machine) =
        (up.edge.cluster().await?.leader_name.context("a leader")?, up.qemu("q1")?);
    up.process(&format!("{leader}/kraken.toml"))?.kill9()?;
    for name in THREE {
        up.converged(name, WEB, "RUN").await?;
    }
    measured("three virtual machines, from nothing until they serve", since.elapsed());
    let begun = up.cli.run(&["events", "q1", "--type", "attemptStarted", "--limit=1000"]).await?;
    let times =
        ["PowerOn", "PowerCycle", "Reset", "PowerOff"].map(|step| begun.matches(step).count());
    ensure!(times == [1, 0, 0, 0] && machine.is_alive(), "{begun}");
    ensure!(up.cli.run(&["console", "q1"]).await?.contains("iPXE"));

    let limited = json!({ "services": { "limited": {
        "state": "RUN", "command": "sh", "args": ["-c", SAYS_LIMITS],
        "memoryMaxBytes": 67_108_864, "cpuWeight": 50, "tasksMax": 40,
        "ready": { "exec": ["test", "-e", "${service.data}/held"] },
    }}, "files": { "motd": { "state": "PRESENT", "path": "/etc/motd", "content": "hello" } } });
    let before = up.edge.patch("q1", &limited).await?;
    up.add_image().await?;
    up.converged("q1", "/services/limited/state", "RUN").await?;
    let via = if leader.as_str() == "m1" { "m2" } else { "m1" };
    group_of_one(&up, via).await?;
    roll_out(&up).await?;

    let machine = up.qemu("q1")?;
    up.shell.says(&block("machines", "console q1")?, "q3").await?;
    up.cli.run(&["set", "q1", "physState=POWER_OFF"]).await?;
    up.converged("q1", "/physState", "POWER_OFF").await?;
    wait_calmly("its process is gone", BOOT_MAX, async || {
        (!machine.is_alive()).then_some(()).context("it runs")
    })
    .await?;
    up.cli.run(&["set", "policy/slow", "maxInFlight=3"]).await?;
    up.cli.run(&["rollback", &before.to_string(), "q[1-3]"]).await?;
    for name in THREE {
        assert_eq!(text(&up.converged(name, "/image", "demo-1").await?, WEB), "RUN");
    }
    let done = up.cli.run(&["events", "q1", "--type", "stepDone", "--limit=1000"]).await?;
    assert_eq!(done.matches("file/Create").count(), 1, "later agents found it there: {done}");
    up.shell.says(&block("machines", "pdu=r1a")?.replace("c[1-10]", "q[1-3]"), "3 of 3").await?;
    up.end(Signal::SIGINT).await
}

/// The options of a line `kraken up ..`.
fn options(line: &str) -> Vec<&str> {
    line.split_whitespace().skip(2).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long machines"]
async fn an_unknown_machine_is_accepted_as_its_page_says() -> Result<()> {
    let typed = block("discovery", "--unknown 1")?;
    let (first, rest) = typed.split_once('\n').context("more than one line")?;
    let Some(up) = Up::start(&options(first)).await? else { return Ok(()) };
    wait_calmly("the scout has reported", BOOT_MAX, async || {
        up.shell.says("kraken discoveries", " u1 ").await
    })
    .await?;
    up.shell.run(rest).await?;
    assert_eq!(text(&up.converged("q4", "/image", "demo-1").await?, "/host/serial"), "u1");
    up.end(Signal::SIGINT).await
}

/// A machine of a group becomes a node, which goes with the group.
async fn group_of_one(up: &Up, via: &str) -> Result<()> {
    up.edge
        .apply(&format!("{{kind: provider, name: here, cfg: {{module: qemu, via: {via}}}}}"))
        .await?;
    let template = "{kind: machine, cfg: {provider: here, image: demo-1}}";
    up.edge
        .apply(&format!(
            "{{kind: group, name: pool, cfg: {{size: 1, graceMs: 600000, template: {template}}}}}"
        ))
        .await?;
    let wait = ["wait", "-k", "group", "default/pool", "--timeout", "30s"];
    wait_calmly("the group is well", BOOT_MAX, async || up.cli.run(&wait).await).await?;
    assert!(up.cli.run(&["get", "nodes", "@kraken.part"]).await?.contains("pool-"));
    up.cli.run(&["delete", "-k", "group", "default/pool"]).await?;
    up.cli.run(&["wait", "-k", "group", "default/pool", "--for", "deleted"]).await?;
    assert!(!up.cli.run(&["get", "nodes"]).await?.contains("pool-"));
    Ok(())
}

/// Takes all to `demo-2`, one at a time.
async fn roll_out(up: &Up) -> Result<()> {
    up.edge.apply("kind: policy\nname: slow\ncfg: { maxInFlight: 1 }\n").await?;
    let (since, mut most) = (Instant::now(), 0);
    up.cli.run(&["set", "q[1-3]", "image=demo-2"]).await?;
    wait_calmly("all run demo-2", BOOT_MAX, async || {
        let nodes = up.edge.nodes().await?;
        let nodes = THREE.map(|name| &nodes[name]);
        most = most.max(nodes.iter().filter(|node| text(node, "/runState") != "SYNC").count());
        let is_done =
            nodes.iter().all(|node| is_converged(node) && text(node, "/image") == "demo-2");
        ensure!(is_done, "{:?}", nodes.map(|node| &node.status));
        Ok(())
    })
    .await?;
    assert_eq!(most, 1, "machines were down at the same time");
    measured("three virtual machines, one by one into another image", since.elapsed());
    let finds =
        json!({ "execs": { "ours": { "state": "DONE", "apply": ["sh", "-c", IS_AT_HOME] } } });
    up.edge.patch("q2", &finds).await?;
    up.converged("q2", "/execs/ours/state", "DONE").await?;
    let begun = up.cli.run(&["events", "q2", "--type", "attemptStarted", "--limit=1000"]).await?;
    ensure!(begun.matches("exec/Apply").count() == 1, "also a slow machine runs it once: {begun}");
    Ok(())
}

async fn on_a_bridge(options: &[&str]) -> Result<Option<Up>> {
    let has_parts = LOADERS.iter().all(|file| Path::new(file).exists()) && tool::has("python3");
    if !needs("root, ipxe, ovmf and python3", is_root() && has_parts)? {
        return Ok(None);
    }
    Up::start(options).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long machines"]
async fn machines_boot_from_members_alone_and_an_unknown_one_is_accepted() -> Result<()> {
    let Some(up) = on_a_bridge(&["--bridge", "--machines", "3", "--unknown", "1"]).await? else {
        return Ok(());
    };
    let since = Instant::now();
    // The power is cut in the middle of a boot. A label has it looked at before its minute is over.
    up.until("q3", |node| !matches!(&*text(node, "/boot/stage"), "" | "ADDRESS")).await?;
    up.qemu("q3")?.kill9()?;
    up.cli.run(&["label", "q3", "fuse=blown"]).await?;
    for name in THREE {
        up.converged(name, WEB, "RUN").await?;
    }
    let again = json!({ "state": "DONE", "apply": ["sh", "-c", USES_TOKEN_AGAIN] });
    up.edge.patch("q1", &json!({ "execs": { "again": again } })).await?;
    wait_calmly("the token is refused, and the scout knows its port", BOOT_MAX, async || {
        let events = up.cli.run(&["events", "q1", "--type", "refused"]).await?;
        ensure!(events.contains("it was used before"), "{events}");
        ensure!(Command::new("python3").args(["-c", ANNOUNCES]).status()?.success());
        let found = up.cli.run(&["discoveries"]).await?;
        ensure!(found.contains("sw1 Eth1/7") && found.contains(" u1 "), "{found}");
        Ok(())
    })
    .await?;
    ensure!(up.edge.nodes().await?.len() == 6, "a scout joins nothing");

    let before = text(&up.edge.node("q2").await?, BOOT_ID);
    up.cli.run(&["accept", "52-54-*", "--as", "q4"]).await?;
    up.cli.run(&["reboot", "q2"]).await?;
    let accepted = up.converged("q4", "/image", "demo-1").await?;
    assert_eq!(text(&accepted, "/host/serial"), "u1");
    assert_ne!(text(&up.converged("q2", WEB, "RUN").await?, BOOT_ID), before);
    measured("four virtual machines on a bridge, two of them twice", since.elapsed());
    up.end(Signal::SIGKILL).await
}

/// UEFI has a loader of its own, which has to load iPXE.
#[tokio::test(flavor = "multi_thread")]
async fn a_machine_boots_by_uefi() -> Result<()> {
    let typed = block("machines", "--bridge --uefi")?.replace("machines 3", "machines 1");
    let Some(up) = on_a_bridge(&options(&typed)).await? else { return Ok(()) };
    let since = Instant::now();
    up.converged("q1", WEB, "RUN").await?;
    measured("a virtual machine with UEFI", since.elapsed());
    up.end(Signal::SIGINT).await
}
