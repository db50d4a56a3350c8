//! An application is READY only if its objects work, and stays where its work and its data are.

use anyhow::Result;
use kraken_testkit::shell::Shell;

use super::{App, core, custom, definition};

const JOB: &str = "{apiVersion: batch/v1, kind: Job, metadata: {name: train}, spec: {template: \
                   {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}";

pub(super) async fn check(shell: &Shell) -> Result<()> {
    tokio::try_join!(
        conditions_and_load_balancers_count(shell),
        a_running_job_is_left_to_finish(shell),
        the_job_of_a_schedule_is_left_to_finish(shell),
        an_application_that_was_never_ready_keeps_its_work(shell),
        two_applications_share_a_namespace(shell),
        a_finished_helm_hook_runs_again_with_a_new_image(shell),
        an_adopted_object_loses_the_fields_that_leave_its_manifest(shell)
    )
    .map(drop)
}

async fn set_status(shell: &Shell, object: &str, status: &str) -> Result<()> {
    let patch = format!("--subresource status --type merge -p '{{\"status\": {status}}}'");
    shell.run(&format!("./east patch {object} {patch}")).await.map(drop)
}

async fn conditions_and_load_balancers_count(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "honest").await?;
    let status = "status: {type: object, x-kubernetes-preserve-unknown-fields: true}";
    let all: [&str; 3] = [
        &core("Service", "front", "spec: {type: LoadBalancer, ports: [{port: 80}]}"),
        &definition("Queue", status),
        &custom("Queue", "mail", ""),
    ];
    app.apply_until(&all, "", "Service front: its load balancer has no address yet").await?;
    let failed = r#"{"status": {"conditions": [{"type": "Ready", "status": "False"}]}}"#;
    let patch = "./east-http apis/example.com/v1/namespaces/default/queues/mail -X PATCH -d";
    shell.run(&format!("{patch} '{failed}'")).await?;
    set_status(shell, "svc front", r#"{"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}"#)
        .await?;
    app.reports("Queue mail: Ready is False").await?;
    shell.run(&format!("{patch} '{}'", failed.replace("False", "True"))).await?;
    app.reports("READY on default/east").await?;
    app.delete().await
}

/// This makes a whole cluster unusable, so it runs alone.
pub(super) async fn a_cluster_needs_a_ready_node(shell: &Shell) -> Result<()> {
    let node = core("Node", "broken", "status: {conditions: [{type: Ready, status: 'False'}]}");
    shell.run(&format!("./west create --validate=false -f - <<END\n---\n{node}\nEND")).await?;
    shell.soon("kraken get cluster", "0 of its 1 nodes are ready").await?;
    shell.run("./west delete node broken; kraken wait -k cluster default/west").await.map(drop)
}

/// So does this.
pub(super) async fn a_running_job_stays_on_a_lost_cluster(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "lost").await?;
    let job = JOB.replace("train", "lost");
    app.apply_until(&[&job], "lostMs: 0", "Job lost: not Complete").await?;
    set_status(shell, "job lost", r#"{"active": 1, "ready": 1}"#).await?;
    app.reports("Job lost: the Job is running").await?;
    let node = core("Node", "broken", "status: {conditions: [{type: Ready, status: 'False'}]}");
    shell.run(&format!("./east create --validate=false -f - <<END\n---\n{node}\nEND")).await?;
    app.reports("its Job may still be running").await?;
    shell.fails("./west get job lost", "not found").await?;
    shell.run("./east delete node broken; kraken wait -k cluster default/east").await?;
    app.delete().await
}

