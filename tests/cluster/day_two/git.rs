//! Applying from git, and a role that may only plan.

use anyhow::Result;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    shell::Shell,
};

use crate::KRAKEN;

const CHECKOUTS: &str = r#"git init -q site; cd site
commit() {
  echo "{kind: profile, name: p, cfg: {node: {vars: {v: $1}}}}" > p.yaml; git add .
  GIT_COMMITTER_DATE="2026-01-0$1T00:00:00Z" git -c user.name=a -c user.email=a@example.org commit -qm "$1"
}
commit 1
git clone -q . ../old; git clone -q --depth 1 "file://$PWD" ../old-shallow
commit 2
git clone -q . ../new; git clone -q --depth 1 "file://$PWD" ../new-shallow
commit 3
git clone -q --depth 1 "file://$PWD" ../newer-shallow"#;

#[tokio::test(flavor = "multi_thread")]
async fn apply_records_its_commit_and_refuses_only_a_checkout_that_lacks_the_last() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let shell = cluster.shell()?;
    shell.run(CHECKOUTS).await?;
    let commit = shell.run("git -C new rev-parse HEAD | cut -c-12").await?;
    shell.run("kraken apply -f new --note 'ticket 7 & more'").await?;
    let note = format!("git site@{commit} of 2026-01-02T00:00:00Z: ticket 7 & more");
    shell.says("kraken history -o wide", &note).await?;
    for (checkout, is_behind) in [
        ("old", true),
        ("old-shallow", true),
        ("new/p.yaml", false),
        ("new-shallow", false),
        ("newer-shallow", false),
        ("site", false),
    ] {
        let said = shell.run(&format!("kraken plan -f {checkout}")).await?;
        assert_eq!(said.contains(&format!("not contain commit {commit}")), is_behind, "{said}");
    }
    // A single file does not hide the commit, and a remote may have any name.
    shell.run("git -C old remote rename origin upstream").await?;
    shell.run("echo '{kind: profile, name: q}' > old/q.yaml; git -C old add .").await?;
    let last = "kraken history --limit 1 -o json";
    let before = shell.run(last).await?;
    for stale in ["old/q.yaml", "old --yes --now", "old --parts", "old-shallow"] {
        shell.fails(&format!("kraken apply -f {stale}"), "run `git pull` first").await?;
    }
    shell.says("kraken apply -f old --plan", "run `git pull` first").await?;
    shell.fails("PATH=/none $(command -v kraken) apply -f old", "git is not installed").await?;
    assert_eq!(shell.run(last).await?, before);
    shell.run("kraken apply -f old/q.yaml --allow-stale; sed -i s/1/5/ old/p.yaml").await?;
    shell.fails("kraken apply -f old", "run `git pull` first").await?;
    shell.run("kraken apply -f old --allow-stale").await?;
    shell.says("kraken history -o wide --limit 1", "with uncommitted changes").await?;
    shell.says("kraken plan -f old-shallow", "not contain the uncommitted changes").await?;
    // Changes of its own do not let a checkout undo those of another, but it may undo its own.
    shell.run("kraken apply -f old-shallow --allow-stale; kraken apply -f old").await?;
    shell.run("echo '{kind: profile, name: r}' > old-shallow/r.yaml").await?;
    shell.fails("kraken apply -f old-shallow", "not contain the uncommitted changes").await?;
    shell.run("sed -i s/5/6/ old/p.yaml; kraken apply -f old").await?;
    shell.run("sed -i s/6/5/ old/p.yaml; kraken apply -f old").await?;
    // A commit that only records an urgent fix changes nothing, and counts all the same.
    shell.run("kraken apply -f new; kraken label m1 a=b; kraken apply -f new").await?;
    shell.run("kraken set profile/p node/vars/v=3").await?;
    let before = shell.run(last).await?;
    shell.says("kraken apply -f site --now", "nothing to change").await?;
    shell.says("kraken apply -f site", "nothing to change").await?;
    assert_eq!(shell.run(last).await?, before);
    shell.says("kraken plan -f new", "run `git pull` first").await?;
    shell.fails("kraken apply -f new", "run `git pull` first").await?;
    let commit =
        "git -C new -c user.name=a -c user.email=a@example.org commit --allow-empty -qm own";
    shell.fails(&format!("{commit}; kraken apply -f new"), "run `git pull` first").await?;
    shell.says("kraken apply -f new --allow-stale", "changed").await?;
    // Files of one commit may take turns.
    shell.run("sed s/2/7/ new/p.yaml > new/v7.yaml; git -C new add .").await?;
    shell.run("git -C new -c user.name=a -c user.email=a@example.org commit -qm 7").await?;
    shell.run("for file in v7 p v7 p; do kraken apply -f new/$file.yaml || exit; done").await?;
    shell.run("cp old/p.yaml .; kraken apply -f p.yaml --note plain").await?;
    assert!(!shell.run("kraken history -o wide --limit 1").await?.contains("git "));
    cluster.pass()
}

/// Two colleagues commit on top of the same commit, and apply at the same time.
const RACE: &str = r#"git clone -q site a; git clone -q site b
for who in a b; do
  echo "{kind: profile, name: p, cfg: {node: {vars: {v: $who}}}}" > $who/p.yaml
  echo "{kind: extension, name: door, paths: [{path: /door, type: [OPEN, ${who^^}]}]}" > $who/door.yaml
  git -C $who add .; git -C $who -c user.name=a -c user.email=a@example.org commit -qm $who
done
for round in 1 2 3; do
  kraken apply -f site --allow-stale >/dev/null
  rm -f *.won
  for who in a b; do { kraken apply -f $who >/dev/null 2>&1 && touch $who.won; } & done; wait
  ls *.won | wc -l
  kraken apply -f $(basename *.won .won) | grep declared || true
