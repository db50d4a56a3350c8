//! No machine is destroyed by surprise, bought again and again, or forgotten.

use super::*;

const ONE: &str = "size: 1, template: {kind: machine, cfg: {provider: east}}";
const COUNT: &str = r#"echo "<$(ls east | wc -l)>""#;

#[tokio::test(flavor = "multi_thread")]
async fn a_group_with_a_protected_machine_is_not_deleted() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        let label =
            format!("kraken label machine/default/{}", fleet.find("machine", ".[0].name").await?);
        let delete = "kraken delete -k group default/web";
        shell.says(&format!("{label} protect=true; ! {delete} 2>&1"), "remove that label").await?;
        let destroy = label.replace("label", "set") + " presence=ABSENT";
        for value in ["true", "Yes", "ture"] {
            let line = format!("{label} protect={value}; ! {destroy} 2>&1");
            shell.says(&line, "remove that label").await?;
        }
        shell.run(&format!("{label} protect-")).await?;
        let group = "kraken label group/default/web";
        shell
            .says(&format!("{group} protect=true a=b; ! {delete} 2>&1"), "web has the label")
            .await?;
        shell.fails(&destroy, "web has the label").await?;
        shell
            .says(&format!("{group} protect-; kraken freeze @a=b; ! {delete} 2>&1"), "is frozen")
            .await?;
        shell.run("kraken thaw @a=b").await?;
        shell.says(&format!("{delete}; {WAIT} --for deleted; {COUNT}"), "<0>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_whose_node_is_protected_is_not_deleted() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        let group = "{kind: group, name: web, cfg: {size: 1, template: {kind: machine, \
            labels: {app: web}, cfg: {provider: east, join: {parents: ['$SYNC']}}}}}";
        shell.run(&format!("echo \"{group}\" | kraken apply -f -")).await?;
        shell.soon(COUNT, "<1>").await?;
        shell.run("kraken label @app=web protect=true").await?;
        let machine = format!("machine default/{}", fleet.find("machine", ".[0].name").await?);
        for object in [&machine, "group default/web"] {
            shell.fails(&format!("kraken delete -k {object}"), "remove that label first").await?;
        }
        shell.run("kraken label @app=web protect-; kraken delete -k group default/web").await?;
        shell.says(&format!("{WAIT} --for deleted; {COUNT}"), "<0>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_selector_deletes_no_machine_that_is_protected_or_whose_group_is() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        let machine = format!("machine/default/{}", fleet.find("machine", ".[0].name").await?);
        let refused = "! kraken delete -k machine -l group=web --yes 2>&1";
        let group = "kraken label group/default/web";
        shell.says(&format!("{group} protect=true a=b; {refused}"), "web has the label").await?;
        shell
            .says(&format!("{group} protect-; kraken freeze @a=b; {refused}"), "is frozen")
            .await?;
        shell.run(&format!("kraken thaw @a=b; kraken label {machine} protect=true")).await?;
        shell.says(refused, "remove that label").await?;
        shell.says(COUNT, "<1>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_schedule_or_metric_says_that_it_destroys_machines() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.apply("{kind: metric, name: load, cfg: {value: 3}}").await?;
        let window = "schedule: {day: {window: daily 00:00-24:00 UTC, size: 3}}";
        let track = "track: {metric: load, perMember: 1}";
        for (cfg, changes) in
            [(window, ["schedule-", "schedule/day/size=1"]), (track, ["track-", "sizeMax=1"])]
        {
            fleet.web(&format!("{ONE}, {cfg}")).await?;
            shell.soon(WHY, "3 of 3 healthy").await?;
            for change in changes {
                let plan = format!("{SET} {change} --plan 2>&1");
                shell.says(&plan, "this destroys 2 of its 3 machines").await?;
            }
            assert!(!shell.run(&format!("{SET} surge=2 2>&1")).await?.contains("destroys"));
        }
        shell.says(&format!("{SET} track- 2>&1"), "this destroys 2 of its 3 machines").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_smaller_size_says_that_it_destroys_machines() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        shell
            .says(&format!("{SET} size=0 --plan 2>&1"), "this destroys 1 of its 1 machines")
            .await?;
        shell.run(&format!("kraken label group/default/web protect=true; {SET} size=0")).await?;
        shell.soon("kraken get group -o yaml", "the group has the label protect").await?;
        shell.says(COUNT, "<1>").await?;
        let unprotect = "kraken label group/default/web protect- --plan 2>&1";
        shell
            .says(unprotect, "without the label protect=true, it destroys 1 of its machines")
            .await?;
        shell.run(&format!("{SET} size=1")).await?;
        assert!(!shell.run(unprotect).await?.contains("without the label protect=true"));
        assert!(!shell.run(&format!("{SET} size=2 2>&1")).await?.contains("destroys"));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_protection_says_that_it_replaces_outdated_machines() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        shell.run("kraken label group/default/web protect=true").await?;
        let unprotect = "kraken label group/default/web protect- --plan 2>&1";
        assert!(!shell.run(unprotect).await?.contains("may replace"));
        shell
            .run(&format!("{SET} update=REPLACE replace=OLD_FIRST template/cfg/image=next"))
            .await?;
        shell.soon(unprotect, "it may replace 1 of its machines").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_with_machines_keeps_its_region() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        shell.run("kraken set provider/east options/region=a").await?;
        fleet.web(ONE).await?;
        shell.says("! kraken set provider/east options/region=b 2>&1", "a second provider").await?;
        let readdress = "kraken set provider/east options/endpoint=b";
        shell.says(&format!("! {readdress} 2>&1 && {readdress} --now"), "run on unseen").await?;
        shell.run("kraken set provider/east options/keyName=b").await.map(drop)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_that_has_lost_its_tag_is_neither_forgotten_nor_destroyed() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        shell.run("sed -i 's/\"tag\"/\"was\"/' east/*; kraken delete -k group default/web").await?;
        shell.soon("kraken get machine -o json", "has lost its tag").await?;
        shell.says(COUNT, "<1>").await?;
        let restore = "sed -i 's/\"was\"/\"tag\"/' east/*";
        shell.says(&format!("{restore}; {WAIT} --for deleted; {COUNT}"), "<0>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_health_check_destroys_no_machine() -> Result<()> {
    mistype_health_check("IN_PLACE").await?;
    mistype_health_check("REPLACE").await
}

async fn mistype_health_check(update: &str) -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(&format!("update: {update}, replace: OLD_FIRST, {ONE}")).await?;
        let first = shell.run("ls east").await?;
        shell.run(&format!("{SET} graceMs=2000 'template/cfg/health/exec=[/bin/ture]'")).await?;
        shell.soon("kraken events", "creates a replacement").await?;
        shell.run(&format!("{SET} 'template/cfg/health/exec=[/bin/true]'; {WAIT}")).await?;
        shell.soon(COUNT, "<1>").await?;
        assert_eq!(shell.run("ls east").await?, first);
        Ok(())
    })
    .await
}