async fn a_running_job_is_left_to_finish(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "train").await?;
    app.apply_until(&[JOB], "", "Job train: not Complete").await?;
    // It starts while an update is refused.
    app.apply_until(&[&JOB.replace("image: i", "image: j")], "", "immutable").await?;
    set_status(shell, "job train", r#"{"active": 1, "ready": 1}"#).await?;
    shell.soon("kraken delete application train --plan", "it has work running").await?;
    set_status(shell, "job train", r#"{"ready": 0}"#).await?;
    app.apply_until(&[JOB], "", "Job train: not Complete").await?;
    set_status(shell, "job train", r#"{"active": 1, "ready": 1}"#).await?;
    app.reports("Job train: the Job is running").await?;
    shell.run("kraken set metric/default/train values/west=1").await?;
    app.apply_until(&[JOB], "graceMs: 0, rescheduleMs: 0", "the Job is running").await?;
    shell.run("kraken set application/default/train 'constraints/metrics=[train > 0.9]'").await?;
    app.reports("it moves when its Job has ended").await?;
    shell.fails("./west get job train", "not found").await?;
    shell.says("./east get job train -o yaml", "ready: 1").await?;
    // Its next pod waits for a node.
    set_status(shell, "job train", r#"{"ready": 0, "succeeded": 90}"#).await?;
    shell.run("sleep 5").await?;
    app.reports("it moves when its Job has ended").await?;
    shell.fails("./west get job train", "not found").await?;
    app.delete().await
}

async fn an_application_that_was_never_ready_keeps_its_work(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "unready").await?;
    let all: [&str; 2] = [
        &core("Service", "unready", "spec: {type: LoadBalancer, ports: [{port: 80}]}"),
        &core("Pod", "unready", "spec: {restartPolicy: Never, containers: [{name: c, image: i}]}"),
    ];
    app.apply_until(&all, "", "unready: ").await?;
    set_status(shell, "pod unready", r#"{"phase": "Running"}"#).await?;
    shell.soon("kraken delete application unready --plan", "it has work running").await?;
    app.apply_until(&all, "graceMs: 0", "it moves when Pod unready has finished").await?;
    shell.fails("./west get pod unready", "not found").await?;
    set_status(shell, "pod unready", r#"{"phase": "Succeeded"}"#).await?;
    app.delete().await
}

async fn the_job_of_a_schedule_is_left_to_finish(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "nightly").await?;
    let cron = "{apiVersion: batch/v1, kind: CronJob, metadata: {name: nightly}, spec: {schedule: \
                '@daily', jobTemplate: {spec: {template: {spec: {restartPolicy: Never, \
                containers: [{name: c, image: i}]}}}}}}";
    app.deploy(&[cron], "").await?;
    set_status(shell, "cronjob nightly", r#"{"active": [{"name": "nightly-1"}]}"#).await?;
    shell.soon("kraken delete application nightly --plan", "it has work running").await?;
    app.apply_until(&[&cron.replace("nightly", "renamed")], "", "is still at work").await?;
    app.deploy(&[cron], "").await?;
    shell.run("kraken set metric/default/nightly values/west=1").await?;
    shell
        .run("kraken set application/default/nightly 'constraints/metrics=[nightly > 0.9]'")
        .await?;
    app.reports("it moves when CronJob nightly has finished").await?;
    shell.run("./east create job by-hand --from cronjob/nightly").await?;
    set_status(shell, "cronjob nightly", r#"{"active": null}"#).await?;
    // Time in which it would have moved.
    shell.run("sleep 5").await?;
    app.reports("it moves when CronJob nightly has finished").await?;
    shell.run("./east delete job by-hand").await?;
    app.reports("READY on default/west").await?;
    app.delete().await
}

async fn an_adopted_object_loses_the_fields_that_leave_its_manifest(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "heir").await?;
    let keys = "--from-literal guest=yes --from-literal theirs=stays";
    shell.run(&format!("./east create cm heir {keys}")).await?;
    app.deploy(&[&core("ConfigMap", "heir", "data: {guest: 'yes'}")], "adopt: true").await?;
    app.deploy(&[&core("ConfigMap", "heir", "data: {new: x}")], "adopt: true").await?;
    shell.soon("./east get cm heir -o jsonpath={.data}", r#"{"new":"x","theirs":"stays"}"#).await?;
    app.delete().await
}

async fn two_applications_share_a_namespace(shell: &Shell) -> Result<()> {
    let (first, second) = (App::new(shell, "host").await?, App::new(shell, "guest").await?);
    let namespace = |labels| {
        format!(
            "{{apiVersion: v1, kind: Namespace, metadata: {{name: both, labels: {{{labels}}}}}}}"
        )
    };
    let map = "{apiVersion: v1, kind: ConfigMap, metadata: {name: guest, namespace: both}}";
    first.deploy(&[&namespace("team: a")], "").await?;
    let east = "constraints: {metrics: [guest > 0.1]}";
    second.apply_until(&[&namespace("team: b"), map], east, "declare them in both").await?;
    second.deploy(&[&namespace("team: a"), map], east).await?;
    first.delete().await?;
    shell.run("./east get cm guest -n both").await?;
    second.delete().await
}

async fn a_finished_helm_hook_runs_again_with_a_new_image(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "hook").await?;
    let old = JOB.replace("train", "hook, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}");
    let new = old.replace("image: i", "image: second");
    app.apply_until(&[&old], "", "Job hook: not Complete").await?;
    app.apply_until(&[&new], "", "its previous version has not finished").await?;
    let time = "2024-01-01T00:00:00Z";
    let status = format!(
        r#"{{"startTime": "{time}", "completionTime": "{time}", "succeeded": 1, "conditions": [
            {{"type": "SuccessCriteriaMet", "status": "True"}},
            {{"type": "Complete", "status": "True"}}]}}"#
    );
    set_status(shell, "job hook", &status).await?;
    shell.soon("./east get job hook -o yaml", "image: second").await?;
    app.delete().await
}
