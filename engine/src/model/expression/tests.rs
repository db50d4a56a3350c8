//! Instances and their departures, from given outcomes.

use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::{
    model::resource::{Place, ResourceType, Setting},
    plan::catalog::Catalog,
};

fn schema() -> Schema {
    let types = [
        ResourceType::new("f")
            .setting("path", Setting::text("").identity().place(Place::Entry))
            .setting("mode", Setting::text("")),
        ResourceType::new("p").process().refresh(),
    ];
    Catalog::build(&types.map(|it| it.manifest())).unwrap().node_schema().unwrap().clone()
}

/// The prototype `f/all` with a path for each item, and a process that follows it.
fn cfg() -> State {
    let mut cfg = State::new();
    for (path, value) in [
        ("/f/all/state", "PRESENT".into()),
        ("/f/all/forEach", "vars.all".into()),
        ("/f/all/path", Tag::Expression.encode(&json!("{{ item }}")).unwrap()),
        ("/f/all/kraken.prototype", true.into()),
        ("/p/app/state", "RUN".into()),
        ("/p/app/restartOn", Value::from_iter(["f/all".into()])),
    ] {
        cfg.put(path, Some(value));
    }
    cfg
}

fn results(items: Result<&[&str], Unknown>) -> Results {
    let outcome = |it: &&str| Outcome {
        item: vec![json!(it)],
        values: [("path".to_owned(), json!(it))].into(),
    };
    [("/f/all/".to_owned(), items.map(|it| it.iter().map(outcome).collect()))].into()
}

/// A node that forgets all but its evaluation between two writes.
#[derive(Default)]
struct Node(Evaluation);

impl Node {
    fn get(&mut self, cfg: &State, items: Result<&[&str], Unknown>) -> State {
        self.0.advance(&schema(), (None, cfg), &results(items))
    }
}

fn names(cfg: &State, is_meant: fn(&State, &str) -> bool) -> Vec<&str> {
    let all = resource::prefixes(cfg).into_iter().filter(|it| it.starts_with("/f/"));
    all.filter(|it| is_meant(cfg, it)).map(|it| it.trim_matches('/')).collect()
}

#[test]
fn instances_take_the_place_of_their_prototype_and_leave_with_their_item() {
    let mut node = Node::default();
    let first = node.get(&cfg(), Ok(&["b", "a", "a"]));
    assert_eq!(names(&first, resource::is_enforced), ["f/all--a", "f/all--b"]);
    assert!(first.texts("/p/app/restartOn").eq(["f/all--a", "f/all--b"]));
    assert_eq!(node.get(&cfg(), Ok(&["a", "b"])), first, "the order makes no difference");
    let second = node.get(&cfg(), Ok(&["a"]));
    assert_eq!(names(&second, resource::is_leaving), ["f/all--b"]);
    assert!(second.texts("/f/all--b/notify").eq(["p/app"]));
    let last = node.get(&State::new(), Ok(&[]));
    assert_eq!(names(&last, resource::is_leaving), ["f/all--a", "f/all--b"]);
    assert!(names(&last, resource::is_restored).is_empty());
}

#[test]
fn an_undo_restores_the_instances_that_it_takes_away_and_no_later_ones() {
    let (mut node, mut undone) = (Node::default(), cfg());
    node.get(&cfg(), Ok(&["a", "b", "c"]));
    undone.put(UNDO, Some(Value::from_iter(["@7".into()])));
    node.get(&undone, Err(Unknown::Pending));
    assert_eq!(names(&node.get(&undone, Ok(&["a", "b"])), resource::is_restored), ["f/all--c"]);
    let later = node.get(&undone, Ok(&["a"]));
    assert_eq!(names(&later, resource::is_restored), ["f/all--c"]);
    assert_eq!(names(&later, resource::is_leaving), ["f/all--b", "f/all--c"]);
}

#[test]
fn a_later_write_takes_from_an_undo_only_the_prototypes_that_it_may_change() {
    let with = |path: &str, value: &str| {
        let mut cfg = cfg();
        cfg.put("/f/all/forEach", Some("vars.sites".into()));
        cfg.put(path, Some(value.into()));
        cfg
    };
    let (mark, old) = (Value::from_iter(["@7".into()]), with("/vars/alias", "{{ hidden }}"));
    for (path, restored) in [
        ("/f/other/state", &["f/all--b"][..]),
        ("/vars/motd", &["f/all--b"]),
        ("/vars/sites", &[]),
        ("/vars/hidden", &[]),
        ("/f/all/when", &[]),
    ] {
        let (mut node, mut new, mut undone) = (Node::default(), old.clone(), cfg());
        new.put(path, Some("x".into()));
        node.get(&cfg(), Ok(&["a", "b"]));
        undone.put(UNDO, Some(undo::after_write(&mark, &old, [&old, &new])));
        let later = node.get(&undone, Ok(&["a"]));
        assert_eq!(names(&later, resource::is_leaving), ["f/all--b"], "{path}");
        assert_eq!(names(&later, resource::is_restored), restored, "{path}");
    }
}

