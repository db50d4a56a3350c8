//! The readers of the import. Whole imports are tested in `tests/cluster/site`.

use std::{fs, path::Path};

use super::{emitter, inventory::Inventory, loader::Loader, task::Task, yaml::Yaml};

fn load(text: &str) -> Result<Yaml, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    Loader::default().load(file.path())
}

fn inventory(files: &[(&str, &str)]) -> Result<Inventory, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let source = folder.path().join(Path::new(files[0].0));
    Inventory::read(&mut Loader::default(), &[source], folder.path())
}

#[test]
fn what_is_written_reads_as_it_was() {
    let text = r#"
        base: &base {b: no, a: 0644, "0644": "no", 5: [1.5, 2.0, ~, "", "12:30", {}, []]}
        more: {<<: *base, a: "x\ty\n\u0085", a2: 'a\.b "c" ''d''', list: [[{k: v, l: [1]}], "- x", "{{ a }}"]}
    "#;
    let read = load(text).unwrap();
    let written = String::from_utf8(emitter::documents(std::slice::from_ref(&read))).unwrap();
    assert_eq!(load(&written), Ok(read), "{written}");
}

#[test]
fn a_vault_value_becomes_a_secret_and_an_unsafe_one_stays_text() {
    let read =
        load("db_key: !vault |\n  $ANSIBLE_VAULT;1.1;AES256\n  6162\nraw: !unsafe '{{ a }}'\n");
    let expected = ["{{ secret('db-key') }}", "{{ '{' }}{{ '{' }} a }}"];
    assert_eq!(read.unwrap().strings(), expected);
}

#[test]
fn keys_merges_and_tags_are_read_as_ansible_reads_them() {
    for (text, same) in [
        ("{a: 1, b: 2, a: 3}", "{a: 3, b: 2}"),
        ("{<<: {a: 1, b: 1}, <<: {b: 2, c: 2}, c: 3}", "{a: 1, b: 2, c: 3}"),
        ("{<<: [{a: 1}, {b: 2, a: 2}]}", "{b: 2, a: 1}"),
        ("{yes: 010, 1: !!int '2', ~: !!str 3}\n---\n", "{true: 8, 1: 2, null: '3'}"),
        ("!unsafe [1, {a: '{{ b }}'}]", "[1, {a: !unsafe '{{ b }}'}]"),
        ("a: [b, !vault c]", r#"a: [b, "{{ secret('a') }}"]"#),
    ] {
        assert_eq!(load(text).unwrap(), load(same).unwrap(), "{text}");
    }
    for wrong in ["a: !b c", "a: {{ b }}", "a: b\n---\nc: d"] {
        assert!(load(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn both_formats_of_an_inventory_have_ansibles_precedence() {
    let ini = "[web]\nw[01:02]:2222\nw03 a=host\n[lab:children]\nweb\n[lab:vars]\na=lab\nb=lab\n\
               [web:vars]\na=web\nc=web\nansible_become_pass=x\n[db]\nd1\n";
    let yaml = "lab: {vars: {a: lab, b: lab}, children: {web: {vars: {a: web, c: web}, \
                hosts: {'w[01:02]:2222': , w03: {a: host}}}}}\ndb: {hosts: {d1: }}";
    for source in [("hosts", ini), ("hosts.yml", yaml)] {
        let read = inventory(&[source, ("group_vars/all/main.yml", "c: all")]).unwrap();
        let values = |host| -> Vec<String> {
            read.variables(host).values().filter_map(|it| it.text()).collect()
        };
        assert_eq!(values("w01"), ["web", "2222", "lab", "all"]);
        assert_eq!(values("w03"), ["host", "lab", "all"]);
        assert_eq!(Vec::from_iter(read.select("lab:db:!w0*1").unwrap()), ["d1", "w02", "w03"]);
        assert!(read.select("wbe").is_err());
    }
}

#[test]
fn the_group_all_has_its_hosts_by_depth() {
    let read = inventory(&[("hosts", "a\n[web]\nb\n[db]\nc\n[all]\nd\n[lab:children]\nweb\n")]);
    assert_eq!(read.unwrap().members["all"], ["d", "a", "c", "b"]);
    let read = inventory(&[("hosts", "[lab:children]\nweb\ndb\n[db]\nc\n[web]\nb\n")]);
    assert_eq!(read.unwrap().members["lab"], ["c", "b"], "in the order of their sections");
}

#[test]
fn a_mistake_in_an_inventory_names_its_line() {
    for (text, expected) in [
        ("[web]\nw[1-3]\n", "hosts:2: w[1-3] has an invalid range"),
        ("[web:var]\n", "hosts:1: [web:var] must end in"),
        ("w1\nw2 secret\n", "hosts:2: expected a variable"),
        ("w1\n[a:children]\nb\n[b:children]\na\n", "contains itself"),
        ("#!/bin/sh\n", "hosts:1: a dynamic inventory"),
    ] {
        let error = inventory(&[("hosts", text)]).err().unwrap();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn arguments_on_one_line_are_split_outside_of_quotes_and_braces() {
    for (task, expected) in [
        ("file: path={{ a | default('x y') }}/b mode='a b'", ["{{ a | default('x y') }}/b", "a b"]),
        ("shell: A=1 make  all chdir=/src", ["/src", "A=1 make  all"]),
    ] {
        assert_eq!(Task::read(&load(task).unwrap()).unwrap().args.strings(), expected);
    }
}

mod properties {
    use proptest::prelude::*;

    use super::*;

    const SOUP: &str = r#"([\[\]:=#'"{}é,*&!\n -]|w|1|vars|children|file: ){0,30}"#;

    proptest! {
        #[test]
        fn no_inventory_or_task_panics(text in SOUP) {
            drop(inventory(&[("hosts", &text)]).map(|it| it.select(&text)));
            drop(load(&text).map(|it| Task::read(&it).map(drop)));
        }
    }
}
