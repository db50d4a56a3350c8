//! What comes in as manifests: taken as it was typed, or refused with its place.

use kraken_engine::model::manifest::{Extension, Manifest, PathSpec, Type};
use proptest::prelude::*;
use serde_json::Value as Json;

use super::*;
use crate::parse::{json, yaml};

fn documents(text: &str) -> Vec<Document> {
    read(text.as_bytes(), &Defaults::default()).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn faults(text: &str) -> Vec<String> {
    match read(text.as_bytes(), &Defaults::default()) {
        Err(ReadError::BadBody(faults)) => faults.iter().map(ToString::to_string).collect(),
        other => panic!("{text}: {other:?}"),
    }
}

#[test]
fn yaml_and_json_say_the_same_and_know_their_places() {
    let yaml = "kind: node\nname: n[1-2]\nlabels: {rack: 1}\nowner: rack/r1\n\
                cfg:\n  physState: OFF\n  slots: 4\n  load: 0.5\n  ok: true\n  args: [a, b]\n";
    let json = r#"{"kind": "node", "name": "n[1-2]", "owner": "rack/r1",
        "labels": {"rack": "1"},
        "cfg": {"physState": "OFF", "slots": 4, "load": 0.5, "ok": true, "args": ["a", "b"]}}"#;
    let (from_yaml, from_json) = (documents(yaml), documents(json));
    assert_eq!(from_yaml[0].cfg, from_json[0].cfg);
    assert_eq!(from_yaml[0].labels, from_json[0].labels);
    assert_eq!(from_yaml[0].cfg.get("/physState"), Some(&"OFF".into()));
    assert_eq!(from_yaml[0].names.len(), 2);
    let line =
        |documents: &[Document]| documents[0].typed.get("/slots").map(|typed| typed.place.line);
    assert_eq!((line(&from_yaml), line(&from_json)), (Some(7), Some(3)));
}

#[test]
fn faults_say_document_line_and_key() {
    for (text, expected) in [
        (
            "name: n1\n",
            "document 1, line 1, column 1, kind: it is missing; write for example `kind: node`",
        ),
        ("kind: node\n", "document 1, line 1, column 1, name: it is missing; write for example"),
        (
            "kind: node\nname: n[1\n",
            "document 1, line 2, column 7, name: \"n[1\" has brackets that do not match",
        ),
        ("kind: a b\nname: n1\n", "document 1, line 1, column 7, kind: \"a b\" is not a name"),
        (
            "kind: node\nname: n1\ncgf: {}\n",
            "document 1, line 3, column 1, cgf: this key is not known",
        ),
        ("kind: node\nname: n1\ncfg: 3\n", "document 1, line 3, column 6, cfg: it is a mapping"),
        ("kind: node\nname: n1\nlabels: [x]\n", "document 1, line 3, column 9, labels: labels are"),
        (
            "kind: node\nname: n1\nlabels: {a: {}}\n",
            "document 1, line 3, column 13, labels.a: a label",
        ),
        (
            "kind: node\nname: n1\nowner: a/b/c/d\n",
            "document 1, line 3, column 8, owner: \"a/b/c/d\" is not",
        ),
        ("kind: node\nname: n1\n---\n- 3\n", "document 2, line 4, column 3, document: a manifest"),
        (
            "kind: node\nname: n1\ncfg:\n  a b: 1\n",
            "document 1, line 4, column 3, cfg.a b: \"/a b\" is not a path",
        ),
        (
            "kind: node\nname: n1\ncfg:\n  a: [{b: 1}]\n",
            "document 1, line 4, column 6, cfg.a: a mapping",
        ),
        (
            "kind: node\nkind: node\n",
            "document 1, line 2, column 1, kind: this key appears twice, first in line 1",
        ),
        ("kind: node\nname: n1\n---\nkind: [\n", "document 2, line "),
        (
            "- kind: node\n  name: n1\n- kind: node\n  cfg: {a: {b: 1, b: 2}}\n",
            "document 2, line 4, column 19, cfg.a.b: this key appears twice, first in line 4",
        ),
        (
            "{\"kind\": \"node\",\n \"nam\": 1}",
            "document 1, line 2, column 2, nam: this key is not known",
        ),
        ("", "the body is empty; send at least one manifest"),
        ("a: 18446744073709551616\n", "document 1, line 1, column 1, a: this key is not known"),
    ] {
        let found = faults(text);
        assert!(found[0].starts_with(expected), "{text:?}: {found:?}");
    }
}

