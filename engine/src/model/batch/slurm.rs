//! Recognises Slurm's daemons and files among the resources of a node, by their usual names.

use crate::model::{object::Labels, resource, state::State, template::NodeQueries};

/// The files without which no daemon of Slurm works.
const FILES: [&str; 2] = ["slurm.conf", "munge.key"];
/// The lines of `slurm.conf` that only group nodes. A node that leaves one keeps its jobs.
const GROUPINGS: [&str; 2] = ["partitionname", "nodeset"];

/// The name of a unit, without `.service`.
fn unit_name<'a>(cfg: &'a State, prefix: &'a str) -> Option<&'a str> {
    let key = prefix.strip_prefix("/units/")?.trim_end_matches('/');
    let name = cfg.text(&format!("{prefix}name")).unwrap_or(key);
    Some(name.strip_suffix(".service").unwrap_or(name))
}

/// Whether a resource that Slurm's daemons need is being removed. An undo restores it instead.
fn is_needed_and_leaving(cfg: &State, prefix: &str) -> bool {
    let path = cfg.text(&format!("{prefix}path")).filter(|_| prefix.starts_with("/files/"));
    let is_needed = unit_name(cfg, prefix) == Some("munge")
        || path.and_then(|it| it.rsplit('/').next()).is_some_and(|it| FILES.contains(&it));
    is_needed && is_removed(cfg, prefix)
}

fn is_removed(cfg: &State, prefix: &str) -> bool {
    resource::is_leaving(cfg, prefix) && !resource::is_restored(cfg, prefix)
}

/// Whether the departures of a node take `slurmd` from it, or something that it needs.
pub(crate) fn breaks_node(departures: &State) -> bool {
    resource::prefixes(departures).into_iter().any(|prefix| {
        unit_name(departures, prefix) == Some("slurmd") && is_removed(departures, prefix)
            || is_needed_and_leaving(departures, prefix)
    })
}

/// Whether removing a resource would break the controller, which its node is still to run.
pub(crate) fn breaks_controller(cfg: &State, prefix: &str) -> bool {
    let runs = |unit: &str| {
        unit_name(cfg, unit) == Some("slurmctld")
            && resource::is_enforced(cfg, unit)
            && cfg.text(&format!("{unit}state")) != Some("STOP")
    };
    resource::is_leaving(cfg, prefix)
        && is_needed_and_leaving(cfg, prefix)
        && resource::prefixes(cfg).into_iter().any(runs)
}

/// Whether a file is part of Slurm's configuration.
pub(crate) fn is_configuration(path: &str) -> bool {
    path.contains("/slurm")
}

/// The calls of `nodes()` by which the templates of a Cfg may define Slurm's nodes.
pub(crate) fn node_queries(cfg: &State) -> impl Iterator<Item = NodeQueries> {
    cfg.starting_with("/files/").filter_map(|(path, source)| {
        let prefix = path.as_str().strip_suffix("/template")?;
        cfg.text(&format!("{prefix}/path")).filter(|it| is_configuration(it))?;
        let is_grouping = |line: &str| {
            let key = line.split('=').next().unwrap_or_default().trim();
            GROUPINGS.iter().any(|it| key.eq_ignore_ascii_case(it))
        };
        let lines: Vec<&str> = source.as_str()?.lines().filter(|it| !is_grouping(it)).collect();
        NodeQueries::of(&lines.join("\n"))
    })
}

/// Whether fewer selectors of a template match a node once it has other labels.
pub(crate) fn drops(queries: &NodeQueries, [before, after]: [&Labels; 2]) -> bool {
    let count = |labels| queries.selectors().filter(|it| it.matches(labels)).count();
    count(after) < count(before)
}
