//! Lists from a key on.

use super::*;
use crate::model::manifest::KindSpec;

fn put(kind: &str, namespace: Option<&str>, object: &str) -> Op {
    let object = ObjectRef { kind: name(kind), namespace: namespace.map(name), name: name(object) };
    Op::Put { object, labels: None, owner: None, cfg: State::new() }
}

#[test]
fn a_list_goes_on_after_any_key_whether_or_not_it_is_there() {
    let mut fleet = Fleet::new();
    let kind = KindSpec { namespaced: true, ..KindSpec::new("memo") };
    let paths = Extension::new("memo").kind("memo").path(PathSpec::input("/note", Type::Text));
    fleet.declare(Manifest::new("memo").kind(kind).extension(paths)).unwrap();
    let memos = ["b", "d"].map(|space| ["b", "d"].map(|it| put("memo", Some(space), it)));
    fleet.apply_txn(memos.concat());
    fleet.apply_txn(vec![put("app", None, "c"), put("node", None, "c")]);
    let names = ["a", "b", "c", "d", "e"].map(name);
    let spaces = || names.iter().cloned().map(Some).chain([None]);
    for (namespace, last) in spaces().flat_map(|space| names.clone().map(|it| (space.clone(), it)))
    {
        let after = ObjectRef { kind: name("memo"), namespace, name: last };
        for within in spaces() {
            let rest = fleet.store.of_kind("memo").filter(|it| it.key > after);
            let rest = rest.filter(|it| within.is_none() || it.key.namespace == within);
            let listed = fleet.store.of_kind_after("memo", within.as_ref(), Some(&after));
            assert!(listed.eq(rest), "after {after} within {within:?}");
        }
    }
}
