//! Data on Kubernetes survives a prune, a move, a failed deployment and a deletion.

use anyhow::Result;
use kraken_testkit::shell::Shell;

use super::{App, core, custom, definition};

const DELETE: &str = "annotations: {kraken/deletion-policy: delete}";

pub(super) async fn check(shell: &Shell) -> Result<()> {
    tokio::try_join!(
        a_prune_keeps_claims_and_annotated_objects(shell),
        containers_and_owners_stay_with_their_contents(shell),
        adopted_objects_survive_a_failed_deployment(shell),
        claims_move_only_with_a_written_migration(shell),
    )
    .map(drop)
}

fn claim(name: &str) -> String {
    let spec = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}";
    core("PersistentVolumeClaim", name, spec)
}

/// The uids of objects, and their deletion times if they have any. Fails if one is missing.
async fn identities(shell: &Shell, objects: &str) -> Result<String> {
    let columns = "custom-columns=:metadata.uid,:metadata.deletionTimestamp";
    shell.run(&format!("./east get {objects} -o {columns}")).await
}

async fn create(shell: &Shell, object: &str) -> Result<()> {
    shell.run(&format!("./east create --validate=false -f - <<END\n---\n{object}\nEND")).await?;
    Ok(())
}

async fn a_prune_keeps_claims_and_annotated_objects(shell: &Shell) -> Result<()> {
    let (app, map) = (App::new(shell, "prune").await?, |name| core("ConfigMap", name, ""));
    let all: [&str; 6] = [
        &map("base"),
        &map("plain"),
        &map("live"),
        &map("helm, annotations: {helm.sh/resource-policy: keep}"),
        &claim("data"),
        &claim(&format!("scratch, {DELETE}")),
    ];
    let typo = all[5].replace(": delete", ": remove");
    shell.fails(&app.applying(&[&typo], ""), "write keep or delete").await?;
    app.deploy(&all, "").await?;
    let kept = "cm/live cm/helm pvc/data";
    let before = identities(shell, kept).await?;
    shell.run("./east annotate cm live argocd.argoproj.io/sync-options=Prune=false").await?;
    let plan = app.applying(&all[..1], "").replace("kraken apply", "kraken plan");
    for line in [
        "keeps ConfigMap live: it is marked argocd",
        "deletes ConfigMap plain",
        "keeps PersistentVolumeClaim data",
        "deletes PersistentVolumeClaim scratch: with its data",
    ] {
        shell.soon(&plan, line).await?;
    }
    app.deploy(&all[..1], "").await?;
    assert_eq!(shell.run("./east get cm/plain pvc/scratch --ignore-not-found").await?, "");
    app.reports("PersistentVolumeClaim default/data: it may hold data").await?;
    shell
        .says("kraken delete -k application default/prune --plan", "deletes ConfigMap base")
        .await?;
    app.delete().await?;

    let other = App::new(shell, "stranger").await?;
    other.apply_until(&all[4..5], "", "it was kept for application default/prune").await?;
    other.delete().await?;
    app.deploy(&all[..5], "").await?;
    shell.says("./east get pvc -l 'kraken/placement,!kraken/kept'", "data").await?;
    app.delete().await?;
    assert_eq!(identities(shell, kept).await?, before);
    Ok(())
}