/// A provider that lists nothing while the file `blind` exists.
async fn blind_provider(fleet: &Fleet, more: &str) -> Result<String> {
    let script = r#"cd "${0%/*}"; [ "$2" = list -a -e blind ] && echo [] || "$1" east "$2""#;
    fleet.shell.run(&format!("mkdir east; cat > cloud <<'END'\n{script}\nEND")).await?;
    let cfg = format!("command: [bash, $PWD/cloud, {PROVIDER}], listMs: 0, settleMs: 200, {more}");
    fleet.apply(&format!("{{kind: provider, name: east, cfg: {{module: command, {cfg}}}}}")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_that_is_never_listed_is_bought_once() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        blind_provider(fleet, "").await?;
        shell.run("touch blind").await?;
        fleet.apply(&format!("{{kind: group, name: web, cfg: {{graceMs: 0, {ONE}}}}}")).await?;
        shell.soon("kraken events", "Create failed (try 3)").await?;
        fleet.cluster.kill9("m1")?;
        fleet.cluster.start_node("m1")?;
        let why =
            "kraken why -k machine default/$(kraken get machine -o json | jq -r .items[0].name)";
        shell.soon(why, "does not list it").await?;
        shell.says(COUNT, "<1>").await?;
        shell.says(&format!("rm blind; {WAIT}; {COUNT}"), "<1>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_that_is_not_listed_is_looked_up_and_destroyed_by_its_id() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        blind_provider(fleet, "lookup: true").await?;
        shell.run("touch blind").await?;
        fleet.web(ONE).await?;
        let delete = format!("kraken delete -k group default/web; {WAIT} --for deleted; {COUNT}");
        shell.says(&delete, "<0>").await?;

        // Without a lookup, the request is sent for the id that was listed last.
        shell.run("rm blind; kraken set provider/east lookup- missingMs=3000").await?;
        fleet.web(ONE).await?;
        shell.says(&format!("touch blind; {delete}"), "<0>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_argument_of_a_script_makes_no_machine_count_as_destroyed() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        let point_to =
            |it| format!(r#"kraken set provider/east "command=[{PROVIDER}, $PWD/{it}]""#);
        shell.run(&point_to("eats")).await?;
        shell.soon("kraken get machine -o yaml", "since the secret").await?;
        shell.run("kraken delete -k group default/web").await?;
        shell.soon("kraken events", "leads to another account").await?;
        shell.run(&point_to("east")).await?;
        shell.soon(COUNT, "<0>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_secret_of_another_account_makes_no_machine_count_as_destroyed() -> Result<()> {
    with(3, 0, async |fleet, shell| {
        let script = r#"cd "${0%/*}"; "$1" "$KRAKEN_SECRET" "$2""#;
        shell.run(&format!("mkdir east foreign; cat > cloud <<'END'\n{script}\nEND")).await?;
        shell.run("for it in east foreign; do echo $it | kraken secret set $it; done").await?;
        let cfg = format!(
            "module: command, command: [bash, $PWD/cloud, {PROVIDER}], secret: east, \
             listMs: 0, settleMs: 200, lookup: true"
        );
        fleet.apply(&format!("{{kind: provider, name: east, cfg: {{{cfg}}}}}")).await?;
        fleet.web(ONE).await?;
        shell.run("kraken label group/default/web protect=true").await?;
        let delete = "kraken delete -k group default/web --force 2>&1";
        shell.says(&format!("{delete} || true"), "protect=true").await?;
        shell.run("kraken label group/default/web protect-").await?;
        shell.run("kraken set provider/east secret=foreign").await?;
        shell.soon("kraken get machine -o yaml", "since the secret").await?;
        shell.says(delete, "this destroys 1 of its machines").await?;
        shell.soon("kraken events", "leads to another account").await?;
        // The next leader has never listed it.
        let leader = fleet.cluster.leader().await?;
        fleet.cluster.kill9(&leader)?;
        shell.soon("kraken set provider/east settleMs=300", "").await?;
        // Time in which it would count as gone.
        shell.says("sleep 8; kraken get machine -o yaml", "since the secret").await?;
        shell.says(COUNT, "<1>").await?;
        shell.run("kraken set provider/east secret=east").await?;
        shell.soon(COUNT, "<0>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_that_is_not_listed_yet_is_not_bought_again_in_another_account() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        let script = r#"cd "${0%/*}"
            [[ -e late && $2 = list ]] && exec echo []
            [[ -e late && $2 = get ]] && exec echo null
            "$1" "$KRAKEN_SECRET" "$2""#;
        shell.run(&format!("mkdir east foreign; cat > cloud <<'END'\n{script}\nEND")).await?;
        shell
            .run("touch late; for it in east foreign; do echo $it | kraken secret set $it; done")
            .await?;
        let cfg = format!(
            "module: command, command: [bash, $PWD/cloud, {PROVIDER}], secret: east, \
             listMs: 0, settleMs: 600000, lookup: true"
        );
        fleet.apply(&format!("{{kind: provider, name: east, cfg: {{{cfg}}}}}")).await?;
        fleet.apply("{kind: machine, name: a, cfg: {provider: east}}").await?;
        shell.soon("kraken get machine -o yaml", "resourceIds").await?;
        shell.run("kraken set provider/east secret=foreign settleMs=200").await?;
        shell.soon("kraken get machine -o yaml", "since the secret").await?;
        shell.run("rm late; sleep 5; kraken set provider/east secret=east").await?;
        shell.run("kraken wait -k machine default/a; test -z \"$(ls foreign)\"").await?;
        shell.says(COUNT, "<1>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_stays_until_its_successor_passes_the_health_checks() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        shell
            .run(&format!(r#"sed 's/tag, zone/address: "127.0.0.1", &/' {PROVIDER} > cloud"#))
            .await?;
        let cfg = "module: command, command: [bash, $PWD/cloud, $PWD/east], listMs: 0";
        fleet.apply(&format!("{{kind: provider, name: east, cfg: {{{cfg}}}}}")).await?;
        let port = shell.run("touch 127.0.0.1; echo ${KRAKEN_SERVER%%,*} | sed 's/.*://'").await?;
        let health = format!(
            "{{tcp: '{{address}}:{port}', http: 'http://{{address}}:{port}/readyz', \
             exec: [test, -e, '$PWD/{{address}}']}}"
        );
        fleet.web(&ONE.replace("east", &format!("east, health: {health}"))).await?;
        let first = shell.run("ls east").await?;
        let missing = format!("'template/cfg/health/http=http://{{address}}:{port}/none'");
        shell.run(&format!("{SET} template/cfg/image=next {missing}")).await?;
        shell.soon("kraken get machine -o yaml", "answered 404").await?;
        shell.says("ls east", &first).await?;
        shell.run(&format!("{SET} template/cfg/health/http-; {WAIT}")).await?;
        shell.soon(&format!("test ! -e east/{first}; {COUNT}"), "<1>").await?;
        shell.run("rm 127.0.0.1").await?;
        shell.soon("kraken get machine -o yaml", "health check: ").await
    })
    .await
}

/// A script that types `first` at a terminal, runs `second` while that asks, and then answers yes
/// to that question and no to the next.
fn during_question(first: &str, second: &str) -> String {
    let answers =
        format!("until grep -q '?' asked; do sleep 0.1; done; {second} >&2; printf 'y\\nn\\n'");
    format!(": >asked; ({answers}) | script -qfc 'exec {first}' /dev/null >>asked; cat asked")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_does_not_cover_what_another_operator_has_written_meanwhile() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        fleet.apply(&format!("{{kind: group, name: other, cfg: {{{ONE}}}}}")).await?;
        shell
            .run(r#"for id in a b; do echo "{\"id\": \"$id\"}" >new; mv new east/$id.json; done"#)
            .await?;
        let adopt = |group, id| format!("kraken adopt default/{group} --resource {id}");
        let script = during_question(&adopt("web", "a"), &(adopt("web", "b") + " -y"));
        shell.says(&script, "/size").await?;
        let script = during_question(&adopt("other", "a"), &(adopt("web", "a") + " -y"));
        shell.says(&script, "has already adopted this resource").await?;
        let script = during_question(&format!("{SET} size=2"), &format!("({SET} size=4; {WAIT})"));
        shell.says(&script, "destroys 2 of its 4 machines").await?;
        shell.says(&format!("{WAIT}; {COUNT}"), "<5>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_does_not_take_a_protection_and_machines_at_once() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        let grow = format!(r"{SET} size=2 | grep -oP 'revision \K\d+'");
        let revision: u64 = shell.run(&grow).await?.parse()?;
        let rollback = format!("kraken rollback {} --all 2>&1", revision - 1);
        let label = "kraken label group/default/web";
        shell.run(&format!("{WAIT}; {label} protect=true")).await?;
        shell.says(&format!("! {rollback}"), &format!("{label} protect-")).await?;
        shell.says(COUNT, "<2>").await?;
        shell.says(&format!("{label} protect-; {rollback}; {WAIT}; {COUNT}"), "<1>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rollback_of_an_adoption_destroys_no_older_machine() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        shell.run(r#"echo '{"id": "old"}' >new; mv new east/old.json"#).await?;
        let adopt = r"kraken adopt default/web --resource old 2>&1 | grep -oP 'revision \K\d+'";
        let revision: u64 = shell.run(adopt).await?.parse()?;
        let rollback = format!("{WAIT}; kraken rollback {} --all 2>&1 || true", revision - 1);
        shell.says(&rollback, "would keep the adopted machine web-old").await?;
        shell.says(&format!("{WAIT}; {COUNT}"), "<2>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_group_adopts_nothing_while_a_window_sets_its_size() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        shell.run(r#"echo '{"id": "old"}' > new; mv new east/old.json"#).await?;
        let adopt = "kraken adopt default/web --resource old";
        let window =
            |window| format!(r#"{SET} "schedule/day/window={window}" schedule/day/size=1"#);
        shell.run(&format!("{}; {WAIT}", window("daily 00:00-24:00 UTC"))).await?;
        shell.soon(WHY, "sized by the window day").await?;
        shell.fails(adopt, "would destroy a machine to make room").await?;
        shell.run(&window("$(LC_ALL=C date -ud +3days +%a) 01:00-02:00 UTC")).await?;
        shell.soon(WHY, "no window is open").await?;
        shell.says(&format!("{adopt}; {WAIT}; {COUNT}"), "<2>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_tracks_a_metric_adopts_only_after_the_suggested_command() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(&format!("{ONE}, track: {{metric: load, perMember: 1}}")).await?;
        shell.run(r#"echo '{"id": "old"}' > new; mv new east/old.json"#).await?;
        let txn = r#"{"ops": [{"op": "put", "kind": "machine", "namespace": "default",
            "name": "old", "owner": "group/default/web", "cfg": {"adopts": "old"}}]}"#;
        let post = format!("curl -s --json '{txn}' $HTTP/v1/txn");
        shell.says(&post, "would destroy a machine to make room").await?;
        let adopt = "kraken adopt default/web --resource old";
        shell.run(&format!("{adopt} 2> refusal || eval $(cut -sd'`' -f2 refusal)")).await?;
        shell.says(&format!("{adopt}; {WAIT}; {COUNT}"), "<2>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_adoption_over_http_needs_room_in_the_group() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        shell.run(r#"echo '{"id": "old"}' > new; mv new east/old.json"#).await?;
        let refusal = "set its size to 2 in the same write";
        let direct = "{kind: machine, name: a, owner: group/default/web, cfg: {adopts: old}}";
        shell.fails(&applying(direct), refusal).await?;
        let cfg = "cfg: {provider: east, adopts: old}";
        fleet.apply(&format!("{{kind: machine, name: a, {cfg}}}")).await?;
        let labels = fleet.find("machine", "map(.labels | select(.group)) | first").await?;
        let later = format!(
            "{{kind: machine, name: a, owner: group/default/web, labels: {labels}, {cfg}}}"
        );
        shell.fails(&applying(&later), refusal).await?;
        let window = "schedule: {day: {window: daily 00:00-24:00 UTC, size: 2}}";
        let group = format!("{{kind: group, name: web, cfg: {{steadyMs: 200, {ONE}, {window}}}}}");
        fleet.apply(&format!("{group}\n---\n{later}")).await?;
        shell.says(&format!("{WAIT}; test -e east/old.json; {COUNT}"), "<2>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_of_concurrent_adoptions_gets_the_free_place() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        let txn = r#"{"ops": [{"op": "put", "kind": "machine", "namespace": "default",
            "name": "oldN", "owner": "group/default/web", "cfg": {"adopts": "oldN"}},
            {"op": "merge", "kind": "group", "namespace": "default", "name": "web",
            "cfg": {"size": 2}}]}"#;
        let prepare = format!(
            r#"for n in $(seq 8); do
                 echo '{{"id": "old'$n'"}}' > new; mv new east/old$n.json
                 echo '{txn}' | sed s/oldN/old$n/g > txn$n
                 printf '%s\n' next "url $HTTP/v1/txn" "json @txn$n"
               done | sed 1d > requests"#
        );
        shell.run(&prepare).await?;
        let answers = shell.run("curl -s --parallel --parallel-immediate -K requests").await?;
        assert_eq!(answers.matches("\"changed\"").count(), 1, "{answers}");
        shell.says(&format!("{WAIT}; {COUNT}"), "<9>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_adopts_neither_the_resource_of_another_nor_a_second_one() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        let id = fleet.find("machine", ".[0].dsc.resourceId").await?;
        let machine =
            |id: &str| format!("{{kind: machine, name: a, cfg: {{provider: east, adopts: {id}}}}}");
        shell.fails(&applying(&machine(&id)), "is already machine default/web-").await?;
        shell
            .run(r#"for id in x y; do echo '{"id": "'$id'"}' > new; mv new east/$id.json; done"#)
            .await?;
        // An id that does not exist can be corrected.
        fleet.apply(&machine("typo")).await?;
        shell.soon("kraken get machine a -o yaml", "presence: ABSENT").await?;
        let set = "kraken set machine/default/a adopts";
        shell.fails(&format!("{set}={id}"), "is already machine default/web-").await?;
        let before = fleet.find("machine", "map(.revision) | max").await?;
        shell.run(&format!("{set}=x; kraken wait machine a")).await?;
        shell.run(&format!("kraken rollback {before} --all --plan")).await?;
        shell
            .fails(
                &format!("{set}=y 2> refusal || {{ cat refusal >&2; false; }}"),
                "already has the resource x",
            )
            .await?;
        shell.says(&format!("eval $(cut -sd'`' -f2 refusal) --yes; {COUNT}"), "<3>").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_provider_of_one_account_does_not_adopt_a_machine_of_the_first() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        let id = fleet.find("machine", ".[0].dsc.resourceId").await?;
        let before = shell.run("cat east/*").await?;
        // Members cannot tell before the new provider has listed its resources.
        let cfg = format!("module: command, command: [{PROVIDER}, $PWD/east], listMs: 0");
        let machine = format!("{{kind: machine, name: a, cfg: {{provider: west, adopts: {id}}}}}");
        fleet
            .apply(&format!("{{kind: provider, name: west, cfg: {{{cfg}}}}}\n---\n{machine}"))
            .await?;
        shell.soon("kraken describe machine a", "belongs to another machine").await?;
        shell.run("kraken delete machine a --yes; kraken wait machine a --for deleted").await?;
        shell.run(WAIT).await?;
        assert_eq!(shell.run("cat east/*").await?, before);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_on_another_node_does_not_adopt_a_machine_of_the_same_account() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(ONE).await?;
        let id = fleet.find("machine", ".[0].dsc.resourceId").await?;
        let provider = |name: &str, folder: &str| {
            let cfg = format!("module: command, command: [{PROVIDER}, $PWD/{folder}], via: n1");
            format!("{{kind: provider, name: {name}, cfg: {{{cfg}, listMs: 0}}}}")
        };
        let machine =
            |at: &str| format!("{{kind: machine, name: a, cfg: {{provider: {at}, adopts: {id}}}}}");
        let both = format!("{}\n---\n{}", provider("west", "east"), machine("west"));
        shell.fails(&applying(&both), "at another provider; check the id").await?;
        fleet.apply(&provider("west", "east")).await?;
        shell.run("kraken wait provider/west").await?;
        shell.fails(&applying(&machine("west")), "is already machine default/web-").await?;
        // Another account may use the same id.
        shell.run(&format!(r#"mkdir south; echo '{{"id": "{id}"}}' > south/{id}.json"#)).await?;
        fleet.apply(&provider("south", "south")).await?;
        shell.run("kraken wait provider/south").await?;
        shell.fails(&applying(&machine("south")), "apply with --now").await?;
        shell.run(&applying(&machine("south")).replacen("apply", "apply --now", 1)).await?;
        shell.run("kraken wait machine a").await?;
        // No listing can tell while neither has tagged the resource.
        let twice = "{kind: machine, name: x, cfg: {provider: east, adopts: old}}\n---\n\
                     {kind: machine, name: y, cfg: {provider: west, adopts: old}}";
        shell.fails(&applying(twice), "old is already machine default/").await?;
        // The id of this one is unknown, and a new provider has not listed anything.
        shell.run("kraken freeze --all").await?;
        fleet.apply("{kind: machine, name: z, cfg: {provider: east}}").await?;
        let new = "{kind: machine, name: b, cfg: {provider: north, adopts: other}}";
        let both = format!("{}\n---\n{new}", provider("north", "east"));
        shell.fails(&applying(&both), "apply the provider first").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn adopts_does_not_change_while_the_resource_of_a_machine_is_unknown() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        shell.run("kraken set provider/east 'command=[\"false\"]' --yes").await?;
        fleet.apply("{kind: machine, name: a, cfg: {provider: east, adopts: x}}").await?;
        shell.fails("kraken set machine/default/a adopts=y", "may already have a resource").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_manifest_of_an_adoption_can_be_applied_again() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        fleet.provider("east").await?;
        fleet.web(&format!("{ONE}, sizeMax: 1")).await?;
        shell.run(r#"echo '{"id": "old"}' > new; mv new east/old.json"#).await?;
        let machine = "{kind: machine, name: a, owner: group/default/web, labels: {disk: big}, \
                       cfg: {adopts: old}}";
        shell.fails(&applying(machine), "`kraken set group/default/web sizeMax=2`").await?;
        let group = ONE.replace("size: 1", "size: 2");
        let site = format!("{{kind: group, name: web, cfg: {{{group}}}}}\n---\n{machine}");
        fleet.apply(&site).await?;
        shell.run(WAIT).await?;
        let before = fleet.find("machine", "map([.revision, .labels])").await?;
        fleet.apply(&site).await?;
        assert_eq!(fleet.find("machine", "map([.revision, .labels])").await?, before);
        fleet.apply(&site.replace("disk: big", "rack: r1")).await?;
        let labels = fleet.find("machine @rack=r1", ".[0].labels | [.group, .disk, .rack]").await?;
        assert_eq!(labels, r#"["web",null,"r1"]"#);
        shell.says(&format!("{WAIT}; {COUNT}"), "<2>").await
    })
    .await
}
