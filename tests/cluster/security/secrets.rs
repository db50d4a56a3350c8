//! A secret reaches what uses it, and nothing else.

use anyhow::Result;
use kraken_testkit::cluster::Shape;
use serde_json::json;

use super::{BOUND, required, user};

const PASSWORD: &str = "correct-horse-battery";

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_reaches_its_users_and_is_in_no_folder_and_no_answer() -> Result<()> {
    let (cluster, shell) = required(&Shape { relays: 1, ..Shape::of(1, 1) }).await?;
    shell.run(&format!("echo {PASSWORD} > pw; kraken secret set db < pw")).await?;
    let (at, secrets) = (cluster.folder().display(), json!({ "PW": "db" }));
    let (serve, run) =
        (format!("echo $PW > {at}/service; exec sleep 600"), format!("echo $PW | tee {at}/exec"));
    let cfg = json!({
        "services": { "s": {
            "state": "RUN", "command": "sh", "args": ["-c", serve], "secrets": secrets,
        } },
        "execs": { "e": { "state": "DONE", "apply": ["sh", "-c", run], "secrets": secrets } },
        "files": { "f": { "state": "PRESENT", "path": format!("{at}/file"), "secret": "db" } },
    });
    cluster.edge()?.patch("n1", &cfg).await?;
    cluster.converged(&["n1"], BOUND).await?;
    shell.soon("cmp pw service; cmp pw exec; cmp pw file; stat -c %a file", "600").await?;
    assert_eq!(shell.try_run("grep -rlFf pw m1 r1 n1").await?, (Some(1), String::new()));
    for verb in
        ["get nodes n1 -o json", "history n1", "events", "why n1", "audit", "secret list -o json"]
    {
        assert!(!shell.run(&format!("kraken {verb}")).await?.contains(PASSWORD), "{verb}");
    }
    shell.says("kraken audit --by node/n1", "open secret db, version 1").await?;

    shell.run("kraken role set runner --verbs read,update,run").await?;
    let ann = user(&shell, "ann", "runner").await?;
    ann.fails("kraken set r1 execs/mine/secrets/PW=db", "use").await?;
    ann.fails("kraken secret set db < pw", "seal").await?;
    shell.run("head -c 65536 /dev/zero | kraken secret set large").await?;
    shell.fails("head -c 65537 /dev/zero | kraken secret set large", "65536 bytes").await?;
    shell.run(r#"kraken set n1 execs/x/{state=DONE,apply='["id"]',secrets/PW=missing}"#).await?;
    shell.soon("kraken why n1 || true", "there is no secret missing").await?;
    cluster.pass()
}
