//! The order in which nodes are upgraded.

use std::{collections::BTreeMap, fmt};

use kraken_engine::model::nodeset;
use kraken_types::view::upgrade::UpgradeView;

use crate::exit::Failure;

/// Each batch of agents is this many times as large as the one before.
const GROWTH: usize = 4;

/// A node with its binary, or with the reason why it cannot be upgraded now.
pub(super) struct Machine {
    pub(super) name: String,
    pub(super) state: Result<UpgradeView, String>,
}

/// Nodes that restart together.
#[derive(Debug)]
pub(super) struct Stage {
    pub(super) role: &'static str,
    pub(super) nodes: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) stages: Vec<Stage>,
    /// The nodes that are left out, by the reason.
    pub(super) skipped: BTreeMap<String, Vec<String>>,
    /// The nodes that already run the binary.
    done: Vec<String>,
}

fn fold(names: &[String]) -> String {
    nodeset::fold(names.iter().map(String::as_str))
}

impl Plan {
    /// Members and relays go one at a time, and the leader last of the members. Agents begin with
    /// one, and then go in batches of at most `batch`.
    pub(super) fn of(
        machines: Vec<Machine>,
        (sha256, arch): (&str, &str),
        leader: Option<&str>,
        batch: usize,
    ) -> Result<Self, Failure> {
        let mut plan = Self::default();
        let [mut members, mut relays, mut leaves, mut foreign, mut busy]: [Vec<String>; 5] =
            <_>::default();
        for Machine { name, state } in machines {
            let list = match state {
                Err(why) => plan.skipped.entry(why).or_default(),
                Ok(it) if it.on_trial || it.restarting => &mut busy,
                Ok(it) if it.arch != arch => &mut foreign,
                Ok(it) if it.sha256 == sha256 => &mut plan.done,
                Ok(it) if it.role == "member" => &mut members,
                Ok(it) if it.role == "relay" => &mut relays,
                Ok(_) => &mut leaves,
            };
            list.push(name);
        }
        if !foreign.is_empty() {
            let foreign = fold(&foreign);
            return Err(Failure::failed(format!(
                "the binary is for {arch}, which is not the architecture of {foreign}"
            ))
            .hint("name the nodes of each architecture with their own binary, members first"));
        }
        if !busy.is_empty() {
            return Err(Failure::failed(format!(
                "another upgrade is in progress on {}",
                fold(&busy)
            ))
            .hint("wait until it has ended; an abandoned trial ends after its --timeout"));
        }
        members.sort_by_key(|it| Some(it.as_str()) == leader);
        for (role, names) in [("member", members), ("relay", relays)] {
            plan.stages.extend(names.into_iter().map(|it| Stage { role, nodes: vec![it] }));
        }
        let mut size = 1;
        while !leaves.is_empty() {
            let nodes = leaves.drain(..size.min(leaves.len())).collect();
            plan.stages.push(Stage { role: "agent", nodes });
            size = batch.min(size * GROWTH);
        }
        Ok(plan)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, Stage { role, nodes }) in (1..).zip(&self.stages) {
            let plural = if nodes.len() == 1 { "" } else { "s" };
            writeln!(f, "stage {number}: {role}{plural} {}", fold(nodes))?;
        }
        if !self.done.is_empty() {
            writeln!(f, "already running this binary: {}", fold(&self.done))?;
        }
        self.skipped.iter().try_for_each(|(why, it)| writeln!(f, "skipped: {} ({why})", fold(it)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(name: &str, role: &str) -> Machine {
        let (role, arch) = (role.to_owned(), "x86_64".to_owned());
        let sha256 = if name == "n2" { "new" } else { "old" }.to_owned();
        let state = UpgradeView { role, arch, sha256, ..UpgradeView::default() };
        let state = if name == "n3" { Err("not connected".to_owned()) } else { Ok(state) };
        Machine { name: name.to_owned(), state }
    }

    fn fleet() -> Vec<Machine> {
        let named = |letter: char, count: u32, role: &'static str| {
            (1..=count).map(move |it| machine(&format!("{letter}{it}"), role))
        };
        named('m', 3, "member")
            .chain(named('n', 30, "leaf"))
            .chain(named('r', 2, "relay"))
            .collect()
    }

    #[test]
    fn members_go_alone_with_the_leader_last_then_relays_then_growing_batches() {
        let plan = Plan::of(fleet(), ("new", "x86_64"), Some("m1"), 10).unwrap();
        insta::assert_snapshot!(plan.to_string(), @r"
        stage 1: member m2
        stage 2: member m3
        stage 3: member m1
        stage 4: relay r1
        stage 5: relay r2
        stage 6: agent n1
        stage 7: agents n[4-7]
        stage 8: agents n[8-17]
        stage 9: agents n[18-27]
        stage 10: agents n[28-30]
        already running this binary: n2
        skipped: n3 (not connected)
        ");
    }

    #[test]
    fn another_architecture_or_another_upgrade_refuses_the_whole_plan() {
        let refusal =
            |fleet, arch| Plan::of(fleet, ("new", arch), None, 9).unwrap_err().words().unwrap();
        assert!(refusal(fleet(), "aarch64").contains("is for aarch64"));
        let mut busy = fleet();
        busy[9].state.as_mut().unwrap().on_trial = true;
        assert!(refusal(busy, "x86_64").contains("in progress on n7"));
    }
}
