//! Groups of real processes and of a script's machines: a test for each thing that Kadende
//! promised.

mod costs;
mod outages;
mod warnings;

use std::time::Instant;

use anyhow::Result;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    measured, needs,
    shell::Shell,
    tool,
};

use crate::KRAKEN;

const PROVIDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/provider.sh");
const WHY: &str = "kraken why -k group default/web";
const WAIT: &str = "kraken wait -k group default/web --timeout 3m";
const SET: &str = "kraken set group/default/web";
const TASK: &str =
    "template: {kind: task, labels: {app: web}, cfg: {command: sleep, args: ['600']}}";
/// How many processes of tasks there are.
const RUNNING: &str =
    r#"echo "<$(ls -l /proc/*/cwd 2>&- | grep -c "$PWD/.*/tasks/.*/work" || true)>""#;

pub(crate) struct Fleet {
    pub(crate) cluster: TestCluster,
    pub(crate) shell: Shell,
}

impl Fleet {
    pub(crate) async fn start(shape: &Shape) -> Result<Self> {
        let cluster = TestCluster::start(KRAKEN, shape).await?;
        let shell = cluster.shell()?;
        // A node that is late would be no place yet.
        let states =
            "kraken get nodes -o json | jq -c '[.items[].dsc.modules.tasks.state] | unique'";
        shell.soon(states, r#"["RUN"]"#).await?;
        Ok(Self { cluster, shell })
    }

    pub(crate) async fn apply(&self, manifest: &str) -> Result<String> {
        self.shell.run(&applying(manifest)).await
    }

    async fn web(&self, cfg: &str) -> Result<()> {
        self.apply(&format!("{{kind: group, name: web, cfg: {{steadyMs: 200, {cfg}}}}}")).await?;
        self.shell.run(WAIT).await.map(drop)
    }

    /// What a filter of jq finds in the objects of a kind.
    pub(crate) async fn find(&self, kind: &str, filter: &str) -> Result<String> {
        self.shell.run(&format!("kraken get {kind} -o json | jq -cr '.items | {filter}'")).await
    }

    async fn break_one(&self) -> Result<String> {
        let name = self.find("task", ".[0].name").await?;
        self.shell.run(&format!("kraken set task/default/{name} command=false")).await?;
        Ok(name)
    }

    async fn provider(&self, name: &str) -> Result<String> {
        let cfg = format!("module: command, command: [{PROVIDER}, $PWD/{name}], listMs: 0");
        self.apply(&format!(
            "{{kind: provider, name: {name}, cfg: {{{cfg}, settleMs: 500, zones: [a, b]}}}}"
        ))
        .await
    }
}

pub(crate) fn applying(manifest: &str) -> String {
    format!("kraken apply -f - <<END\n{manifest}\nEND")
}

async fn with(
    members: usize,
    leaves: usize,
    test: impl AsyncFnOnce(&mut Fleet, Shell) -> Result<()>,
) -> Result<()> {
    if !needs("jq", tool::has("jq"))? {
        return Ok(());
    }
    let mut fleet = Fleet::start(&Shape::of(members, leaves)).await?;
    let shell = fleet.cluster.shell()?;
    test(&mut fleet, shell).await?;
    fleet.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_size_is_held_over_all_racks() -> Result<()> {
    with(1, 4, async |fleet, shell| {
        shell.run("kraken label n1,n2,n3 rack=a; kraken label n4 rack=b").await?;
        let since = Instant::now();
        fleet.web(&format!("size: 5, spread: [rack], {TASK}")).await?;
        measured("a group of five tasks, until all are well", since.elapsed());
        assert!(["2", "3"].contains(
            &&*fleet.find("task @app=web", r#"map(select(.cfg.host == "n4")) | length"#).await?
        ));
        shell.run(&format!("kill -9 {}", fleet.find("task", ".[0].dsc.pid").await?)).await?;
        shell.soon("kraken events", "SIGKILL").await?;
        shell.soon(RUNNING, "<5>").await?;
        shell.says("kraken delete -k group default/web", "6 objects go").await?;
        shell.says(&format!("{WAIT} --for deleted; {RUNNING}"), "<0>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_node_and_a_lost_leader_leave_no_member_too_many() -> Result<()> {
    with(3, 2, async |fleet, shell| {
        fleet.web(&format!("size: 4, unreachableMs: 2000, {TASK}")).await?;
        fleet.cluster.pause("n1")?;
        shell.soon("kraken events", "creates a replacement").await?;
        let leader = fleet.cluster.leader().await?;
        fleet.cluster.kill9(&leader)?;
        shell.soon(&format!("{WAIT}; {RUNNING}"), "<6>").await?;
        fleet.cluster.resume("n1")?;
        shell.soon(RUNNING, "<4>").await?;
        shell
            .soon(
                "kraken get task -o json | jq -c '[.items[].cfg.host]'",
                r#"["n2","n2","n2","n2"]"#,
            )
            .await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_new_one_comes_before_the_bad_one_goes() -> Result<()> {
    with(1, 2, async |fleet, shell| {
        fleet.web(&format!("size: 1, graceMs: 500, {TASK}")).await?;
        let bad = fleet.break_one().await?;
        shell.soon("kraken events", "has taken over").await?;
        assert!(!shell.run(&format!("{WAIT}; kraken get task")).await?.contains(&bad));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn after_three_tries_it_backs_off_with_the_reason() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        fleet
            .apply(&format!(
                "{{kind: group, name: web, cfg: {{size: 2, {}}}}}",
                TASK.replace("sleep", "slep")
            ))
            .await?;
        shell.soon(WHY, r#"3 tries: command "slep" was not found"#).await?;
        shell.says(WHY, "again in").await?;
        shell.says(&format!("{SET} template/cfg/command=sleep; {WAIT}; {RUNNING}"), "<2>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn healing_can_be_switched_off() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        fleet.web(&format!("size: 1, graceMs: 0, {TASK}")).await?;
        shell.run(&format!("{SET} suspend=heal")).await?;
        let bad = fleet.break_one().await?;
        shell.soon(WHY, "suspend: heal is set").await?;
        shell.says(&format!("kraken delete -k task default/{bad}; {WAIT}; {RUNNING}"), "<1>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_groups_have_flavours_with_their_own_commands() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        let note = |what: &str| format!("{what}: {{exec: [sh, -c, 'echo {what} >> $PWD/ran']}}");
        let health = "health: {exec: [test, '!', -e, ill]}";
        fleet
            .apply(&format!(
                "{{kind: flavour, name: f, cfg: {{{health}, {}, {}}}}}",
                note("once"),
                note("drain")
            ))
            .await?;
        let inner = format!("size: 2, flavours: [f], graceMs: 4000, steadyMs: 0, {TASK}");
        fleet.web(&format!("size: 1, template: {{kind: group, cfg: {{{inner}}}}}")).await?;
        shell
            .run(&format!("touch /proc/{}/cwd/ill", fleet.find("task", ".[0].dsc.pid").await?))
            .await?;
        shell.soon("kraken events", r#""test": exit status: 1"#).await?;
        shell.soon(&format!("{WAIT}; cat ran"), "drain").await?;
        assert_eq!(shell.run("cat ran").await?, "once\ndrain");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_of_the_process_before_lets_no_rollout_go_on() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        let cfg = "command: sleep, args: ['600'], health: {exec: [sleep, '0']}";
        fleet.web(&format!("size: 3, template: {{kind: task, cfg: {{{cfg}}}}}")).await?;
        let hangs = r#"template/cfg/env/V=2 template/cfg/health/exec='["sleep", "600"]'"#;
        shell.run(&format!("{SET} {hangs}")).await?;
        let checks =
            "kraken get task -o json | jq -c '[.items[].dsc.check | values] - [\"PASS\"] | length'";
        shell.soon(checks, "1").await?;
        shell.says(WHY, "2 of 3 healthy; 1 of 3 updated").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_is_as_planned_and_on_record_and_a_bad_one_stops_at_one() -> Result<()> {
    with(1, 2, async |fleet, shell| {
        fleet.web(&format!("size: 5, {TASK}")).await?;
        fleet.apply("{kind: policy, name: slow, cfg: {kind: task, canary: 1 pause}}").await?;
        let (names, good) = (
            fleet.find("task", "map(.name)").await?,
            fleet.cluster.edge()?.cluster().await?.revision,
        );
        shell.run(&format!("{SET} template/cfg/command=false")).await?;
        shell.soon(WHY, "before it was ready").await?;
        shell.soon(WHY, "4 of 5 healthy; 1 of 5 updated").await?;
        shell.says(&format!("kraken rollback {good} --all; {WAIT}; {RUNNING}"), "<5>").await?;
        let change = format!("{SET} template/cfg/env/V=2");
        shell.says(&format!("{change} update=REPLACE --plan"), "5 replaced, 1 at a time").await?;
        shell.says(&format!("{change} --plan; {change}"), "5 in place").await?;
        shell.soon(WHY, "policy slow: resume").await?;
        shell.run(&format!("kraken set policy/slow resume=1; {WAIT}")).await?;
        assert_eq!(fleet.find("task", r#"map(select(.cfg.env.V == "2").name)"#).await?, names);
        shell.says("kraken get group -o yaml | kraken apply -f -", "nothing to change").await?;
        shell.says("kraken history -k group default/web", "engine@m1").await
    })
    .await
}

const MACHINES: &str =
    "size: 2, template: {kind: machine, cfg: {provider: east, params: {fan: low}}}";

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_that_fails_costs_no_other_and_drift_is_repaired() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        fleet
            .apply(
                "{kind: provider, name: west, \
             cfg: {module: command, command: [sh, -c, 'sleep 50']}}",
            )
            .await?;
        fleet.provider("east").await?;
        fleet.web(MACHINES).await?;
        shell.run(&format!("kraken set provider/east via=n1; {SET} suspend=heal; {WAIT}")).await?;
        shell.run("sed -i s/low/off/ east/*").await?;
        shell.soon("kraken get machine -o yaml", "params/fan is off").await?;
        shell.run(&format!("{SET} suspend-")).await?;
        shell.soon("jq -sc 'map(.zone + .params.fan) | sort' east/*", r#"["alow","blow"]"#).await?;
        shell.run("echo broken > east/x.json").await?;
        shell.soon(WHY, "provider east is unreachable").await?;
        shell.fails("rm east/x.json; kraken delete -k provider east", "needs it").await?;
        shell.run("kraken delete -k group default/web").await?;
        shell.says(&format!("{WAIT} --for deleted; echo east/*"), "east/*").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stray_machine_is_told_and_is_adopted_or_deleted_only_if_asked() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(MACHINES).await?;
        let stray = |id| {
            format!(
                r#"jq -s '.[0] | .id = "{id}" | .tag += "0"' east/* > new; mv new east/{id}.json"#
            )
        };
        shell.run(&stray("one")).await?;
        shell.soon("kraken get group default/web", "1 orphan: one").await?;
        shell.run(&format!("{SET} orphans=ADOPT")).await?;
        shell.soon("kraken get machine -o yaml", "resourceId: one").await?;
        shell.run(&format!("{WAIT}; {SET} orphans=DELETE; {}", stray("two"))).await?;
        shell.soon("test ! -e east/two.json", "").await?;
        shell
            .run(r#"echo '{"id": "old"}' > east/old.json; kraken adopt default/web --resource old"#)
            .await?;
        shell.says(&format!("{WAIT}; {WHY}"), "3 of 3 healthy").await?;
        shell.run(&format!("kraken delete -k group default/web; {WAIT} --for deleted")).await?;
        assert_eq!(shell.run("ls east").await?, "old.json\none.json");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_see_no_others_and_get_no_more_through_a_group_than_by_hand() -> Result<()> {
    with(1, 2, async |fleet, shell| {
        fleet.web(&format!("size: 1, {TASK}")).await?;
        fleet.cluster.require_security().await?;
        shell.run("kraken role set tenant --verbs read,create,update,delete,run").await?;
        let token =
            shell.run("kraken token create --for program --role tenant --namespace acme").await?;
        let tenant = shell.with("KRAKEN_TOKEN", token);
        let own = applying(&format!(
            "{{kind: group, namespace: acme, name: own, cfg: {{size: 2, {TASK}}}}}"
        ));
        tenant.fails(&own, "/nodes in a quota").await?;
        fleet.apply("{kind: quota, name: acme, cfg: {nodes: for=acme, kinds: {task: 3}}}").await?;
        shell.run("kraken label n2 for=acme").await?;
        tenant.run(&own).await?;
        tenant.run("kraken wait -k group acme/own").await?;
        tenant.run("kraken wait task -n acme @group=own").await?;
        assert_eq!(tenant.run("kraken get group -o name").await?, "group/acme/own");
        assert_eq!(fleet.find("task @group=own", "map(.cfg.host)").await?, r#"["n2","n2"]"#);
        for (change, refusal) in [
            ("size=4", "4 of 3 tasks"),
            ("template/labels/kraken.part=x", "is a member of"),
            ("onMembers=true", "role admin"),
            ("template/cfg/host=n1", "without run on a node"),
            ("template/cfg/secrets/A=bmc", "use the secret"),
        ] {
            tenant.fails(&format!("kraken set group/acme/own {change}"), refusal).await?;
        }
        shell.run("kraken role set tenant --verbs read,create,update,delete,run,use").await?;
        tenant
            .fails(
                &applying("{kind: cluster, namespace: acme, name: c, cfg: {secret: acme.c}}"),
                "without manage",
            )
            .await?;
        tenant.run("kraken delete -k group acme/own").await.map(drop)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_agent_stops_only_the_solo_that_has_left_it() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        for name in ["stays", "leaves"] {
            let cfg = "{host: n1, command: sleep, args: ['600']}";
            fleet.apply(&format!("{{kind: solo, name: {name}, cfg: {cfg}}}")).await?;
            shell.run(&format!("kraken wait -k solo default/{name}")).await?;
        }
        let pid = fleet.find("solo", r#".[] | select(.name == "stays").dsc.pid"#).await?;
        fleet.cluster.kill9("n1")?;
        shell.run("kraken delete -k solo default/leaves --force --yes").await?;
        fleet.cluster.start_node("n1")?;
        shell.soon("kraken module logs tasks n1", "stopped a solo whose assignment").await?;
        shell.says(&format!("kill -0 {pid}; {RUNNING}"), "<1>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_solo_moves_and_a_task_outlives_its_agent() -> Result<()> {
    with(1, 2, async |fleet, shell| {
        for kind in ["solo", "task"] {
            fleet
                .apply(&format!(
                    "{{kind: {kind}, name: a, cfg: {{host: n1, command: sleep, args: ['600']}}}}"
                ))
                .await?;
            shell.run(&format!("kraken wait -k {kind} default/a")).await?;
        }
        let pid = fleet.find("task", ".[0].dsc.pid").await?;
        fleet.cluster.kill9("n1")?;
        fleet.cluster.start_node("n1")?;
        shell
            .run("kraken set solo/default/a host=n2; kraken wait -k solo default/a --timeout 3m")
            .await?;
        shell.says(&format!("kill -0 {pid}; {RUNNING}"), "<2>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn size_min_and_the_quota_of_a_provider_bound_a_group() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.apply("{kind: quota, name: default, cfg: {providers: {east: 2}}}").await?;
        fleet.web("sizeMin: 2, template: {kind: machine, cfg: {provider: east}}").await?;
        shell.says("ls east | wc -l", "2").await?;
        shell.fails(&format!("{SET} size=3"), "of 2 machines at east").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_is_destroyed_only_when_its_node_is_drained_and_thawed() -> Result<()> {
    let fleet = Fleet::start(&Shape::of(1, 0)).await?;
    fleet.cluster.require_security().await?;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/groups/jobs.sh");
    let sync = "$(kraken cluster status -o json | jq -r '.members[0].sync')";
    fleet.shell.run(&format!("bash {script} {sync}")).await?;
    fleet.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_names_a_command_that_takes_the_group() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        let template = "{kind: task, cfg: {command: no-such-program}}";
        fleet
            .apply(&format!("{{kind: group, name: web, cfg: {{size: 1, template: {template}}}}}"))
            .await?;
        let why = "kraken why group/default/web";
        shell.fails("kraken wait -k group default/web --timeout 2s", why).await?;
        shell.soon(why, "no-such-program").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_solo_that_is_moved_while_its_agent_is_down_keeps_its_folder() -> Result<()> {
    with(1, 2, async |fleet, shell| {
        let cfg = "{host: n1, command: sh, args: [-c, 'touch s.data; exec sleep 600']}";
        fleet.apply(&format!("{{kind: solo, name: s, cfg: {cfg}}}")).await?;
        shell.run("kraken wait -k solo default/s").await?;
        fleet.cluster.kill9("n1")?;
        shell.run("kraken set solo/default/s host=n2").await?;
        // The agent begins with its saved Cfg, in which the solo is still its own.
        fleet.cluster.kill9("m1")?;
        fleet.cluster.start_node("n1")?;
        shell.run("sleep 6").await?;
        fleet.cluster.start_node("m1")?;
        shell.soon("kraken module logs tasks n1", "default/s may have left this node").await?;
        shell.says("kraken wait -k solo default/s; find n1 -name s.data", "s.data").await?;
        shell.says(RUNNING, "<1>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_for_a_task_fails_while_its_node_is_down() -> Result<()> {
    with(1, 2, async |fleet, shell| {
        for (kind, name, host) in [("task", "a", "n1"), ("task", "b", "n2"), ("solo", "c", "n1")] {
            let cfg = format!("{{host: {host}, command: sleep, args: ['600']}}");
            fleet.apply(&format!("{{kind: {kind}, name: {name}, cfg: {cfg}}}")).await?;
            shell.run(&format!("kraken wait {kind} {name}")).await?;
        }
        // Members notice a silent node only after a while.
        fleet.cluster.pause("n1")?;
        shell
            .fails("kraken wait task a b --timeout 2s", "a: its node n1 has not confirmed")
            .await?;
        fleet.cluster.kill9("n1")?;
        shell.fails("kraken wait solo c --timeout 2s", "only 0 of 1").await?;
        shell.run("kraken wait task b").await?;
        shell.soon("kraken get task a | grep Waiting", "its node is disconnected").await?;
        fleet.cluster.start_node("n1")?;
        shell.run("kraken wait task a b").await.map(drop)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_whose_node_is_lost_or_deleted_is_not_shown_as_converged() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        fleet
            .apply("{kind: task, name: a, cfg: {host: n1, command: sleep, args: ['600']}}")
            .await?;
        shell.run("kraken wait task a").await?;
        shell.run(r#"timeout 120 curl -sN "$HTTP/v1/watch?kinds=task" &> watch &"#).await?;
        shell.soon("cat watch", "BOOKMARK").await?;
        fleet.cluster.kill9("n1")?;
        shell.soon("tail -n 3 watch", "its node is disconnected").await?;
        shell.run("kraken delete node n1 --force --yes").await?;
        shell.soon("tail -n 3 watch", "its node has been deleted").await?;
        shell.fails("kraken wait task a --timeout 1s", "its node has been deleted").await?;
        shell.says("kraken why task a", "the node n1 no longer exists").await?;
        // A new node with the same name knows nothing of the task.
        fleet.apply("{kind: node, name: n1}").await?;
        shell.soon("kraken get task a", "its node is disconnected").await
    })
    .await
}
