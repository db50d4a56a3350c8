//! A file with the addresses that nodes report. The invariant: while an address is unknown, the
//! file stays as it is.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::{
    model::{
        dsc::{Dsc, Observed, Stamp},
        id::{Name, Uid},
        manifest::NODE_KIND,
        path::Path,
        template::{NodeEntry, missing_reports},
        value::Value,
    },
    store::Store,
};

use super::machine::Machine;
use crate::log::millis;

const TEMPLATE: &str = "{% for it in nodes('role') %}{{ it.addresses }}{% endfor %}";

#[derive(Default)]
pub(super) struct Hosts {
    /// What the nodes have reported to the present member.
    reported: BTreeMap<Uid, Dsc>,
    /// The nodes that have reported to any member.
    known: BTreeSet<Uid>,
    /// The nodes whose address the file has.
    file: BTreeSet<Name>,
}

impl Hosts {
    /// A new member knows nothing that was reported.
    pub(super) fn replace_member(&mut self) {
        self.reported.clear();
    }

    /// Lets the connected machines report, renders the file, and judges it.
    pub(super) fn render(
        &mut self,
        store: &Store,
        machines: &BTreeMap<Uid, Machine>,
    ) -> Result<(), String> {
        for (uid, _) in machines.iter().filter(|it| it.1.cut_since.is_none()) {
            self.reported.entry(*uid).or_insert_with(report);
            self.known.insert(*uid);
        }
        let (mut entries, mut unknown) = (Vec::new(), Vec::new());
        for node in store.of_kind(NODE_KIND).filter(|it| !it.deleting) {
            let dsc = self.reported.get(&node.uid);
            let entry = NodeEntry::of(node, dsc);
            let is_unknown = self.known.contains(&node.uid) && NodeEntry::may_lack_reports(dsc);
            unknown.extend(is_unknown.then(|| entry.clone()));
            entries.push(entry);
        }
        if missing_reports(TEMPLATE, &unknown).is_some() {
            return Ok(());
        }
        let (with, without): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|it| !it.addresses.is_empty());
        if let Some(lost) = without.iter().find(|it| self.file.contains(&it.name)) {
            return Err(format!("unknown is not empty: a file loses the address of {}", lost.name));
        }
        self.file = with.into_iter().map(|it| it.name).collect();
        Ok(())
    }
}

fn report() -> Dsc {
    let (mut dsc, value) = (Dsc::new(), Some(Value::from_iter(["10.0.0.1".into()])));
    let stamp = Stamp { ms: 1, counter: 0, writer: Name::constant("m1") };
    dsc.merge(Path::constant("/host/addresses"), Observed { value, stamp, seen_at: millis(0) });
    dsc
}
