//! Stale listings and failures with a common cause destroy nothing.

use super::*;

/// Wraps the example provider. Listings omit the ids in `hidden` and report those in `unhealthy`;
/// a client token creates one machine at most. Requests are logged in `calls`.
const CLOUD: &str = r#"cd "$(dirname "$0")"; request=$(cat); echo "$2" >> calls
if [ "$2" = create ]; then mkdir "token-$(jq -r .uid <<<"$request")" || exit 0; fi
"$1" east "$2" <<<"$request" | jq --rawfile hidden hidden --rawfile unhealthy unhealthy '
  if type == "array" then map(select(.id | inside($hidden) | not)
    | if .id | inside($unhealthy) then .unwell = "no database" else . end) else . end'"#;
const CALLS: &str = r#"echo "$(grep -c create calls) created, $(grep -c destroy calls) destroyed""#;
const PRESENCES: &str = "kraken get machine -o json | jq -c '[.items[].dsc.presence] | unique'";
const THREE: &str = "size: 3, graceMs: 6000, template: {kind: machine, cfg: {provider: east}}";

async fn cloud(fleet: &Fleet, more: &str) -> Result<String> {
    fleet.shell.run(&format!("touch hidden unhealthy; cat > cloud <<'END'\n{CLOUD}\nEND")).await?;
    let cfg = format!("module: command, command: [bash, $PWD/cloud, {PROVIDER}], listMs: 500");
    fleet
        .apply(&format!("{{kind: provider, name: east, cfg: {{{cfg}, settleMs: 500, {more}}}}}"))
        .await
}

