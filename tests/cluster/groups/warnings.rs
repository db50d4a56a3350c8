//! Settings without effect are reported by the write and by `why`.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_without_effect_is_reported() -> Result<()> {
    with(1, 0, async |fleet, shell| {
        let machines = "template: {kind: machine, cfg: {provider: x}}";
        let solos = TASK.replace("task", "solo");
        let window = "sizeMax: 0, schedule: {a: {size: 1, window: daily 00:00-24:00}}";
        for (kind, base, cfg, expected) in [
            ("provider", "module: qemu, via: m1", "zones: [a]", "zones has no effect"),
            ("group", machines, "spread: [rack]", "does not choose nodes"),
            ("group", TASK, "spread: [rack]", "no node has that label"),
            ("group", TASK, "orphans: DELETE", "applies to machines only"),
            ("group", TASK, "metrics: {gren: 1}", "there is no metric gren"),
            ("group", TASK, window, "schedule/a/size is not reached"),
            ("group", &solos, "replace: NEW_FIRST", "replace has no effect"),
            ("group", "template: {kind: group}", "graceMs: 1", "each group heals itself"),
            ("group", "size: 0", "surge: 2", "the group has no template"),
            ("task", "command: a", "health: {exec: [a], tcp: 'a:1'}", "only the first of exec"),
            ("flavour", "command: a", "user: b", "lists it in flavours"),
            ("quota", "user: a", "providers: {est: 1}", "there is no provider est"),
            ("quota", "user: a", "kinds: {node: 1}", "have no namespace"),
            ("quota", "user: a", "nodes: tenant=a", "selects nothing"),
        ] {
            let manifest = format!("{{kind: {kind}, name: x, cfg: {{{base}, {cfg}}}}}");
            shell.says(&applying(&manifest), expected).await?;
            let name = if matches!(kind, "provider" | "quota") { "x" } else { "default/x" };
            shell.says(&format!("kraken why -k {kind} {name}"), expected).await?;
        }
        fleet.apply("{kind: task, name: t, cfg: {host: m1, command: a, state: STOP}}").await?;
        shell.says("kraken set task/default/t onMembers=true", "once it has a host").await
    })
    .await
}