async fn containers_and_owners_stay_with_their_contents(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "holder").await?;
    let all: [&str; 6] = [
        &core("Namespace", "team", ""),
        &core("Namespace", "empty", ""),
        &core("ConfigMap", "own, namespace: empty", ""),
        &definition("Database", ""),
        &custom("Database", "main", ""),
        &custom("Database", "idle", ""),
    ];
    app.deploy(&all, "").await?;
    create(shell, &core("Secret", "foreign, namespace: team", "")).await?;
    let uid =
        "$(./east-http apis/example.com/v1/namespaces/default/databases/main | jq .metadata.uid)";
    let owner = format!("{{apiVersion: example.com/v1, kind: Database, name: main, uid: {uid}}}");
    create(shell, &claim(&format!("owned, ownerReferences: [{owner}]"))).await?;
    let plan = "kraken delete -k application default/holder --plan";
    shell.soon(plan, "keeps Database.example.com main: it owns PersistentVolumeClaim").await?;
    shell.run("kraken set metric/default/holder values/west=1").await?;
    app.apply_until(&all, "rescheduleMs: 0", "it does not move because it has volume").await?;
    let kept = "ns/team pvc/owned crd/databases.example.com";
    let before = identities(shell, kept).await?;
    app.delete().await?;
    assert_eq!(identities(shell, kept).await?, before);
    shell.fails("./east get ns empty", "not found").await?;
    for reason in [
        "Namespace team: it holds Secret team/foreign",
        "Database default/main: it owns PersistentVolumeClaim default/owned",
        "databases.example.com: it holds Database default/main",
    ] {
        shell.soon("kraken get cluster default/east -o json", reason).await?;
    }
    Ok(())
}

async fn adopted_objects_survive_a_failed_deployment(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "adopter").await?;
    let (old, new) = (core("Secret", &format!("old, {DELETE}"), ""), core("Secret", "new", ""));
    let typo = |name| core("Service", name, "spec: {ports: [{port: 80, protocol: tcp}]}");
    create(shell, &old).await?;
    let before = identities(shell, "secret/old").await?;
    let cfg = "adopt: true, graceMs: 0";
    app.apply_until(&[&old, &new, &typo("typo")], cfg, "not tried on another cluster").await?;
    app.reports("on default/east").await?;
    shell.fails("./east get secret new", "not found").await?;
    let unchecked = typo("late, annotations: {kraken/dry-run: skip}");
    app.apply_until(&[&old, &new, &unchecked], cfg, "Service late: 422").await?;
    shell.run("./east get secret new").await?;
    app.delete().await?;
    shell.fails("./east get secret new", "not found").await?;
    assert_eq!(identities(shell, "secret/old").await?, before);
    Ok(())
}

async fn claims_move_only_with_a_written_migration(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "mover").await?;
    let all: [&str; 2] = [&claim("moved"), &core("ConfigMap", "moved", "")];
    let swap = "kraken set metric/default/mover values/west=1";
    app.deploy(&all, "migration: MAKE_FIRST").await?;
    let before = identities(shell, "pvc/moved").await?;
    shell.says(&format!("{swap} --plan"), "on default/east: deletes ConfigMap moved").await?;
    app.deploy(&all, "rescheduleMs: 0").await?;
    shell.run(swap).await?;
    app.deploy(&all, "rescheduleMs: 1").await?;
    app.reports("it does not move because it has volume claims").await?;
    shell.fails("./west get pvc moved", "not found").await?;
    let cfg = "rescheduleMs: 0, migration: MAKE_FIRST";
    app.apply_until(&all, cfg, "READY on default/west; chose").await?;
    app.reports("kept on default/east: PersistentVolumeClaim default/moved").await?;
    shell.fails("./east get cm moved", "not found").await?;
    assert_eq!(identities(shell, "pvc/moved").await?, before);
    app.delete().await
}

/// This breaks discovery for the whole cluster, so it runs alone.
pub(super) async fn a_namespace_stays_if_its_contents_cannot_be_listed(
    shell: &Shell,
) -> Result<()> {
    let app = App::new(shell, "blind").await?;
    app.deploy(&[&core("Namespace", "blind", "")], "").await?;
    let service = "{apiVersion: apiregistration.k8s.io/v1, kind: APIService, \
        metadata: {name: v1.down.example.com}, spec: {group: down.example.com, version: v1, \
        groupPriorityMinimum: 1, versionPriority: 1, service: {namespace: default, name: none}}}";
    create(shell, service).await?;
    shell.soon("./east-http apis", "down.example.com").await?;
    app.delete().await?;
    shell.run("./east delete apiservice v1.down.example.com --wait=false").await?;
    shell.says("./east get ns blind", "Active").await?;
    shell
        .soon("kraken why -k cluster default/east", "blind: its contents could not be listed")
        .await
}