/// Waits until all machines count as gone.
async fn all_absent(shell: &Shell) -> Result<()> {
    shell.soon(PRESENCES, r#"["ABSENT"]"#).await
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_listings_create_nothing_under_a_new_leader_either() -> Result<()> {
    with(3, 0, async |fleet, shell| {
        cloud(fleet, "").await?;
        fleet.web(THREE).await?;
        shell.run("ls east > hidden").await?;
        shell.soon("kraken events", "healing is paused: 3 of 3").await?;
        let leader = fleet.cluster.leader().await?;
        fleet.cluster.kill9(&leader)?;
        shell.soon(&format!("{SET} surge=2"), "").await?;
        shell.soon("kraken set provider/east missingMs=600000", "").await?;
        shell.soon(PRESENCES, r#"["UNSURE"]"#).await?;
        shell.run("kraken set provider/east missingMs-").await?;
        all_absent(&shell).await?;
        shell.soon(WHY, "healing is paused: 3 of 3").await?;
        shell.says(&format!(": > hidden; {WAIT}; {CALLS}"), "3 created, 0 destroyed").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn machines_without_a_group_survive_empty_listings_after_a_restart() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        cloud(fleet, "via: n1").await?;
        for name in ["a", "b"] {
            fleet
                .apply(&format!("{{kind: machine, name: {name}, cfg: {{provider: east}}}}"))
                .await?;
        }
        shell.run("kraken wait -k machine default/a default/b").await?;
        let id = fleet.find("machine", ".[0].dsc.resourceId").await?;
        fleet.cluster.kill9("m1")?;
        fleet.cluster.kill9("n1")?;
        shell.run("ls east > hidden").await?;
        fleet.cluster.start_node("m1")?;
        fleet.cluster.start_node("n1")?;
        shell.soon("kraken events", "2 of 2 machines of provider east are missing").await?;
        let resume = format!("kraken set machine/default/a recreate={id}");
        shell.soon("kraken why -k machine default/a", &resume).await?;
        shell.says(CALLS, "2 created").await?;
        shell.run(&format!("{resume}; kraken wait -k machine default/a")).await?;
        shell.soon(CALLS, "4 created, 0 destroyed").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vanished_machine_is_created_again_and_the_original_wins_if_it_returns() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        cloud(fleet, "").await?;
        fleet.web(THREE).await?;
        let originals = shell.run("ls east").await?;
        shell.run("ls east | sed -n 1p > hidden").await?;
        shell.soon("ls east | wc -l", "4").await?;
        shell.run(&format!("{WAIT}; : > hidden")).await?;
        shell.soon(WHY, "may hold data too").await?;
        shell.says(CALLS, "4 created, 0 destroyed").await?;
        shell.run(&format!("kraken set provider/east duplicates=DELETE; {WAIT}")).await?;
        assert_eq!(shell.run("ls east").await?, originals);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retained_machine_returns_to_its_group_only_if_it_is_protected() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        cloud(fleet, "").await?;
        fleet.web(&THREE.replace("size: 3", "size: 1")).await?;
        let first = shell.run("ls east | tee unhealthy").await?;
        let label =
            format!("kraken label machine/default/{}", fleet.find("machine", ".[0].name").await?);
        shell.soon(WHY, "1 replaced and retained").await?;
        shell.says(&format!("{SET} retained- 2>&1 || true"), "as surplus").await?;
        shell.run(&format!(": > unhealthy; {label} protect=true; {SET} retained-")).await?;
        shell.soon("kraken events", "is protected and healthy").await?;
        shell.says(&format!("{WAIT}; {label} protect-; {CALLS}"), "2 created, 0 destroyed").await?;
        shell.run(&format!("{SET} replaced=DELETE")).await?;
        shell.soon(CALLS, "2 created, 1 destroyed").await?;
        shell.run(WAIT).await?;
        assert_eq!(shell.run("ls east").await?, first);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn unhealthy_machines_are_replaced_only_while_most_are_healthy_and_are_kept() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        cloud(fleet, "").await?;
        fleet.web(THREE).await?;
        shell.run("ls east > unhealthy").await?;
        shell.soon("kraken events", "healing is paused: 3 of 3").await?;
        shell.says(CALLS, "3 created, 0 destroyed").await?;
        shell.run("sed -i 1,2d unhealthy").await?;
        shell.soon(WHY, "3 of 3 healthy; 1 replaced and retained").await?;
        shell.says(CALLS, "4 created, 0 destroyed").await?;
        shell.run(&format!("{SET} replaced=DELETE")).await?;
        shell.soon("test ! -e east/$(cat unhealthy)", "").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn healing_pauses_after_a_failed_replacement_until_an_operator_resumes_it() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        fleet.web(&format!("size: 1, graceMs: 500, triesMax: 1, {TASK}")).await?;
        fleet.break_one().await?;
        shell.soon("kraken events", "has taken over").await?;
        shell.run(WAIT).await?;
        let (second, resume) = (fleet.break_one().await?, format!("{SET} healing-"));
        shell.soon(WHY, &resume).await?;
        assert_eq!(fleet.find("task", ".[].name").await?, second);
        shell.run(&resume).await?;
        shell.soon("kraken events", &format!("removes replica {second}")).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_runs_on_after_a_failed_update_is_not_replaced() -> Result<()> {
    with(1, 1, async |fleet, shell| {
        fleet.web(&format!("size: 1, graceMs: 0, replace: OLD_FIRST, {TASK}")).await?;
        let pid = fleet.find("task", ".[0].dsc.pid").await?;
        shell.run(&format!("{SET} template/cfg/command=slep")).await?;
        shell.soon("kraken events", "Update failed (try 3)").await?;
        shell.says(&format!("kill -0 {pid}; {WHY}"), "slep").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_is_destroyed_only_if_a_late_request_explains_it() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        cloud(fleet, "").await?;
        // The first request to create is only put aside, and its answer is lost.
        let delay = r#"[ "$2" != create -o -e late ] || { echo "$request" > late; exit 75; }"#;
        shell.run(&format!("sed -i '1a {delay}' cloud")).await?;
        fleet.apply("{kind: machine, name: a, cfg: {provider: east}}").await?;
        let wait = "kraken wait -k machine default/a";
        let duplicate = format!("{PROVIDER} east create < late > /dev/null");
        shell.run(wait).await?;
        let original = shell.run(&format!("ls east; {duplicate}")).await?;
        shell.soon("kraken events", "Trim done").await?;
        assert_eq!(shell.run(&format!("ls east; {duplicate}")).await?, original);
        shell.soon("kraken why -k machine default/a", "may hold data too").await?;
        shell.says(CALLS, "2 created, 1 destroyed").await
    })
    .await
}

/// Restores a backup on an empty member, while listings omit the machines that `hide` prints.
async fn restore(fleet: &mut Fleet, hide: &str) -> Result<()> {
    fleet.shell.run("rm -f backup; kraken cluster snapshot save backup").await?;
    restore_saved(fleet, hide).await
}

/// The same with a backup that is already saved.
async fn restore_saved(fleet: &mut Fleet, hide: &str) -> Result<()> {
    fleet.cluster.kill9("m1")?;
    fleet.cluster.wipe("m1")?;
    fleet.shell.run(&format!("{hide} > hidden; rm -df token-*")).await?;
    fleet.cluster.comes_by("m1", None)?;
    fleet.cluster.start_node("m1")?;
    fleet.shell.soon("kraken cluster snapshot restore backup", "restored").await?;
    fleet.shell.soon("kraken cluster confirm --yes", "is confirmed").await
}

/// Restores while listings are empty, and the leaf, if there is one, has lost its records.
async fn restore_without_histories(fleet: &mut Fleet, leaves: usize) -> Result<()> {
    if leaves == 0 {
        return restore(fleet, "ls east").await;
    }
    fleet.cluster.kill9("n1")?;
    fleet.shell.run("find . -name '*.history' -delete").await?;
    restore(fleet, "ls east").await?;
    fleet.cluster.start_node("n1").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_listings_create_nothing_after_a_restore() -> Result<()> {
    for (leaves, via) in [(0, ""), (1, "via: n1")] {
        with(1, leaves, async |fleet, shell| {
            cloud(fleet, via).await?;
            fleet.web(THREE).await?;
            restore_without_histories(fleet, leaves).await?;
            shell.soon("kraken events", "healing is paused: 3 of 3").await?;
            shell.says(&format!(": > hidden; {WAIT}; {CALLS}"), "3 created, 0 destroyed").await?;
            assert_eq!(fleet.find("machine", "map(.dsc.resourceIds | length)").await?, "[1,1,1]");
            // A new machine is not taken for a missing one.
            shell.run(&format!("kraken set provider/east missingMs=600000; {SET} size=4")).await?;
            shell.says(&format!("{WAIT}; {CALLS}"), "4 created, 0 destroyed").await
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_listings_create_nothing_after_a_restore_with_a_slow_clock() -> Result<()> {
    if !needs("libfaketime", kraken_testkit::clock::library().is_some())? {
        return Ok(());
    }
    // A member refuses the reports of a node that is 10 s ahead of it.
    for (leaves, via, seconds) in [(1, "via: n1", -8), (0, "", -20 * 365 * 86_400)] {
        with(1, leaves, async |fleet, shell| {
            cloud(fleet, via).await?;
            fleet.web(THREE).await?;
            fleet.cluster.set_clock("m1", seconds)?;
            restore_without_histories(fleet, leaves).await?;
            shell.soon("kraken events", "healing is paused: 3 of 3").await?;
            shell.says(&format!(": > hidden; {WAIT}; {CALLS}"), "3 created, 0 destroyed").await
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_creation_after_a_restore_does_not_destroy_the_original() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        cloud(fleet, "").await?;
        fleet.apply("{kind: machine, name: a, cfg: {provider: east}}").await?;
        let wait = "kraken wait -k machine default/a";
        shell.run(wait).await?;
        let original = shell.run("ls east").await?;
        let refuse = r#"[ "$2" != create ] || { : > hidden; echo it exists >&2; exit 1; }"#;
        shell.run(&format!("sed -i '1a {refuse}' cloud")).await?;
        restore(fleet, "ls east").await?;
        shell.soon(CALLS, "2 created").await?;
        shell.says(&format!("{wait}; {CALLS}"), "2 created, 0 destroyed").await?;
        assert_eq!(shell.run("ls east").await?, original);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_original_that_returns_after_a_restore_is_not_destroyed_as_a_duplicate() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        cloud(fleet, "duplicates: DELETE").await?;
        fleet.web(THREE).await?;
        let originals = shell.run("ls east | tee originals").await?;
        restore(fleet, "ls east | sed -n 1p").await?;
        shell.soon("ls east | wc -l", "4").await?;
        shell.run(&format!("{WAIT}; : > hidden")).await?;
        shell.soon(WHY, "may be the original from before the restore").await?;
        restore(fleet, "true").await?;
        shell.soon(WHY, "may be the original from before the restore").await?;
        shell.run("rm east/$(ls east | grep -vFf originals)").await?;
        shell.says(&format!("{WAIT}; {CALLS}"), "4 created, 0 destroyed").await?;
        assert_eq!(shell.run("ls east").await?, originals);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_does_not_allow_a_creation_after_the_next_restore() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        cloud(fleet, "").await?;
        fleet.apply("{kind: machine, name: a, cfg: {provider: east}}").await?;
        shell.run("kraken wait -k machine default/a").await?;
        shell.run(r#"sed -i '1a [ "$2" != create ] || exit 1' cloud"#).await?;
        restore(fleet, "ls east").await?;
        shell.soon("kraken get machine -o yaml", "recreate: before-restore-").await?;
        shell.run("kraken set provider/east missingMs=600000").await?;
        restore(fleet, "ls east").await?;
        shell.soon("kraken events", "Look done").await?;
        shell.soon(PRESENCES, r#"["UNSURE"]"#).await?;
        let marks = ".[0] | [.dsc.check, .cfg.recreate == .dsc.resourceId]";
        assert_eq!(fleet.find("machine", marks).await?, r#"["it is no longer listed",false]"#);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_created_in_another_account_after_a_restore() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        cloud(fleet, "").await?;
        fleet.web(&THREE.replace("size: 3", "size: 1")).await?;
        shell.run("sed -i '1a echo the account is locked >&2; exit 1' cloud").await?;
        restore(fleet, "true").await?;
        shell.soon("kraken events | grep Look", "the account is locked").await?;
        shell
            .run(&format!(r#"kraken set provider/east "command=[\"{PROVIDER}\", \"$PWD/typo\"]""#))
            .await?;
        shell.soon("kraken events", "endpoint or command of its provider has changed").await?;
        shell.says("echo typo/*", "typo/*").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn machines_that_a_restore_has_orphaned_stay_until_an_operator_decides() -> Result<()> {
    for orphans in ["ADOPT", "DELETE"] {
        with(1, 0, async |fleet, shell| {
            cloud(fleet, "").await?;
            fleet.web(&format!("{THREE}, orphans: {orphans}")).await?;
            shell.run("kraken cluster snapshot save backup; ls east > originals").await?;
            shell.run(&format!("{SET} size=4; {WAIT}")).await?;
            restore_saved(fleet, "true").await?;
            let later = shell.run("basename $(ls east | grep -vFf originals) .json").await?;
            let adopt = format!("kraken adopt default/web --resource {later}");
            shell.soon(WHY, &adopt).await?;
            // It would have been adopted or destroyed after a second or two.
            shell.run("sleep 5").await?;
            // This is the tag of a machine from a cluster whose clock was years ahead.
            let ahead = r#"sub("-8...-(?<rest>.{17})$"; "-8fff-\(.rest)")"#;
            shell
                .run(&format!(
                    r#"jq '.id = "ahead" | .tag |= {ahead}' east/{later}.json > new
                mv new east/ahead.json"#
                ))
                .await?;
            shell.soon(WHY, "2 orphans").await?;
            // Other orphans are still handled.
            shell.run(&format!(
                r#"{SET} orphans=DELETE; jq '.id = "stray" | .tag += "0"' east/{later}.json > new
                mv new east/stray.json"#
            )).await?;
            shell.soon("test ! -e east/stray.json", "").await?;
            shell.says(&format!("{adopt}; {WAIT}; {WHY}"), "4 of 4 healthy").await?;
            shell.says(CALLS, "4 created, 1 destroyed").await
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_that_opens_late_after_a_restore_still_identifies_the_account() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        shell.run("printf first | kraken secret set account").await?;
        shell.run("kraken ca recovery-key > key").await?;
        cloud(fleet, "secret: account").await?;
        fleet.web(&THREE.replace("size: 3", "size: 1")).await?;
        let listed_with = fleet.find("machine", ".[0].dsc.listedWith").await?;
        shell.run("sed -i '1a [ $KRAKEN_SECRET != first ] || exit 1' cloud").await?;
        restore(fleet, "ls east").await?;
        shell.soon("kraken events", "Look failed").await?;
        shell.run("kraken ca recover < key").await?;
        let recorded = "find . -name '*.history' -exec cat {} +";
        shell.soon(recorded, &format!(r#""listedWith":{listed_with}"#)).await?;
        shell.run("printf second | kraken secret set account").await?;
        // A running member would use the previous secret for another minute.
        fleet.cluster.kill9("m1")?;
        fleet.cluster.start_node("m1")?;
        shell
            .soon("kraken events", "secret, endpoint or command of its provider has changed")
            .await?;
        shell.says(CALLS, "1 created").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn orphans_stay_if_a_slow_clock_repeats_the_revisions_of_a_restore() -> Result<()> {
    if !needs("libfaketime", kraken_testkit::clock::library().is_some())? {
        return Ok(());
    }
    with(1, 0, async |fleet, shell| {
        cloud(fleet, "").await?;
        fleet.web(&format!("{THREE}, orphans: DELETE")).await?;
        restore(fleet, "true").await?;
        shell.soon(WHY, "3 of 3 healthy").await?;
        fleet.cluster.set_clock("m1", -1_200)?;
        restore(fleet, "true").await?;
        shell.soon(&format!("{SET} size=4; {WHY}"), "4 of 4 healthy").await?;
        restore_saved(fleet, "true").await?;
        shell.soon(WHY, "orphans from before the restore are kept").await?;
        // These writes pass the revision of the orphan, and the next leader must know that too.
        shell.run("for i in $(seq 30); do kraken label m1 count=$i; done").await?;
        fleet.cluster.kill9("m1")?;
        fleet.cluster.start_node("m1")?;
        shell.soon(WHY, "orphans from before the restore are kept").await?;
        shell.says(CALLS, "4 created, 0 destroyed").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_a_restore_removes_keeps_its_folder() -> Result<()> {
    if !needs("jq", tool::has("jq"))? {
        return Ok(());
    }
    for relays in [0, 1] {
        let mut fleet = Fleet::start(&Shape { relays, ..Shape::of(1, 1) }).await?;
        let shell = fleet.cluster.shell()?;
        let start = async |fleet: &Fleet, name: &str| {
            let args = format!("[-c, 'touch {name}.data; exec sleep 600']");
            let cfg = format!("{{host: n1, command: sh, args: {args}}}");
            fleet.apply(&format!("{{kind: task, name: {name}, cfg: {cfg}}}")).await?;
            shell.run(&format!("kraken wait -k task default/{name}")).await
        };
        start(&fleet, "saved").await?;
        shell.run("kraken cluster snapshot save backup").await?;
        start(&fleet, "lost").await?;
        restore_saved(&mut fleet, "true").await?;
        shell.soon("kraken get nodes n1 -o json | jq -r '.. | .link? // empty'", "UP").await?;
        // A task that is deleted after the restore still loses its folder.
        shell.run("kraken delete -k task default/saved --yes").await?;
        shell.soon("kraken module logs tasks n1", "a restore may have removed").await?;
        shell.soon(r#"echo "<$(find n1 -name '*.data' -printf %f)>""#, "<lost.data>").await?;
        shell.says(RUNNING, "<0>").await?;
        fleet.cluster.pass()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_restores_with_a_slow_clock_keep_the_folder_of_a_task_between_them() -> Result<()> {
    if !needs("libfaketime", kraken_testkit::clock::library().is_some())? {
        return Ok(());
    }
    for (was_restored, hours) in [(true, 2), (false, 20 * 365 * 24)] {
        with(1, 1, async |fleet, shell| {
            let start = async |fleet: &Fleet, name: &str| {
                let args = format!("[-c, 'touch {name}.data; exec sleep 600']");
                let cfg = format!("{{host: n1, command: sh, args: {args}}}");
                fleet.apply(&format!("{{kind: task, name: {name}, cfg: {cfg}}}")).await?;
                shell.soon("find n1 -name '*.data'", &format!("{name}.data")).await?;
                fleet.find("task", ".[0].uid").await
            };
            if was_restored {
                restore(fleet, "true").await?;
            }
            shell.run("rm -f backup; kraken cluster snapshot save backup").await?;
            // Both restores fall into the first minutes of an hour of the slow clock.
            let now = i64::try_from(std::time::UNIX_EPOCH.elapsed()?.as_secs())?;
            fleet.cluster.set_clock("m1", 60 - hours * 3_600 - now % 3_600)?;
            restore_saved(fleet, "true").await?;
            let lost = start(fleet, "lost").await?;
            shell.run("sleep 1").await?;
            restore_saved(fleet, "true").await?;
            assert_ne!(start(fleet, "new").await?, lost);
            fleet.cluster.kill9("m1")?;
            fleet.cluster.set_clock("m1", 0)?;
            fleet.cluster.start_node("m1")?;
            shell.soon("kraken module logs tasks n1", "may have removed task default/lost").await?;
            shell.says("find n1 -name '*.data'", "lost.data").await
        })
        .await?;
    }
    Ok(())
}
