//! Each ordinary mistake gets its cause and what to type instead.

use anyhow::Result;
use kraken_testkit::cluster::{Shape, TestCluster};

use crate::KRAKEN;

const COMMANDS: [(&str, &str); 19] = [
    ("status", "`kraken cluster status`"),
    ("version", "`kraken --version`"),
    ("exec", "kraken run n1 -- uptime"),
    ("explain", "`kraken why n1`"),
    ("drain", "drainState=DRAINED"),
    ("apply -f x --dry-run", "add --plan"),
    ("secret set db VALUE", "from standard input"),
    ("rollback n1", "`kraken rollback 40 n1`"),
    ("diff -f x", "kraken plan -f FILE"),
    ("run all -- uptime", "kraken run $(kraken get nodes -o name) --"),
    ("why 'n[1-2]'", "name one of them"),
    ("get services", "`kraken describe NODE`"),
    ("get nodes $(seq -f '%40.0f' 2000 | tr ' 0-9' 'xa-j')", "use a selector, or a node set"),
    ("get all", "one kind at a time"),
    ("set n1 role=web", "use `kraken label`"),
    ("set n1 services/web/state=stopped", "is not one of RUN, STOP (did you mean STOP?)"),
    ("restart n2 cron", "kraken run 'n2' -- systemctl restart cron"),
    ("get nodes -l 'rack in (r1'", "needs its `)`"),
    ("label -l 'rack in (r8,r9)' a=b", "no node has rack in (r8,r9)"),
];

const PROFILES: [(&str, &str); 9] = [
    ("node: {files: {/etc/motd: {content: x}}}", "set this as its `path`"),
    ("node: {packages: {g++: {}}}", "set this as its `name`"),
    ("node: {packages: [jq, vim]}", "write packages: {jq: {}, vim: {}}"),
    ("node: {sysctl: {vm.swappiness: 10}}", "write vm.swappiness: {value: 10}"),
    ("node: {files: {a: {dest: /a}}}", "files have no setting dest; write path"),
    ("node: {files: {a: {group: adm}}}", "owner: root:adm"),
    ("node: {units: {a: {enable: true, colour: red}}}", "units have no setting colour; they have"),
    ("node: {units: {a: {state: started}}}", "did you mean RUN?"),
    ("selector: {role: web}", "write selector: role=web"),
];

#[tokio::test(flavor = "multi_thread")]
async fn a_mistake_gets_its_cause_and_the_next_command() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 2)).await?;
    let shell = cluster.shell()?;
    shell.run("kraken set n2 mode=observe && kraken set n2 units/cron/state=RUN").await?;
    for (line, remedy) in COMMANDS {
        shell.fails(&format!("kraken {line}"), remedy).await?;
    }
    for (cfg, remedy) in PROFILES {
        for command in ["validate", "plan"] {
            let line =
                format!("kraken {command} -f - <<<'{{kind: profile, name: p, cfg: {{{cfg}}}}}'");
            shell.fails(&line, remedy).await?;
        }
    }
    for (rest, warning) in [
        ("labels: {role: web}", "set selector: role=web"),
        ("cfg: {selector: a=b, node: {files: {a: {template: motd.j2}}}}", "write templateFile"),
    ] {
        shell
            .says(&format!("kraken plan -f - <<<'{{kind: profile, name: p, {rest}}}'"), warning)
            .await?;
    }
    shell.run("kraken set n1 services/web/state=STOP services/web/command=true").await?;
    shell.says("kraken set n1 services/wbe/state=STOP", "(did you mean web?)").await?;
    shell.says("kraken set n1 services/wbe-", "1 object changed").await?;
    shell.says("kraken token create --for agent; kraken token list", "leaf").await?;

    let file = "files/a/state=PRESENT files/a/path=$PWD/a files/a/content=x files/a/onDrift=REPORT";
    shell.run(&format!("kraken set n1 {file}; kraken wait n1; echo y > a")).await?;
    shell.soon("kraken why n1", "reason: files/a was changed on the node").await?;
    shell.says("kraken why n1", "`kraken drift` shows the difference").await?;
    shell.says("kraken why n1", "/files/a/spec the declared settings").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn sets_of_labels_choose_nodes_in_every_command() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 3)).await?;
    let shell = cluster.shell()?.with("SET", "rack in (r1, r3)");
    shell.run("for i in 1 2 3; do kraken label n$i rack=r$i; done").await?;
    assert_eq!(shell.run("kraken get nodes -A -l \"$SET\" -o name").await?, "node/n1\nnode/n3");
    shell
        .says("kraken get nodes -l 'rack,rack notin (r1,r3)' --show-labels", "REASON LABELS n2")
        .await?;
    shell.says("kraken get nodes n2 --show-labels", "rack=r2").await?;
    shell.says("kraken run -l \"$SET\" -- true; kraken run \"@$SET\" -- echo", "n[1,3]").await?;
    for line in ["label a=b", "set vars/a=1", "freeze", "thaw"] {
        shell.says(&format!("kraken {line} -l \"$SET\""), "2 objects changed").await?;
    }
    let patch = r#"curl -sX PATCH -H 'content-type: application/merge-patch+json' -d '{"vars":{"a":2}}' \
        "http://$HTTP/v1/nodes?selector=rack+in+(r1,r3)""#;
    shell.says(patch, r#""changed":2"#).await?;
    let profile = "kraken apply -f - <<<\"{kind: profile, name: p, cfg: {selector: '$SET'}}\"";
    shell.fails(profile, "works only in commands and queries").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_shows_a_node_that_a_rollout_holds_as_waiting() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 2)).await?;
    let shell = cluster.shell()?;
    let policy =
        "{kind: policy, name: web, cfg: {selector: role=web, scope: all, canary: 1 pause}}";
    shell.run(&format!("kraken label 'n[1-2]' role=web; kraken apply -f - <<<'{policy}'")).await?;
    let watch = "curl -sN -m 60 \"http://$HTTP/v1/watch?names=n2&states=dsc\" >watch 2>&1";
    shell.run(&format!("kraken wait 'n[1-2]'; {watch} &")).await?;
    shell.soon("cat watch", "BOOKMARK").await?;
    shell.run("kraken set 'n[1-2]' files/a/state=ABSENT files/a/path=$PWD/a").await?;
    shell.soon("cat watch", "the rollout of policy web").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_fails_on_a_template_that_one_of_many_nodes_cannot_render() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let shell = cluster.shell()?;
    let nodes = "{kind: node, name: 'n[001-400]', labels: {role: web, rack: r1}}";
    let profile = "{kind: profile, name: web, cfg: {selector: role=web, node: \
        {files: {a: {path: /a, template: 'rack {{ node.labels.rack }}'}}}}}";
    shell.run(&format!("kraken apply -f - <<<\"{nodes}\"; echo \"{profile}\" > web.yaml")).await?;
    shell.run("kraken plan -f web.yaml; kraken label n377 rack-").await?;
    shell.fails("kraken plan -f web.yaml", "cannot render files/a of n377").await?;
    cluster.pass()
}
