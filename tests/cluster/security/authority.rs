//! The CA is rotated, replaced and recovered, and nobody is locked out.

use anyhow::Result;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    needs,
    shell::Shell,
    tool,
};

use super::{has_clients, required, user};
use crate::KRAKEN;

/// Has n1 open the secret anew.
async fn opens_secret(shell: &Shell, file: &str) -> Result<()> {
    let paths = format!("files/{file}/{{state=PRESENT,secret=db,path=$PWD/{file}}}");
    shell.soon(&format!("kraken set n1 {paths}"), "").await?;
    shell.soon(&format!("cat {file}"), "hush").await
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_and_logins_follow_a_new_ca_also_if_they_were_away() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let (mut cluster, shell) = required(&Shape { relays: 1, ..Shape::of(3, 2) }).await?;
    shell.run("echo hush | kraken secret set db").await?;
    let ann = user(&shell, "ann", "viewer").await?;
    for (file, option, old_counts) in [("planned", "", true), ("urgent", "--compromised", false)] {
        cluster.kill9("n1")?;
        shell
            .run(&format!(
                "kraken ca show > old.pem; kraken ca rotate {option}; kraken ca show > new.pem"
            ))
            .await?;
        let verify = "openssl verify -CAfile new.pem";
        shell.soon(&format!("{verify} {{m?,r1,n2}}/data/identity/certificate.pem"), "").await?;
        cluster.start_node("n1")?;
        shell.soon(&format!("{verify} n1/data/identity/certificate.pem"), "").await?;
        let by_old = shell.run("curl -fsS --cacert old.pem https://$HTTP/healthz").await;
        assert_eq!(by_old.is_ok(), old_counts, "{by_old:?}");
        ann.says("kraken get nodes", "n2").await?;
        opens_secret(&shell, file).await?;
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_warns_while_a_member_of_the_old_cluster_runs() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(3, 0)).await?;
    let shell = cluster.shell()?.with("KRAKEN_SERVER", cluster.url("m1")?);
    shell.run("kraken cluster snapshot save backup").await?;
    cluster.kill9("m1")?;
    cluster.wipe("m1")?;
    cluster.comes_by("m1", None)?;
    cluster.start_node("m1")?;
    shell.soon("kraken cluster snapshot restore backup 2>&1", "both will control").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_joins_a_restored_quorum_only_once_it_can_enrol() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(2, 0)).await?;
    let shell = cluster.shell()?.with("KRAKEN_SERVER", cluster.url("m1")?);
    shell.run("kraken ca recovery-key > key; kraken cluster snapshot save backup").await?;
    for member in cluster.members() {
        cluster.kill9(&member)?;
        cluster.wipe(&member)?;
    }
    cluster.comes_by("m1", None)?;
    cluster.start_node("m1")?;
    shell.soon("kraken cluster snapshot restore backup", "").await?;
    cluster.start_node("m2")?;
    shell.soon(&format!("kraken --server {} cluster status", cluster.url("m2")?), "").await?;
    shell.fails("timeout 3 sh -c 'until kraken cluster status | grep m2; do :; done'", "").await?;
    shell.run("kraken ca recover < key").await?;
    cluster.ready().await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_and_the_recovery_key_bring_back_nodes_and_secrets() -> Result<()> {
    let (mut cluster, shell) = required(&Shape::of(1, 1)).await?;
    shell.run("echo hush | kraken secret set db; kraken ca recovery-key > key").await?;
    shell.fails("kraken ca recovery-key", "shown").await?;
    shell.run("umask 0; touch backup.part; kraken cluster snapshot save backup").await?;
    shell.run("umask 0; kraken debug bundle --to bundle").await?;
    shell.says("stat -c %a backup bundle", "600 700").await?;
    shell.fails("grep -F -e hush -f key backup", "").await?;
    cluster.kill9("m1")?;
    cluster.wipe("m1")?;
    cluster.comes_by("m1", None)?;
    cluster.start_node("m1")?;
    shell.soon("kraken cluster snapshot restore backup", "").await?;
    shell.soon("kraken security status", "m1 does not have the root key").await?;
    shell.fails("echo guess | kraken ca recover", "not the recovery key").await?;
    shell.run("kraken ca recover < key; kraken cluster confirm --yes").await?;
    opens_secret(&shell, "restored").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_on_a_member_with_cluster_init_names_that_setting() -> Result<()> {
    let (mut cluster, shell) = required(&Shape::of(1, 0)).await?;
    shell.run("kraken cluster snapshot save backup").await?;
    cluster.kill9("m1")?;
    cluster.wipe("m1")?;
    cluster.start_node("m1")?;
    cluster.ready().await?;
    shell.fails("kraken cluster snapshot restore backup", "because cluster.init is true").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_reports_an_expired_ca_and_its_remedy() -> Result<()> {
    if !has_clients()? || !needs("faketime", tool::has("faketime"))? {
        return Ok(());
    }
    let mut cluster = TestCluster::prepare(KRAKEN, &Shape::of(1, 0))?;
    let shell = cluster.shell()?;
    cluster.set_clock("m1", -11 * 365 * 86_400)?;
    cluster.start_node("m1")?;
    shell.soon("kraken security status", "CA: its certificate expires in 365").await?;
    cluster.kill9("m1")?;
    cluster.set_clock("m1", 0)?;
    cluster.start_node("m1")?;
    shell.soon("kraken security status", "CA: expired").await?;
    shell.says("kraken security status", "next: kraken ca rotate").await?;
    shell.run("kraken ca rotate; kraken ca show > new.pem").await?;
    shell.soon("curl -fsS --cacert new.pem https://$HTTP/healthz", "").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_has_not_finished_its_start_retires_a_removed_members_key() -> Result<()> {
    let (mut cluster, shell) = required(&Shape::of(2, 0)).await?;
    let shell = shell.with("KRAKEN_SERVER", cluster.url("m1")?);
    shell.says("kraken security status", "2 Active").await?;
    // Without the root key, neither gets as far as noting which keys are those of members.
    for member in cluster.members() {
        shell.soon(&format!("ls {member}/data/identity/root-*"), "").await?;
    }
    for member in cluster.members() {
        cluster.kill9(&member)?;
        shell.run(&format!("rm {member}/data/identity/root-*")).await?;
    }
    for member in cluster.members() {
        cluster.start_node(&member)?;
    }
    shell.soon("kraken security status", "m1 does not have the root key").await?;
    shell.soon("kraken cluster leader m1", "").await?;
    shell.run("kraken cluster remove m2").await?;
    shell.says("kraken security status", "1 Active").await?;
    cluster.pass()
}