#[test]
fn the_order_holds_past_a_prototype_without_instances() {
    let mut cfg = cfg();
    cfg.put("/p/first/state", Some("RUN".into()));
    cfg.put("/f/all/after", Some(Value::from_iter(["p/first".into()])));
    cfg.put("/p/app/after", Some(Value::from_iter(["f/all".into()])));
    let [none, some] = [&[][..], &["a"]].map(|it| Node::default().get(&cfg, Ok(it)));
    assert!(none.texts("/p/app/after").eq(["p/first"]));
    assert_eq!(none.texts("/p/app/restartOn").count(), 0);
    assert!(some.texts("/p/app/after").eq(["f/all--a"]));
}

#[test]
fn nothing_leaves_an_observed_prototype() {
    let (mut node, mut observed) = (Node::default(), cfg());
    node.get(&cfg(), Ok(&["a", "b"]));
    observed.put("/f/all/kraken.observed", Some(true.into()));
    let evaluated = node.get(&observed, Ok(&["a"]));
    assert_eq!(names(&evaluated, resource::is_observed), ["f/all--a"]);
    assert!(names(&evaluated, resource::is_leaving).is_empty());
}

#[test]
fn an_instance_takes_over_the_thing_of_a_tombstone() {
    let mut cfg = cfg();
    for (key, value) in
        [("state", "ABSENT".into()), ("path", "a".into()), ("kraken.leaving", true.into())]
    {
        cfg.put(&format!("/f/old/{key}"), Some(value));
    }
    let waiting = Node::default().get(&cfg, Err(Unknown::Pending));
    assert!(waiting.texts(WITHHELD).eq(["/f/old/", "/p/app/"]));
    assert!(!resource::exists(&Node::default().get(&cfg, Ok(&["a"])), "/f/old/"));
}

#[test]
fn results_that_do_not_fit_fail_their_prototype() {
    let many: Vec<String> = (0..=FOR_EACH_ITEMS_MAX).map(|it| it.to_string()).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    for (items, expected) in [(&[""][..], "path: the result is empty"), (&many, "limited to 1000")]
    {
        let evaluated = Node::default().get(&cfg(), Ok(items));
        assert!(unknowns(&evaluated).any(|it| it.0 == "f/all" && it.1.contains(expected)));
    }
    let evaluated = Node::default().get(&cfg(), Ok(&many[1..]));
    assert_eq!(names(&evaluated, resource::is_enforced).len(), FOR_EACH_ITEMS_MAX);
}

#[test]
fn a_member_does_not_act_on_a_prototype() {
    let goal = schema().goal(&cfg(), false);
    assert!(goal.keys().all(|it| it.as_str().starts_with("/p/")), "{goal:?}");
}

mod properties {
    use super::*;

    proptest! {
        /// A thing leaves only if a result has said so, and is never forgotten before it has.
        #[test]
        fn an_unknown_result_changes_nothing(steps in prop::collection::vec(0_u8..10, 1..12)) {
            let (mut node, mut wanted, mut had) = (Node::default(), Vec::new(), Vec::new());
            for step in steps {
                let listed = ["a", "b", "c"].into_iter().enumerate();
                let chosen = listed.filter(|it| step >> it.0 & 1 == 1);
                let items: Vec<&str> = chosen.map(|it| it.1).collect();
                let result = match step {
                    8 => Err(Unknown::Pending),
                    9 => Err(Unknown::Failed("no".to_owned())),
                    _ => Ok(&items[..]),
                };
                let evaluated = node.get(&cfg(), result);
                if step < 8 {
                    wanted = items.iter().map(|it| format!("f/all--{it}")).collect();
                    had.extend(wanted.clone());
                }
                prop_assert_eq!(&names(&evaluated, resource::is_enforced), &wanted);
                for name in &had {
                    let prefix = format!("/{name}/");
                    let is_leaving = resource::is_leaving(&evaluated, &prefix);
                    prop_assert_eq!(is_leaving, !wanted.contains(name));
                    prop_assert_eq!(evaluated.texts(WITHHELD).any(|it| it == prefix), step >= 8);
                }
            }
        }
    }
}