#[test]
fn all_that_is_wrong_is_told_at_once_up_to_a_limit() {
    let one = "kind: node\nname: n1\nx: 1\ny: 2\n---\n";
    assert_eq!(faults(&one.repeat(2)).len(), 4);
    assert_eq!(faults(&one.repeat(FAULTS_MAX)).len(), FAULTS_MAX);
}

#[test]
fn a_route_may_say_kind_and_name_and_is_not_contradicted() {
    let name = |text: &str| Name::new(text).unwrap();
    let defaults = Defaults { kind: Some(name("node")), namespace: None, name: Some(name("n1")) };
    let documents = read(b"cfg: {}", &defaults).unwrap();
    assert_eq!(documents[0].keys().next().unwrap().to_string(), "node n1");
    for text in ["kind: rack\n", "name: n2\n"] {
        assert!(read(text.as_bytes(), &defaults).is_err(), "{text}");
    }
}

#[test]
fn what_a_server_answers_is_a_manifest() {
    let list = "items: [{kind: node, name: n1, uid: x, cfg: {}, dsc: {a: 1}, status: null}]\n\
                revision: 3\n";
    assert!(read(list.replace("cfg: {}, ", "").as_bytes(), &Defaults::default()).is_err());
    let documents = read(list.as_bytes(), &Defaults::default()).unwrap();
    assert_eq!(documents.len(), 1);
    assert!(documents[0].cfg.is_empty());
}

#[test]
fn references_are_read_as_they_are_written() {
    for text in ["node/n1", "app/prod/web"] {
        assert_eq!(kraken_types::view::reference(&parse_reference(text).unwrap()), text);
    }
    assert_eq!(parse_reference("n1").unwrap().to_string(), "node n1");
    assert!(parse_reference("a b").is_err());
}

#[test]
fn labels_and_names_are_kept_as_they_were_typed() {
    for typed in [
        "01",
        "24.10",
        "0012345",
        "12e4",
        "12e456",
        "1_000",
        "0x1F",
        "0b1",
        "yes",
        "no",
        "on",
        "OFF",
        "True",
        ".5",
        "+1",
        "-0",
        "1.",
        "12:30",
        "12:30:45",
        "2024-01-01",
        "2024-01-01T10:00:00Z",
        "v1.10",
        "18446744073709551616",
        "1.2.3",
        ".nan",
        "-.inf",
        "1e999",
        "é",
        "a b",
        "a#b",
        "=",
        "a: b",
    ] {
        let quoted = typed.contains(": ").then(|| format!("'{typed}'"));
        let written = quoted.as_deref().unwrap_or(typed);
        for text in [
            format!("kind: node\nname: n1\nlabels:\n  x: {written}  # as typed\n"),
            format!("kind: node\r\nname: n1\r\nlabels: {{x: {written}}}\r\n"),
            format!("{{\"kind\": \"node\", \"name\": \"n1\", \"labels\": {{\"x\": {typed:?}}}}}"),
        ] {
            let labels = documents(&text)[0].labels.clone().unwrap();
            assert_eq!(labels.values().collect::<Vec<_>>(), [typed], "{text}");
        }
    }
    assert_eq!(documents("{kind: node, name: 007}")[0].names[0].as_str(), "007");
    assert_eq!(documents("{kind: node, name: 1e3}")[0].names[0].as_str(), "1e3");
    for text in ["x: ", "x: ~", "x: [a]", "x: {a: b}"] {
        let found = faults(&format!("kind: node\nname: n1\nlabels:\n  {text}\n"));
        assert!(found[0].starts_with("document 1, line 4, column "), "{found:?}");
    }
}

