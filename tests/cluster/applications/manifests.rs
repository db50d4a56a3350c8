//! A manifest is checked as a whole, and READY means that the cluster has what it describes.

use anyhow::Result;
use kraken_testkit::shell::Shell;

use super::{App, core, custom, definition};

pub(super) async fn check(shell: &Shell) -> Result<()> {
    tokio::try_join!(
        a_refused_update_changes_and_moves_nothing(shell),
        the_dry_run_covers_new_namespaces_and_definitions(shell),
        the_result_of_a_removed_job_is_remembered(shell),
        secret_keys_are_removed_and_injected_fields_stay(shell),
    )
    .map(drop)
}

fn job(name: &str, image: &str, spec: &str) -> String {
    format!(
        "{{apiVersion: batch/v1, kind: Job, metadata: {{name: {name}}}, spec: {{template: {{spec: \
         {{restartPolicy: Never, containers: [{{name: c, image: {image}}}]}}}}, {spec}}}}}"
    )
}

/// Does what the Job controller does. Returns the command for further requests about the Job.
async fn finish(shell: &Shell, name: &str, succeeds: bool) -> Result<String> {
    let request = format!("./east-http apis/batch/v1/namespaces/default/jobs/{name}");
    let time = "2026-01-01T00:00:00Z";
    let types =
        if succeeds { ["SuccessCriteriaMet", "Complete"] } else { ["FailureTarget", "Failed"] };
    let conditions =
        types.map(|it| serde_json::json!({ "type": it, "status": "True", "message": "exit 7" }));
    let status = serde_json::json!({ "status": {
        "startTime": time, "completionTime": succeeds.then_some(time), "conditions": conditions,
    } });
    shell.soon(&format!("{request}/status -X PATCH -d '{status}'"), time).await?;
    Ok(request)
}

async fn a_refused_update_changes_and_moves_nothing(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "refused").await?;
    let map = |value| core("ConfigMap", "refused", &format!("data: {{v: {value}}}"));
    let first: [&str; 2] = [&map("first"), &job("refused", "first", "")];
    shell.run(&app.applying(&first, "")).await?;
    finish(shell, "refused", true).await?;
    app.deploy(&first, "").await?;
    for (refused, cause) in [
        (job("refused", "second", ""), "Job refused: 422 spec.template: field is immutable"),
        (job("refused", "first", "paralelism: 2"), "paralelism: field not declared"),
    ] {
        app.apply_until(&[&map("second"), &refused], "graceMs: 0", cause).await?;
        shell.says("kraken get placement @application=refused", "Quarantined").await?;
        shell.says("./east get cm refused -o yaml", "v: first").await?;
        shell.fails("./west get cm refused", "not found").await?;
    }
    app.deploy(&first, "").await?;
    app.delete().await
}

async fn the_dry_run_covers_new_namespaces_and_definitions(shell: &Shell) -> Result<()> {
    let (app, namespace) = (App::new(shell, "staged").await?, core("Namespace", "staged", ""));
    let (crd, typo) = (definition("Dog", ""), core("Secret", "typo, namespace: staged", "dta: {}"));
    let dog = |rest| custom("Dog", "rex, namespace: staged", rest);
    for (refused, cause) in [(typo, "Secret typo: 400"), (dog("age: 3"), "Dog rex: 400")] {
        app.apply_until(&[&namespace, &crd, &refused], "", cause).await?;
        let left = "./east get ns/staged crd/dogs.example.com --ignore-not-found";
        assert_eq!(shell.run(left).await?, "");
    }
    app.deploy(&[&namespace, &crd, &dog("")], "").await?;
    app.deploy(&[&namespace, &definition("Dog", "age: {type: integer}"), &dog("age: 3")], "")
        .await?;
    shell.says("./east-http apis/example.com/v1/dogs | jq -c '[.items[].age]'", "[3]").await?;
    app.delete().await
}

async fn the_result_of_a_removed_job_is_remembered(shell: &Shell) -> Result<()> {
    let (app, job) = (App::new(shell, "ttl").await?, job("ttl", "i", "ttlSecondsAfterFinished: 0"));
    let map = |value| core("ConfigMap", "ttl", &format!("data: {{v: {value}}}"));
    for (value, succeeds, state) in [("a", false, "was removed (exit 7)"), ("b", true, "READY")] {
        app.apply_until(&[&job, &map(value)], "", "Job ttl: not Complete").await?;
        let request = finish(shell, "ttl", succeeds).await?;
        shell.run(&format!("{request}?propagationPolicy=Background -X DELETE")).await?;
        app.reports(state).await?;
    }
    app.deploy(&[&job, &map("c")], "").await?;
    shell.fails("./east get job ttl", "not found").await?;
    app.delete().await
}

async fn secret_keys_are_removed_and_injected_fields_stay(shell: &Shell) -> Result<()> {
    let app = App::new(shell, "fields").await?;
    let secret = |keys| core("Secret", "logins", &format!("stringData: {{{keys}}}"));
    let hook = "{apiVersion: admissionregistration.k8s.io/v1, metadata: {name: hook}, \
        kind: ValidatingWebhookConfiguration, webhooks: [{name: a.example.com, sideEffects: None, \
        admissionReviewVersions: [v1], clientConfig: {url: 'https://127.0.0.1', caBundle: ''}}]}";
    let role = "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, rules: [], \
        metadata: {name: sum}, aggregationRule: {clusterRoleSelectors: [{matchLabels: {a: b}}]}}";
    // As earlier releases applied it.
    let apply = "./east apply --server-side --field-manager kraken --validate=false -f -";
    shell.run(&format!("{apply} <<END\n---\n{}\nEND", secret("legacy: a"))).await?;
    shell.run("./east create clusterrole part --verb get --resource pods").await?;
    shell.run("./east label clusterrole part a=b").await?;
    app.deploy(&[hook, role, &secret("kept: a, revoked: b")], "adopt: true").await?;
    let inject =
        r#"{"webhooks": [{"name": "a.example.com", "clientConfig": {"caBundle": "Q0E="}}]}"#;
    shell.run(&format!("./east patch validatingwebhookconfiguration hook -p '{inject}'")).await?;
    shell.soon("./east get clusterrole sum -o yaml", "pods").await?;
    let injected = "./east get validatingwebhookconfiguration/hook clusterrole/sum -o yaml";
    let before = shell.run(injected).await?;
    app.deploy(&[hook, role, &secret("kept: a")], "").await?;
    assert_eq!(shell.run(injected).await?, before);
    shell.says("./east get secret logins -o jsonpath={.data}", r#"{"kept":"YQ=="}"#).await?;
    app.delete().await
}