done | xargs"#;

/// An old checkout with a module, and with profiles that contradict each other on the member.
const REFUSED: &str = r#"cp -r newer-shallow forced; cp a/door.yaml forced; kraken label m1 a=b
for name in one two; do
  echo "{kind: profile, name: $name, cfg: {selector: a=b, node: {vars: {w: $name}}}}" > forced/$name.yaml
done"#;

#[tokio::test(flavor = "multi_thread")]
async fn the_applied_commit_holds_against_narrow_roles_viewers_and_races() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    cluster.require_security().await?;
    let owner = cluster.shell()?;
    owner.run(CHECKOUTS).await?;
    owner.run("kraken apply -f old; kraken set profile/p node/vars/v=2").await?;
    owner.says("kraken apply -f new", "nothing to change").await?;
    owner.run("kraken role set narrow --verbs read,create,update --kinds profile").await?;
    let narrow = with_role(&cluster, "narrow").await?;
    narrow.fails("kraken apply -f old", "run `git pull` first").await?;
    // Whoever cannot write cannot record a commit either.
    let viewer = with_role(&cluster, "viewer").await?;
    viewer.run("cp new/p.yaml old; kraken apply -f old --allow-stale || true").await?;
    narrow.fails("kraken apply -f old", "not contain commit").await?;
    narrow.says("kraken apply -f new", "nothing to change").await?;
    assert_eq!(owner.run(RACE).await?, "1 1 1");
    // Uncommitted changes to other files stop nobody.
    owner.run("git -C site pull -q ../a; kraken apply -f site --allow-stale").await?;
    owner.run("echo >> site/door.yaml; kraken apply -f site/p.yaml").await?;
    owner.says("kraken apply -f a", "nothing to change").await?;
    // A forced apply whose objects are refused does not put its commit in place of a newer one.
    owner.run(REFUSED).await?;
    owner.fails("kraken apply -f forced --allow-stale", "one and two").await?;
    owner.fails("kraken apply -f newer-shallow", "not contain commit").await?;
    owner.says("kraken apply -f a", "nothing to change").await?;
    cluster.pass()
}

async fn with_role(cluster: &TestCluster, role: &str) -> Result<Shell> {
    let owner = cluster.shell()?;
    let token = owner.run(&format!("kraken token create --for program --role {role}")).await?;
    let server = cluster.url("m1")?.replace("http:", "https:");
    let ca = cluster.data("m1")?.join("identity/ca.pem");
    Ok(owner.with("KRAKEN_TOKEN", token).with("KRAKEN_SERVER", server).with("KRAKEN_CA", ca))
}

const SUBMODULES: &str = r#"git() {
  command git -c user.name=a -c user.email=a@example.org -c protocol.file.allow=always "$@"
}
for name in db site; do
  git init -q $name; echo "{kind: profile, name: $name}" > $name/$name.yaml
  git -C $name add .; git -C $name commit -qm 1
done
mkdir site/web; echo "{kind: profile, name: web}" > site/web/web.yaml
git -C site submodule -q add ../db; git -C site add .; git -C site commit -qm 2
git clone -q site plain
git clone -q --recurse-submodules site sparse; git -C sparse sparse-checkout set other"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_that_is_only_partly_checked_out_prunes_nothing() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let shell = cluster.shell()?;
    let apply = |folder: &str| format!("kraken apply -f {folder} --set-name site --prune --yes");
    shell.run(SUBMODULES).await?;
    shell.says(&apply("site"), "objects changed").await?;
    shell.fails(&apply("plain"), "plain/db is in git but not checked out").await?;
    shell.fails(&apply("sparse"), "sparse/web/web.yaml is in git but not").await?;
    let tree = "{kind: profile, name: t, cfg: {node: {files: {t: {source: plain/db}}}}}";
    shell.run(&format!("echo '{tree}' > tree.yaml")).await?;
    shell.fails("kraken apply -f tree.yaml", "plain/db is in git but not checked out").await?;
    shell.says(&apply("site"), "nothing to change").await?;
    shell.run("echo db > plain/.krakenignore; rm plain/web/web.yaml").await?;
    shell.says(&apply("plain"), "prune profile/db prune profile/web").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_that_may_only_plan_changes_nothing_and_reads_no_file() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    cluster.require_security().await?;
    let owner = cluster.shell()?;
    let profile = "{kind: profile, name: p, cfg: {node: {files: {a: \
        {state: PRESENT, path: $PWD/private, content: public}}}}}";
    owner.run(&format!("echo hush > private; echo \"{profile}\" > p.yaml")).await?;
    owner.fails("kraken role set planner --verbs plan", "plan needs read").await?;
    owner.run("kraken role set planner --verbs read,plan").await?;
    owner.says("kraken plan -f p.yaml", "-hush").await?;
    with_role(&cluster, "viewer").await?.fails("kraken plan -f p.yaml", "may not").await?;
    let ci = with_role(&cluster, "planner").await?;
    let plan = ci.run("kraken plan -f p.yaml").await?;
    assert!(plan.contains("create profile/p") && plan.contains("node/m1"), "{plan}");
    assert!(!plan.contains("hush"), "{plan}");
    ci.says("kraken label n1 a=b --plan", "n1").await?;
    for line in ["apply -f p.yaml", "label n1 a=b", "run n1 -- id", "freeze n1", "delete n1 --yes"]
    {
        ci.fails(&format!("kraken {line}"), "may not").await?;
    }
    assert!(!ci.run("kraken drift || true").await?.contains("hush"));
    owner.says("cat private", "hush").await?;
    cluster.pass()
}