#[test]
fn what_would_be_lost_or_guessed_is_refused() {
    for (text, expected) in [
        ("a: !vault |\n  x\n", "a: the tag !vault is not supported; write the value itself"),
        ("a: !include x.txt\n", "a: the tag !include is not supported"),
        ("a: !!python/tuple [x]\n", "(in Python: yaml.safe_dump)"),
        ("a: !!int x\n", "\"x\" does not match the tag !!int"),
        ("a: &x {b: *x}\n", "this alias refers to a value that contains it"),
        ("a: *.log\n", "a string that begins with either goes in quotes"),
        ("a: {{ name }}\n", "a string that begins with { or [ goes in quotes"),
        ("a: {x: 1, x: 2}\n", "a.x: this key appears twice, first in line 1"),
        ("{\"a\": 1,\n\"a\": 2}", "line 2, column 1, a: this key appears twice"),
        ("1: a\n\"1\": b\n", "this key appears twice"),
        ("a:\n\tb: 1\n", "the line is indented with a tab; indent with spaces"),
        ("a: b: c\n", "unexpected colon"),
        ("a: @x\n", "a string that begins with @ goes in quotes"),
        ("a: \"C:\\dir\"\n", "a backslash in \"..\" begins a special character"),
        ("a: {b: 1]\n", "{ is closed by ]"),
        ("a: [1\n", "is not closed"),
        ("a: \"x\" y\n", "something follows the closing quote"),
        ("a: 1\nb\nc: 1\n", "expected a key with a colon"),
        ("a: \u{0}\n", "the control character '\\0' is not allowed"),
        (
            "a:\u{a0}1\nb: 2\n",
            "see line 1: it contains a no-break space; replace it with a plain space",
        ),
        ("```yaml\na: 1\n```\n", "the line ``` is not part of the file: leave it out"),
        ("{\"kind\": \"node\", // x\n \"name\": \"q\"}", "a comment begins with #"),
        (
            "kind: Modules\nname: x\ndiscovers: /x\n",
            "kind: Modules is not a kind (did you mean module?)",
        ),
        ("<<: x\na: 1\n", "`<<` takes a mapping, or a list of them"),
    ] {
        let found = faults(text);
        assert!(found[0].contains(expected), "{text:?}: {found:?}");
    }
}

#[test]
fn depth_and_number_of_nodes_are_limited_aliases_included() {
    let nested = |levels: usize| {
        let (open, close) = ("{a: ".repeat(levels), "}".repeat(levels));
        yaml::read(&format!("{open}x{close}"))
    };
    assert!(nested(yaml::DEPTH_MAX).is_ok());
    let found = nested(yaml::DEPTH_MAX + 1).unwrap_err();
    assert_eq!(found[0].why, "it is nested deeper than 64 levels");
    let list = |of: &str| format!("[{}]", [of; 10].join(", "));
    let level = |level: usize| match level {
        0 => format!("a0: &a0 {}\n", list("x")),
        _ => format!("a{level}: &a{level} {}\n", list(&format!("*a{}", level - 1))),
    };
    let text: String = (0..8).map(level).collect();
    let found = yaml::read(&text).unwrap_err();
    assert!(found[0].why.starts_with("the document is too large"), "{found:?}");
}

#[test]
fn what_is_written_once_and_meant_often_is_taken_as_often() {
    let shared = "- cfg: &id001 {services: {web: {state: RUN}}}\n  kind: node\n  name: n0\n";
    let more = |n: usize| format!("- cfg: *id001\n  kind: node\n  name: n{n}\n");
    let all: String = (1..1_000).map(more).collect();
    let read = documents(&format!("{shared}{all}"));
    assert_eq!(read.len(), 1_000);
    assert_eq!(read[999].cfg.get("/services/web/state"), Some(&"RUN".into()));
    let merged = documents(
        "- &base {kind: node, name: n1, cfg: {a: 1}}\n- <<: *base\n  name: n2\n\
         - <<: [*base, {owner: rack/r1}]\n  name: n3\n",
    );
    let names: Vec<&str> = merged.iter().map(|one| one.names[0].as_str()).collect();
    assert_eq!((names, merged[1].cfg.len()), (vec!["n1", "n2", "n3"], 1));
    assert!(merged[2].owner.is_some());
}

