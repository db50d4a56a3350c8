//! A secret reaches what uses it, and nothing else.

use anyhow::Result;
use kraken_testkit::{cluster::Shape, is_root, needs};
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

#[tokio::test(flavor = "multi_thread")]
async fn a_binary_secret_arrives_unchanged_in_a_folder_of_its_owner() -> Result<()> {
    let (cluster, shell) = required(&Shape::of(1, 1)).await?;
    let key = r"{ printf '\377\0'; head -c 65532 /dev/urandom; printf '\r\n'; } > key";
    shell.run(&format!("{key}; kraken secret set key < key")).await?;
    shell.run("kraken set n1 files/k/{state=PRESENT,secret=key,path=$PWD/copy}").await?;
    cluster.converged(&["n1"], BOUND).await?;
    shell.run("cmp key copy").await?;
    if needs("root, to give files away", is_root())? {
        shell.run("install -d -o 1234 -g 99 home").await?;
        for (folder, owners) in [("home/.ssh", "1234:99 1234:99"), ("etc", "0:0 0:0")] {
            shell
                .run(&format!("kraken set n1 files/k/{{owner=1234:7,path=$PWD/{folder}/d/k}}"))
                .await?;
            let check = format!("cmp key {folder}/d/k; stat -c %u:%g {folder} {folder}/d");
            shell.soon(&check, owners).await?;
        }
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn probes_and_reloads_get_secrets_and_do_not_show_them() -> Result<()> {
    let (cluster, shell) = required(&Shape::of(1, 1)).await?;
    shell.run(&format!("echo {PASSWORD} | kraken secret set db")).await?;
    shell.run("kraken set n1 files/f/{state=PRESENT,content=old}; kraken wait n1").await?;
    let at = cluster.folder().display();
    let exec =
        |name| json!({ "exec": ["sh", "-c", format!("echo {name} $PW; test -e {at}/{name}")] });
    let cfg = json!({
        "services": { "s": {
            "state": "RUN", "command": "sleep", "args": ["600"], "secrets": { "PW": "db" },
            "ready": exec("probe"), "reload": exec("reload"), "watch": { "reload": ["f"] },
        } },
    });
    cluster.edge()?.patch("n1", &cfg).await?;
    let reports = "kraken events n1 --limit 1000; kraken why n1 || true";
    shell.soon(reports, "probe (secret)").await?;
    shell.run("touch probe; kraken wait n1; kraken set n1 files/f/content=new").await?;
    shell.soon(reports, "reload (secret)").await?;
    assert!(!shell.run(reports).await?.contains(PASSWORD));
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_secret_names_its_users_to_those_who_may_read_them() -> Result<()> {
    let (cluster, shell) = required(&Shape::of(1, 0)).await?;
    shell.says("kraken secret list", "there are none").await?;
    let (set, delete) = ("echo x | kraken secret set db", "kraken secret delete db");
    assert_eq!(shell.run(&format!("{set} > /dev/null; {delete}")).await?, "secret db is deleted");
    let process = json!({ "command": "true", "secrets": { "PW": "db" } });
    let users = [
        ("node", "a", json!({ "services": { "s": process } })),
        ("node", "b", json!({ "files": { "f": { "secret": "db" } } })),
        ("node", "c", json!({ "execs": { "e": { "apply": ["true"], "secrets": { "A": "db" } } } })),
        ("node", "d[1-18]", json!({ "power": { "secret": "db" } })),
        ("cluster", "e", json!({ "secret": "db" })),
        ("provider", "f", json!({ "module": "command", "command": ["true"], "secret": "db" })),
        ("group", "g", json!({ "size": 0, "template": { "kind": "task", "cfg": process } })),
        ("flavour", "h", process.clone()),
        ("application", "i", json!({ "tasks": { "t": process } })),
    ];
    for (kind, name, cfg) in users {
        let object = json!({ "kind": kind, "name": name, "cfg": cfg });
        shell.run(&format!("kraken apply -f - <<< '{object}'")).await?;
    }
    shell.says(&format!("{set}; kraken secret list -o wide"), "node a").await?;
    user(&shell, "ann", "viewer").await?.says("kraken secret list", "visible to you").await?;
    let warning = shell.run(delete).await?;
    for user in [
        "node a (services/s/secrets/PW)",
        "node b",
        "node c",
        "(power/secret)",
        "1 more of kind node",
        "cluster default/e",
        "provider f",
        "group default/g",
        "flavour default/h",
        "application default/i",
    ] {
        assert!(warning.contains(user), "{user}: {warning}");
    }
    shell.run("kraken role set sealer --verbs seal").await?;
    let warning = user(&shell, "bob", "sealer").await?.run(&format!("{set}; {delete}")).await?;
    assert!(warning.contains("that you may not read") && !warning.contains("node"), "{warning}");
    if super::has_clients()? {
        let curl =
            "curl -siX DELETE --unix-socket m1/data/kraken.sock localhost/v1/security/secrets/db";
        shell.says(&format!("{set}; {curl}"), "299 - \"secret db is still used by").await?;
    }
    cluster.pass()
}
