//! What the users of a member's machine may do.

use anyhow::Result;
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    is_root,
    job::Job,
    needs, ports,
    shell::Shell,
};
use nix::sys::signal::Signal;

use super::{NOBODY, has_clients, required, user};
use crate::KRAKEN;

/// Another user without privileges.
const DAEMON: &str = "setpriv --reuid daemon --regid daemon --clear-groups";

fn can_be_others() -> Result<bool> {
    Ok(has_clients()? && needs("root, to be somebody else", is_root())?)
}

/// A shell in a new folder, which has a `kraken` that every user can run, and `home` for `daemon`.
async fn shared_machine() -> Result<(tempfile::TempDir, Shell)> {
    let folder = tempfile::tempdir()?;
    let shell = Shell::new(&folder.path().join("kraken"), folder.path())?;
    let program = format!("ln '{KRAKEN}' kraken || cp '{KRAKEN}' kraken");
    shell.run(&format!("chmod 755 .; {program}; install -d -o daemon home")).await?;
    Ok((folder, shell))
}

/// A line that runs as `daemon` beside the test.
fn job(folder: &tempfile::TempDir, name: &str, line: &str) -> Result<Job> {
    let line = format!("cd '{}/home'; exec {DAEMON} {line}", folder.path().display());
    let mut job = Job::new(name, "sh", folder.path()).args(["-c", &line]);
    job.start()?;
    Ok(job)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_default_member_serves_only_root_and_its_user_and_only_at_its_socket() -> Result<()> {
    if !can_be_others()? {
        return Ok(());
    }
    let (folder, shell) = shared_machine().await?;
    let [http, raft, sync] = [ports::free()?, ports::free()?, ports::free()?];
    let options = format!(
        "--name m1 --data m1 --exit-with-parent -s http.listen=0.0.0.0:{} -s http.advertise={http} \
         -s raft.listen={raft} -s sync.listen={sync}",
        http.port()
    );
    let _member = job(&folder, "m1", &format!("../kraken server {options}"))?;
    let shell = shell.with("KRAKEN_SERVER", format!("http://{http}"));
    shell.soon("kraken cluster status", "not in a cluster").await?;
    shell.fails(&format!("{NOBODY} kraken cluster init"), "there is no credential").await?;
    shell.run("kraken cluster init").await?;
    shell.soon("kraken security status", "mode: required").await?;

    shell.says("kraken whoami", "local/root").await?;
    shell.says(&format!("{DAEMON} kraken whoami"), "local/daemon").await?;
    shell.soon(&format!("{DAEMON} kraken run m1 -- id -un"), "daemon").await?;
    shell.fails(&format!("{NOBODY} kraken run m1 -- id"), "there is no credential").await?;
    // A proxy or tunnel of root or of the member's user looks just like this.
    for user in ["", DAEMON, NOBODY] {
        shell.says(&format!("{user} curl -s {http}/v1/nodes"), "unauthenticated").await?;
    }
    shell.says("curl -s --unix-socket home/m1/kraken.sock localhost/v1/nodes", r#""m1""#).await?;
    let agent = format!("timeout 5 kraken agent --name n1 --data n1 -s agent.parents={sync}");
    shell.soon(&format!("{agent} || true"), "token_needed").await?;

    let [http2, raft2, sync2] = [ports::free()?, ports::free()?, ports::free()?];
    let listen = format!("-s http.listen={http2} -s raft.listen={raft2} -s sync.listen={sync2}");
    let line = format!("../kraken server --name m2 --data m2 --exit-with-parent {listen}");
    let (_second, shell) =
        (job(&folder, "m2", &line)?, shell.with("KRAKEN_SERVER", http2.to_string()));
    shell.soon("kraken cluster status", "not in a cluster").await?;
    shell.fails(&format!("kraken cluster join {raft}"), "token_needed").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_ignores_a_socket_that_another_user_publishes_for_the_port() -> Result<()>
{
    if !can_be_others()? {
        return Ok(());
    }
    let (folder, shell) = shared_machine().await?;
    let http = ports::free()?;
    let publish = format!(
        "from socket import *\n\
         fake, locator = socket(AF_UNIX), socket(AF_UNIX)\n\
         fake.bind('fake'); fake.listen()\n\
         locator.bind('\\0kraken/{http}'); locator.listen(); open('ready', 'w')\n\
         locator.accept()[0].send(b'{}/home/fake')\n\
         fake.accept(); open('caught', 'w')\n",
        folder.path().display()
    );
    std::fs::write(folder.path().join("publish.py"), publish)?;
    let _other = job(&folder, "other", "/usr/bin/python3 ../publish.py")?;
    shell.soon("ls home", "ready").await?;
    shell.fails(&format!("kraken --server http://{http} get nodes"), "no server answers").await?;
    shell.run("test ! -e home/caught").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fleet_of_up_belongs_to_the_user_who_started_it() -> Result<()> {
    if !can_be_others()? {
        return Ok(());
    }
    let (folder, shell) = shared_machine().await?;
    let http = ports::free()?;
    let mut up =
        job(&folder, "up", &format!("../kraken up --leaves 1 --data fleet --http {http}"))?;
    let shell = shell.with("KRAKEN_SERVER", format!("http://{http}"));
    shell.soon(&format!("{DAEMON} kraken describe n1"), "/services/web/pid").await?;
    let apply = format!(
        "curl -s {http}/v1/apply -H 'Content-Type: application/yaml' \
         --data-binary '{{kind: node, name: spare, cfg: {{vars: {{room: private}}}}}}'"
    );
    shell.says(&format!("{NOBODY} {apply}"), "forbidden").await?;
    shell.says(&format!("{DAEMON} {apply}"), r#""changed":1"#).await?;
    shell.says(&format!("{DAEMON} curl -s {http}/v1/nodes/spare"), "private").await?;

    shell.says(&format!("{NOBODY} curl -s {http}/v1/nodes"), r#""items":[]"#).await?;
    shell.says(&format!("{NOBODY} curl -s {http}/cfg/nodes"), "forbidden").await?;
    for command in ["run n1 -- id", "set n1 services/web/state=STOP", "cluster snapshot save -"] {
        shell.fails(&format!("{NOBODY} kraken {command}"), "kraken: ").await?;
    }
    shell.run(&format!("! {NOBODY} grep -rsa private home/fleet | grep -a room")).await?;
    up.signal(Signal::SIGTERM)?;
    up.end_within(PATIENCE).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_the_cookie_ends_with_the_logout_on_every_member() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let (cluster, owner) = required(&Shape::of(3, 0)).await?;
    let owner = owner.with("KRAKEN_SERVER", cluster.url("m1")?);
    let link = "$(kraken login --browser | grep -o 'https://[^ ]*')";
    owner.run(&format!("curl -fs -c one {link}; curl -fs -c other {link}")).await?;
    let csrf = "$(curl -fs -b one https://$HTTP/v1/whoami | grep -oP '\"csrf\":\"\\K[^\"]+')";
    let log_out =
        format!("curl -fs -b one -X DELETE -H \"Kraken-Csrf: {csrf}\" https://$HTTP/v1/login");
    owner.run(&log_out).await?;
    for member in cluster.members() {
        let url = cluster.url(&member)?.replace("http:", "https:");
        owner.soon(&format!("curl -s -b one {url}/v1/nodes"), "unauthenticated").await?;
        owner.soon(&format!("curl -s -b other {url}/v1/nodes"), r#""m1""#).await?;
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_file_needs_the_permission_to_write_it() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let owner = cluster.shell()?;
    owner
        .run(
            "kraken set n1 files/a/{state=PRESENT,content=x,path=$PWD/a} \
               services/s/{state=STOP,command=true}
             kraken apply -f - <<<'{kind: profile, name: retired,
               cfg: {selector: retired=yes, node: {files: {b: {state: ABSENT}}}}}'
             kraken wait n1",
        )
        .await?;
    let operator = user(&owner, "ann", "operator").await?;
    let profile = "kraken apply -f - <<<'{kind: profile, name: p,
        cfg: {selector: rack=r1, node: {files: {a: {state: ABSENT}}}}}'";
    for line in [
        "kraken set n1 files/a/state=ABSENT",
        "kraken set n1 files/a/state=ABSENT --plan",
        "kraken label n1 retired=yes",
        "kraken can update node/n1 /files/a/state",
        profile,
    ] {
        operator.fails(line, "run").await?;
    }
    operator.run("kraken label n1 rack=r1; kraken set n1 services/s/restartedAt=1").await?;
    owner.run("test -e a; kraken set n1 files/a/state=ABSENT; kraken wait n1; test ! -e a").await?;
    operator.fails("kraken set n1 files/a/state=PRESENT", "without the verb run").await?;
    cluster.pass()
}