#[test]
fn documents_of_json_may_follow_one_another() {
    let one = |name: &str| format!("{{\"kind\": \"node\",\n\t\"name\": \"{name}\"}}");
    assert_eq!(documents(&format!("{}\n{} {}\n", one("a"), one("b"), one("c"))).len(), 3);
    let found = faults(&format!("{}\n{}", one("a"), "{\"kind\": \"node\", \"nam\": \"b\"}"));
    assert!(found[0].starts_with("document 2, line 3, column 18, nam"), "{found:?}");
}

#[test]
fn an_object_of_several_documents_is_asked_for_all_of_it_or_refused() {
    let node = |name: &str, rest: &str| format!("---\nkind: node\nname: {name}\n{rest}\n");
    let first = node("n[1-3]", "labels: {a: x}\ncfg: {physState: ON}");
    let joined =
        documents(&format!("{first}{}", node("n2", "labels: {b: 01}\ncfg: {runState: SYNC}")));
    let shown: Vec<String> = joined
        .iter()
        .map(|one| {
            format!("{:?} {} {}", one.names, one.cfg.len(), one.labels.iter().flatten().count())
        })
        .collect();
    assert_eq!(shown, [r#"["n1", "n3"] 1 1"#, r#"["n2"] 2 2"#]);
    for (second, expected) in [
        (
            node("n2", "cfg: {physState: OFF}"),
            "document 2, line 9, column 18, cfg.physState: node n2 is declared twice, with OFF \
             here and ON in line 5",
        ),
        (
            node("x,n3", "labels: {a: 01}"),
            "document 2, line 7, column 1, labels.a: node n3 is declared twice, with 01 here and x \
             in line 2",
        ),
        (
            node("n1", "cfg: {physState: {a: 1}}"),
            "document 2, line 9, column 22, cfg.physState.a: node n1 is declared twice, and",
        ),
    ] {
        let found = faults(&format!("{first}{second}"));
        assert!(found[0].starts_with(expected), "{found:?}");
    }
}

#[test]
fn what_does_not_fit_what_is_declared_is_told_as_it_was_typed() {
    let extension = Extension::new("x")
        .path(PathSpec::input("/mode", Type::Text))
        .path(PathSpec::input("/web/args", Type::Texts))
        .path(PathSpec::input("/web/rate", Type::count()));
    let catalog = Catalog::build(&[Manifest::new("x").extension(extension)]).unwrap();
    let sense = Sense { catalog: &catalog, meaning: |_, _, _| Ok(()), store: None };
    for (cfg, expected) in [
        ("mode: 0644", "cfg.mode: 0644 is not a string; put it in quotes"),
        ("mode: 0o644", "cfg.mode: 0o644 is not a string; put it in quotes"),
        ("mode: 1_000", "cfg.mode: 1_000 is not a string; put it in quotes"),
        ("mode: true", "cfg.mode: true is not a string; put it in quotes"),
        ("mode:", "cfg.mode: a value is missing; write one, or leave the key out"),
        ("web: {rate: \"10\"}", "cfg.web.rate: \"10\" is a string; leave the quotes out"),
        ("web: {rate: 1e3}", "cfg.web.rate: 1e3 is not a whole number from 0 to 922"),
        ("web: {args: -v}", "cfg.web.args: -v is not a list of strings; write it as [a, b]"),
    ] {
        let text = format!("kind: node\nname: n1\ncfg:\n  {cfg}\n");
        let found = documents(&text)[0].misfits(sense);
        let shown = found.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert!(shown.len() == 1 && shown[0].contains(expected), "{cfg}: {shown:?}");
        assert!(shown[0].starts_with("document 1, line 4, column "), "{cfg}: {shown:?}");
    }
    for cfg in [
        "/mode: x",
        "web/rate: 1",
        "mode: 12:30",
        "mode: yes",
        "web:",
        "mode: null",
        "web: {rate: 0x10, args: [yes]}",
    ] {
        let text = format!("kind: node\nname: n1\ncfg:\n  {cfg}\n");
        assert_eq!(documents(&text)[0].misfits(sense), [], "{cfg}");
    }
    let kind = documents("kind: nodes\nname: n1\n")[0].misfits(sense);
    assert!(kind[0].why.ends_with("of kind nodes (did you mean node?)"), "{kind:?}");
}

#[test]
fn a_long_value_is_cut_in_a_message_and_the_remedy_is_not() {
    let long = "é".repeat(500_000);
    for text in [
        format!("kind: node\nname: n1\nonDelete: {long}\n"),
        format!("kind: node\nname: n1\n{long}: 1\n"),
        format!("kind: {long}\nname: n1\n"),
        format!("kind: node\nname: {long}\n"),
        format!("kind: node\nname: n1\ncfg: {{{long}: 1}}\n"),
    ] {
        let found = faults(&text);
        assert!(found.iter().all(|fault| fault.len() < 2_000), "{}", found[0].len());
    }
    let fault = Fault::new(format!("{long} is not one of RUN, STOP"));
    assert!(fault.why.ends_with("é is not one of RUN, STOP"), "{fault}");
    assert_eq!(Fault::at("a\u{1b}[31m", "a\nb").to_string(), "a\\u{1b}[31m: a\\nb");
}

#[test]
fn bodies_of_json_are_json_and_hold_each_key_once() {
    let json = |text: &str| json::<Json>(text.as_bytes()).map_err(|problem| problem.to_string());
    assert_eq!(json("{\"a\": [1, -2.5, null]}").unwrap()["a"][1], -2.5);
    for (text, expected) in [
        ("{\"a\": {\"b\": 1, \"b\": 2}}", "line 1, column 16, a.b: this key appears twice"),
        ("{a: 1}", "line 1, column 2: this is not JSON"),
        ("{\"a\": 1", "the JSON ends too early"),
        ("", "the JSON ends too early"),
    ] {
        let found = json(text).unwrap_err();
        assert!(found.contains(expected), "{text}: {found}");
    }
}

fn any_json() -> impl Strategy<Value = Json> {
    let number = prop_oneof![
        any::<i64>().prop_map(Json::from),
        any::<i32>().prop_map(|n| Json::from(f64::from(n) / 8.0))
    ];
    let leaf = prop_oneof![
        Just(Json::Null),
        any::<bool>().prop_map(Json::from),
        number,
        any::<String>().prop_map(Json::from),
    ];
    leaf.prop_recursive(4, 32, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Json::from),
            prop::collection::btree_map(any::<String>(), inner, 0..4)
                .prop_map(|map| Json::Object(map.into_iter().collect())),
        ]
    })
}

mod properties {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        #[test]
        fn all_json_is_read_as_what_it_is(value in any_json()) {
            let pretty = serde_json::to_string_pretty(&value)?.replace("  ", "\t");
            for text in [value.to_string(), pretty] {
                // Two spaces in a text are a tab then, in both readings.
                if let Ok(expected) = serde_json::from_str::<Json>(&text) {
                    let read = json::<Json>(text.as_bytes());
                    prop_assert_eq!(read.map_err(|error| error.to_string()), Ok(expected));
                }
            }
        }

        #[test]
        fn nothing_that_comes_in_ends_the_reader(
            text in any::<String>(),
            yaml in "[a-c:{}&*!|>'\"\\[\\], \n-]{0,40}",
        ) {
            drop(yaml::read(&text));
            drop(yaml::read(&yaml));
        }
    }
}
