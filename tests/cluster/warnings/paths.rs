//! Settings without an effect get a warning, and those of processes reach them.

use anyhow::Result;

use super::{apply, quiet, start};

/// Paths that are only stored, each with a value.
const IGNORED: [(&str, &str); 11] = [
    ("/ipv4/ifaces/*/eth/control", "true"),
    ("/old/parentId", "x"),
    ("/old/arch", "x"),
    ("/old/platform", "x"),
    ("/old/busy", "BUSY"),
    ("/old/services/*/module", "x"),
    ("/old/services/*/state", "RUN"),
    ("/old/services/*/config", "x"),
    ("/old/services/*/errorMsg", "x"),
    ("/old/ipv4/*", "x"),
    ("/old/extensions/*", "x"),
];

/// Settings that have no effect in this combination, each with its warning.
const INCOMPLETE: [(&str, &str); 25] = [
    ("ipv4/ifaces/a/eth/mtu: 1400", "only a machine that boots an /image"),
    ("boot/disks/a/mount: /a", "without /image"),
    ("scheduler/nodeName: a", "without /scheduler/driver"),
    ("files/a/content: x", "/files/a has no effect without state"),
    ("services/a/command: x", "/services/a has no effect without state"),
    ("execs/a/apply: [x]", "/execs/a has no effect without state"),
    ("execs/a/state: PENDING", "does not run"),
    ("execs/a/state: DONE", "nothing to run"),
    ("execs/a: {state: DONE, env/A: x, secrets/A: x}", "secrets/A replaces it"),
    ("files/a: {state: PRESENT, content: x, secret: x}", "both content and secret"),
    ("services/a/state: RUN", "without command"),
    ("services/a: {state: RUN, env/KRAKEN_NODE: x}", "sets this variable itself"),
    ("services/a: {state: RUN, ready: {exec: [x], tcp: 'a:1'}}", "ready/exec is used instead"),
    ("services/a: {state: RUN, ready/timeoutMs: 9000}", "there is no probe"),
    ("services/a: {state: RUN, reload/exec: [x]}", "nothing triggers a reload"),
    ("services/a: {state: RUN, watch/restart: [/etc/a]}", "cannot watch"),
    ("boot/args/quiet: ''", "without /image"),
    ("image: a, boot/rebootedAt: x", "unless /physState is POWER_ON"),
    ("image: a, boot/relay: r9", "there is no node r9"),
    ("boot/gateway: 10.1.0.1", "no interface gets an address"),
    ("modules/exce/state: STOP", "there is no module exce"),
    ("modules/file/state: STOP, files/a/state: ABSENT", "/files are neither checked nor repaired"),
    ("ipv4/ifaces/bond0/ip/ip: 10.1.0.5", "needs eth/mac, ip/subnet"),
    ("ipv4/ifaces/a/ip: {ip: 10.1.0.255, subnet: 255.255.255.0}", "the broadcast address"),
    (
        "ipv4/ifaces: {a: {eth/mac: 525400abcd01, ip: {ip: 10.1.0.5, subnet: 255.255.0.0}}, \
         b: {eth/mac: 525400abcd02, ip: {ip: 10.2.0.5, subnet: 255.255.0.0}}}",
        "only the one that the machine boots from",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn ignored_and_incomplete_settings_get_a_warning() -> Result<()> {
    let (cluster, shell) = start(0).await?;
    let ignored = IGNORED.map(|(path, value)| format!("{}: {value}", path.replace('*', "a")));
    let cases = ignored.iter().map(|cfg| (cfg.as_str(), "no effect")).chain(INCOMPLETE);
    for (number, (cfg, warning)) in cases.enumerate() {
        let manifest = format!("{{kind: node, name: c{number}, cfg: {{{cfg}}}}}");
        shell.says(&apply(&manifest), warning).await?;
        shell.says(&format!("kraken why c{number}"), warning).await?;
    }
    shell.says("kraken label c0 heartbeat=blk", "use bulk or normal").await?;
    let cfg = "{selector: heartbeat=blk, node: {files: {a: {content: x}}}}";
    shell.run(&apply(&format!("{{kind: profile, name: p, cfg: {cfg}}}"))).await?;
    shell.says("kraken set c0 modules/file/state=STOP", "neither checked nor repaired").await?;
    cluster.pass()
}

const PROCESSES: &str = r#"
kind: node
name: n1
cfg:
  files/conf: { state: PRESENT, path: HERE/conf, content: one, mode: "0640" }
  execs/once: { state: DONE, folder: HERE, env/WORD: ran, apply: [sh, -c, "echo $WORD > once"] }
  services/traps:
    state: RUN
    folder: HERE
    env/WORD: started
    command: sh
    args:
      - -c
      - trap 'echo reloaded >> signals' USR1; trap 'echo stopped >> signals; exit' USR2;
        echo $WORD > signals; while :; do sleep 0.1; done
    ready/exec: [test, -s, signals]
    watch/reload: [conf]
    reload/signal: SIGUSR1
    stop/signal: SIGUSR2
"#;

#[tokio::test(flavor = "multi_thread")]
async fn folders_signals_and_variables_reach_the_process() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    quiet(&shell, &apply(&PROCESSES.replace("HERE", &cluster.folder().to_string_lossy()))).await?;
    shell.says("kraken wait n1; stat -c %a conf; cat once conf", "640 ran one").await?;
    shell.run("kraken set n1 files/conf/content=two").await?;
    shell.soon("cat signals", "started reloaded").await?;
    shell.run("kraken set n1 services/traps/state=STOP").await?;
    shell.soon("cat signals", "reloaded stopped").await?;
    cluster.pass()
}
