//! Compares the crate with the results of real Ansible in `cases.txt`.

#![cfg(test)]

use std::{collections::BTreeMap, rc::Rc};

use kraken_jinja::{Data, Error, Scope};
use serde_json::Value as Json;

#[derive(Clone, Default)]
struct Table {
    variables: BTreeMap<String, Data>,
    files: BTreeMap<String, String>,
}

impl Scope for Table {
    fn variable(&self, name: &str) -> Option<Data> {
        self.variables.get(name).cloned()
    }

    fn file(&self, name: &str) -> Option<String> {
        self.files.get(name).cloned()
    }
}

fn with_templates(data: Data) -> Data {
    match data {
        Data::Text(text) => Data::Template(text),
        Data::List(items) => Data::List(items.into_iter().map(with_templates).collect()),
        Data::Map(all) => {
            Data::Map(all.into_iter().map(|it| (it.0, with_templates(it.1))).collect())
        }
        other => other,
    }
}

/// Reads JSON with the crate's own filter, which keeps the order of maps.
fn variable(json: &str) -> Data {
    let variables = [("json".to_owned(), Data::Text(json.to_owned()))].into();
    let scope: Rc<dyn Scope> = Rc::new(Table { variables, ..Table::default() });
    with_templates(kraken_jinja::expression("json | from_json", &scope).unwrap())
}

fn to_json(data: &Data) -> Json {
    match data {
        Data::Bool(it) => (*it).into(),
        Data::Int(it) => (*it).into(),
        Data::Float(it) => (*it).into(),
        Data::Text(it) => (&**it).into(),
        Data::List(items) => items.iter().map(to_json).collect(),
        Data::Map(all) => all
            .iter()
            .map(|it| (to_json(&it.0).as_str().unwrap().to_owned(), to_json(&it.1)))
            .collect(),
        _ => Json::Null,
    }
}

fn evaluate(section: &str, source: &str, table: &Table) -> Result<Json, Error> {
    let scope: Rc<dyn Scope> = Rc::new(table.clone());
    match section {
        "render" => kraken_jinja::render(source, &scope).map(Json::from),
        "argument" => kraken_jinja::argument(source, &scope).map(Json::from),
        "condition" => kraken_jinja::condition(source, &scope).map(Json::from),
        "value" => kraken_jinja::value(&Data::Template(source.to_owned()), &scope)
            .map(|it| it.as_ref().map_or("omitted".into(), to_json)),
        other => panic!("there is no section {other}"),
    }
}

#[test]
fn each_case_gives_the_result_of_ansible_or_is_refused() {
    let (mut table, mut section, mut wrong) = (Table::default(), "", Vec::new());
    let decode = |it: &str| it.replace('⏎', "\n").replace('␍', "\r").replace('⇥', "\t");
    for (index, line) in include_str!("cases.txt").lines().enumerate() {
        if line.is_empty() || line.starts_with("# ") {
            continue;
        }
        if let Some(name) = line.strip_prefix("== ") {
            section = name;
            continue;
        }
        let (left, right) = line.split_once(" → ").expect("run ansible.py --write");
        match section {
            "variables" => drop(table.variables.insert(left.to_owned(), variable(right))),
            "files" => drop(table.files.insert(left.to_owned(), decode(right))),
            _ => {
                let fails = right == "error" || right.starts_with("refused ");
                let expected = (!fails).then(|| serde_json::from_str::<Json>(right).unwrap());
                let result = evaluate(section, &decode(left), &table);
                if result.as_ref().ok() != expected.as_ref() {
                    let found = result.map_or_else(|it| it.to_string(), |it| it.to_string());
                    wrong.push(format!("line {}: {line}\n    found {found}", index + 1));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
