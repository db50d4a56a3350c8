//! `kraken import` on the samples in `imports/`. A member must accept what it prints.

use std::fs;

use anyhow::Result;

use crate::{
    quorum::{Server, Stage},
    transcript::Book,
};

const SAMPLES: [(&str, &str, &[u8]); 4] = [
    ("warewulf", "nodes.conf", include_bytes!("imports/nodes.conf")),
    ("warewulf", "old.conf", include_bytes!("imports/old.conf")),
    ("xcat", "site.stanza", include_bytes!("imports/site.stanza")),
    (
        "csv",
        "excel.csv",
        b"sep=;\r\nHost Name;MAC Address;IP;BMC;BMC Password;Rack;Notes;S/N;\r\n\
        s01;5254.0000.0301;10.4.0.1/16;10.2.3.1;hunter2;007;\"K\xf6ln; \x80\";X1;\r\n;;;;;;;;\r\n",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn other_systems_are_imported_without_their_passwords() -> Result<()> {
    let stage = Stage::set()?;
    let server = Server::start("a", stage.folder.path()).await?;
    let (cli, mut book, folder) =
        (&server.cli, Book::new(stage.steady.clone()), stage.folder.path().join("a"));
    cli.run(&["cluster", "init"]).await?;
    server.sees(1).await?;
    for (format, file, content) in SAMPLES {
        fs::write(folder.join(file), content)?;
        book.ends(cli, "imports", &format!("import {format} {file}"), 0).await?;
        let manifests = cli.run(&["import", format, file]).await?;
        assert!(!manifests.contains("hunter2"), "{manifests}");
        fs::write(folder.join("site.yaml"), manifests)?;
        // Only a plan, so that no BMC is contacted.
        let plan = cli.run(&["plan", "-f", "site.yaml"]).await?;
        assert!(!plan.contains("power/PowerO"), "{plan}");
    }
    fs::write(folder.join("bad.csv"), "name,mac\n\nc1,5.25E+11\n")?;
    for line in ["import csv bad.csv", "import xcat bad.csv", "import csv nodes.conf"] {
        book.ends(cli, "imports", line, 1).await?;
    }
    book.close()
}

#[tokio::test(flavor = "multi_thread")]
async fn other_spellings_are_translated_or_left_out() -> Result<()> {
    let stage = Stage::set()?;
    let server = Server::start("a", stage.folder.path()).await?;
    let vlan = "nodes: {c1: {network devices: {a: {device: e1}, b: {type: vlan, device: e1.100}}}}";
    let formula = "c1:\nobjtype=node\nrack=r1\nbmc=/$/-bmc/\nprovmethod=netboot\n";
    let mapping = "HOSTNAME,ADMIN_MAC,BMC_IP\nc1,52:54:00:00:00:01,admin:hunter2@10.2.0.1\n";
    for (format, content, present, absent) in [
        ("warewulf", vlan, &["id: 100", "parent: a"][..], &[][..]),
        ("xcat", formula, &["rack: r1"], &["-bmc", "netboot"]),
        ("csv", mapping, &["52:54:00:00:00:01"], &["hunter2"]),
    ] {
        fs::write(stage.folder.path().join("a/input"), content)?;
        let manifests = server.cli.run(&["import", format, "input"]).await?;
        assert!(present.iter().all(|it| manifests.contains(it)), "{manifests}");
        assert!(!absent.iter().any(|it| manifests.contains(it)), "{manifests}");
    }
    let mount = "nodes: {c1: {resources: {fstab: [{spec: 'warewulf:/home', file: /home}]}}}";
    let image = "c1:\nobjtype=node\nprovmethod=el9-install-compute\n";
    for (format, content, kept, note) in [
        ("warewulf", mount, "warewulf:/home", "came from an overlay"),
        ("xcat", image, "el9-install-compute", "in memory"),
    ] {
        fs::write(stage.folder.path().join("a/input"), content)?;
        let result = server.cli.try_run(&["import", format, "input"]).await?;
        assert!(result.out.contains(kept) && result.err.contains(note), "{result:?}");
    }
    Ok(())
}

const KADENDE: &str = "version: 1
name: site
groups:
  edge:
    a:
      size: 2
      resourcePlugin: {name: digitalOcean}
      resourceProperties: {instanceType: standard, memory: 4, sshKey: ops}
    b: {size: 1, resourcePlugin: {name: gcd}, resourceProperties: {key: ops}}
  lab:
    size: 1
    resourcePlugin: {name: rack, url: 'https://example.org/plugin.so'}
    resourceProperties: {row: 007, password: hunter2}
";

const KUBECONFIG: &str = "contexts: [{name: c, context: {cluster: kind-a, user: u}}]
clusters: [{name: kind-a, cluster: {server: 'https://127.0.0.1:1'}}]
users: [{name: u, user: {token: hunter2}}]
";

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_kubernetes_and_of_earlier_systems_are_read() -> Result<()> {
    let stage = Stage::set()?;
    let server = Server::start("a", stage.folder.path()).await?;
    let (cli, mut book, folder) =
        (&server.cli, Book::new(stage.steady.clone()), stage.folder.path().join("a"));
    cli.run(&["cluster", "init"]).await?;
    server.sees(1).await?;
    for (file, text) in [
        ("kadende.yml", KADENDE),
        ("typo.yml", &KADENDE.replace("size: 2", "szie: 2")),
        ("kubeconfig", KUBECONFIG),
        ("tosca.yaml", include_str!("../../examples/tosca/application.yaml")),
        ("module.yaml", include_str!("../../examples/hpc-kraken/modules/door/module.yaml")),
    ] {
        fs::write(folder.join(file), text)?;
    }
    for (line, status) in [
        ("import kadende kadende.yml", 0),
        ("import kadende typo.yml", 1),
        ("apply -f kadende.yml", 1),
        ("kube register -k kubeconfig", 1),
        ("kube register -k kubeconfig -c other", 1),
        ("kube register -k kubeconfig --no-check", 0),
        ("kube create big -f tosca.yaml", 1),
        ("app create motd -f tosca.yaml --input greting=hi", 1),
        ("app create motd -f tosca.yaml", 0),
        ("app create motd -f tosca.yaml", 4),
        ("module generate --git https://example.org/kraken", 0),
        ("module update", 0),
    ] {
        book.ends(cli, "predecessors", line, status).await?;
    }

    // A script may replace credentials, but needs --yes to change the address.
    let replace = ["kube", "register", "-k", "kubeconfig", "--replace", "--no-check"];
    cli.run(&replace).await?;
    fs::write(folder.join("kubeconfig"), KUBECONFIG.replace("127.0.0.1", "localhost"))?;
    let refused = cli.try_run(&replace).await?;
    assert!(refused.code == 1 && refused.err.contains("add --yes"), "{refused:?}");
    cli.run(&[&replace[..], &["--yes"]].concat()).await?;
    book.close()
}
