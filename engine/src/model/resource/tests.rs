//! The order, the conflicts and the departures of declared types.

use proptest::prelude::*;

use super::*;
use crate::{
    model::{id::Revision, value::Value},
    plan::catalog::Catalog,
};

fn schema() -> Schema {
    let at = |place| Setting::text("").identity().place(place);
    let types = [
        ResourceType::new("f")
            .setting("path", at(Place::Entry))
            .setting("text", Setting::text(""))
            .setting("owner", Setting::text("").refers_to("u")),
        ResourceType::new("m").setting("path", at(Place::Mount)),
        ResourceType::new("u")
            .on_leave(OnLeave::Keep)
            .setting("home", Setting::text("").place(Place::Entry)),
        ResourceType::new("p").process().refresh(),
    ];
    Catalog::build(&types.map(|it| it.manifest())).unwrap().node_schema().unwrap().clone()
}

/// Reads `f/a path=/x after=m/b; p/c state=STOP`.
fn cfg(text: &str) -> State {
    let mut cfg = State::new();
    for resource in text.split(';').filter(|it| !it.is_empty()) {
        let mut words = resource.split_whitespace();
        let name = words.next().unwrap();
        let state = if name.starts_with('p') { "state=RUN" } else { "state=PRESENT" };
        for (key, value) in [state].into_iter().chain(words).map(|it| it.split_once('=').unwrap()) {
            let is_list = is_reference(key) || key == UNDONE;
            let value = if is_list {
                value.split(',').map(Value::from).collect()
            } else {
                Value::from_text(value)
            };
            cfg.put(&format!("/{name}/{key}"), Some(value));
        }
    }
    cfg
}

#[test]
fn parents_come_first_and_removal_goes_in_reverse() {
    for (text, expected) in [
        ("m/a path=/m; m/b path=/m/x/y; f/c path=/m/", "f/c<m/a m/b<f/c m/b<m/a"),
        ("m/a path=/m; m/b path=/mx", ""),
        ("m/a path=/m after=f/d; f/d path=/m", "m/a<f/d"),
        ("u/a home=/h/a; f/d path=/h owner=a", "f/d<u/a"),
        ("p/a state=STOP after=m/q; m/q state=ABSENT", "m/q<p/a"),
        ("p/a state=STOP; m/q state=ABSENT after=p/a", "m/q<p/a"),
        ("p/a state=STOP restartOn=f/b; f/b", ""),
        ("p/a; f/b state=ABSENT notify=p/a", "p/a<f/b"),
        ("f/a state=ABSENT; f/b path=a/x state=ABSENT", "f/a<f/b"),
    ] {
        let all = order(&schema(), &cfg(text), |_| false);
        let pairs = all.iter().flat_map(|(one, waits)| waits.iter().map(move |it| [one, &it.on]));
        let pairs: Vec<_> = pairs.map(|it| it.map(|it| it.trim_matches('/')).join("<")).collect();
        assert_eq!(pairs.join(" "), expected, "{text}");
    }
}

#[test]
fn resources_conflict_only_if_they_set_one_thing_differently() {
    for (text, count) in [
        ("f/a path=/x text=1; f/b path=//x/ text=2", 1),
        ("f/a path=/x; f/b path=/x text=1; f/c path=/x text=2", 1),
        ("f/a path=/x; f/b path=/x state=ABSENT", 1),
        ("f/a path=/x text=1; f/b path=/x owner=root", 0),
        ("f/a path=/${file.name} text=1; f/b path=/${file.name} text=2", 0),
    ] {
        assert_eq!(conflicts(&schema(), &cfg(text)).len(), count, "{text}");
    }
}

#[test]
fn departures_follow_their_table() {
    let gone = "state=ABSENT kraken.leaving=true";
    for (before, after, is_undo, expected) in [
        ("f/a path=/x text=1", "", false, format!("f/a path=/x {gone}")),
        ("f/a onLeave=KEEP; u/b", "", false, String::new()),
        ("u/b onLeave=RESTORE", "", false, format!("u/b {gone} kraken.undone=@7")),
        ("f/a path=/x", "f/b path=/x", true, String::new()),
        ("f/a", "f/a kraken.observed=true", false, String::new()),
        ("f/a kraken.observed=true", "", false, String::new()),
        ("f/a kraken.observed=true", "", true, format!("f/a {gone} kraken.undone=@7")),
        ("f/a kraken.observed=true text=1", "f/a kraken.observed=true", true, String::new()),
        (
            "u/b",
            "u/b kraken.observed=true",
            true,
            format!("u/b {gone} kraken.undone=@7,{OBSERVED}"),
        ),
        ("f/a; p/b reloadOn=f/a", "p/b", false, format!("f/a {gone} notifyReload=p/b")),
        ("f/a text=1 owner=x", "f/a text=2", true, "f/a kraken.undone=@7,owner".to_owned()),
        ("f/a path=/x", "f/a path=/y", true, "f/a kraken.undone=@7,path".to_owned()),
        (
            "f/a path=/x text=1; f/b path=/x",
            "f/b path=/x",
            true,
            "f/b kraken.undone=@7,text".to_owned(),
        ),
        ("f/a state=ABSENT", "f/a", true, "f/a kraken.undone=@7,state".to_owned()),
    ] {
        let (schema, before, after, revision) =
            (&schema(), &cfg(before), &cfg(after), Revision::new(7));
        let first = Transition {
            schema,
            before,
            inherited: before,
            after,
            pending: &State::new(),
            revision,
            is_undo,
            back_to: None,
            former: &State::new(),
        };
        let (found, expected) = (first.departures(), cfg(&expected));
        assert_eq!(found, expected.filtered(|it| expected.text(it.as_str()) != Some("PRESENT")));

        // A later write keeps them, whether the node has them already or a rollout holds it.
        let mut sent = without(after, |prefix| is_leaving(&found, prefix));
        sent.put_all(&found);
        let later =
            Transition { pending: &found, revision: Revision::new(8), is_undo: false, ..first };
        assert_eq!(later.departures(), found);
        assert_eq!(Transition { before: &sent, ..later }.departures(), found);
    }
}

mod properties {
    use super::*;

    const RESOURCES: &str = "([fmu]/[ab]( state=ABSENT)?( path=(/x){1,3})?( after=[fmup]/[ab])?\
        ( owner=a)?( notify=p/a)?;|p/[ab]( state=STOP)?( restartOn=[fm]/[ab])?;){0,8}";

    proptest! {
        #[test]
        fn no_resource_waits_forever(text in RESOURCES) {
            let mut waiting = order(&schema(), &cfg(&text), |_| false);
            while !waiting.is_empty() {
                let free =
                    waiting.iter().find(|it| it.1.iter().all(|it| !waiting.contains_key(&it.on)));
                waiting.remove(&free.expect("a cycle").0.clone());
            }
        }
    }
}
