//! Kraken does not power off members that the quorum needs, unless an admin forces it.

use std::fs;

use anyhow::Result;
use kraken_testkit::cluster::{Shape, TestCluster};

use super::{required, user};
use crate::KRAKEN;

/// A power switch that keeps the state of each machine in a file beside itself.
const SWITCH: &str = r#"cd "$(dirname "$0")"
case $1 in
  status) if [ -e "$2.off" ]; then echo off; else echo on; fi ;;
  off | shutdown) touch "$2.off" ;;
  on) rm "$2.off" ;;
  *) exit 64 ;;
esac
"#;
const COUNT_OFF: &str = "find $SWITCHES -name 'm*.off' | wc -l";
const COUNT_HELD: &str = "(kraken why m1; kraken why m2) | grep -c 'who acts.*the quorum needs'";

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_that_is_being_powered_off_gets_no_vote() -> Result<()> {
    let switches = tempfile::tempdir()?;
    let script = switches.path().join("switch.sh");
    // The machine is slow to shut down.
    fs::write(&script, SWITCH.replace("off | shutdown)", "shutdown) touch ordered ;;\n  off)"))?;
    let more = format!("[modules.power]\ncommand = ['sh', '{}']\n", script.display());
    let mut cluster = TestCluster::start(KRAKEN, &Shape { more, ..Shape::of(1, 0) }).await?;
    let (learner, shell) = (cluster.add_member("m1")?, cluster.shell()?);
    cluster.job_mut(&learner)?.set_env("KRAKEN_CLUSTER_LEARNER", "true");
    cluster.start_node(&learner)?;
    shell.soon("kraken get nodes m2", "m2").await?;
    shell.run("kraken set m2 power/driver=command physState=POWER_OFF").await?;
    shell.soon("kraken why m2", "which is joining").await?;
    shell.soon(&format!("ls {}", switches.path().display()), "ordered").await?;
    shell.fails("kraken cluster promote m2", "is being powered off").await?;
    shell.run("kraken set m2 physState=POWER_ON").await?;
    shell.fails("kraken cluster promote m2", "is being powered off").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_selector_leaves_a_majority_of_the_members_on() -> Result<()> {
    let switches = tempfile::tempdir()?;
    let script = switches.path().join("switch.sh");
    fs::write(&script, SWITCH)?;
    let more = format!("[modules.power]\ncommand = ['sh', '{}']\n", script.display());
    let (mut cluster, admin) = required(&Shape { more, ..Shape::of(3, 0) }).await?;
    let admin = admin.with("SWITCHES", switches.path());
    let operator = user(&admin, "ann", "operator").await?;
    admin.run("kraken set 'm[1-2]' power/driver=command physState=POWER_ON").await?;
    admin.soon("kraken wait 'm[1-2]'", "").await?;
    let halt = "kraken set '@role!=haed' thermal/haltCelsius=200";
    operator.fails(halt, "on a member only an admin may").await?;
    admin.says(halt, "even if the quorum needs it").await?;

    // One member is down already, so the quorum needs both of the others.
    cluster.kill9("m3")?;
    admin.soon("kraken cluster status | grep -E 'away for ([5-9]|[1-9][0-9])s'", "m3").await?;
    for option in ["--plan", ""] {
        let line = format!("kraken set '@role!=haed' physState=POWER_OFF {option}");
        operator.fails(&line, "no node has the label role=haed").await?;
        let line = format!("{line} --remove 3");
        operator.says(&line, "the quorum needs 2 of its 3 members").await?;
    }
    admin.soon(COUNT_HELD, "2").await?;
    admin.says(COUNT_OFF, "0").await?;

    // When it is back, one of them can go. The next leader holds the other too.
    cluster.start_node("m3")?;
    admin.soon(COUNT_OFF, "1").await?;
    cluster.cli().hand_lead_to("m3").await?;
    admin.soon(COUNT_HELD, "1").await?;
    operator.fails("kraken cluster unprotect 'm[1-2]'", "may not").await?;
    admin.run("kraken set 'm[1-2]' power/unprotectedUntilMs=1").await?;
    admin.fails("kraken wait 'm[1-2]' --timeout 12s", "").await?;
    admin.says(COUNT_OFF, "1").await?;

    admin.run("kraken cluster unprotect 'm[1-2]'").await?;
    admin.soon(COUNT_OFF, "2").await?;
    cluster.pass()
}
