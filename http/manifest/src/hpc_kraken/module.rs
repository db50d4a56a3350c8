//! `module.yaml` becomes an actix actor with a message and a handler for each mutation.

use std::collections::BTreeSet;

use kraken_engine::{
    model::{manifest::Manifest, nearest::nearest},
    plan::{catalog::Catalog, check::sound},
};
use kraken_types::problem::list;

use super::{Package, camel_case, cargo_toml, crate_name, identifier, words};
use crate::{
    declaration::{self, convert::convert},
    parse::{foreign, tree::Tree},
};

const KEYS: [&str; 8] = [
    "package_url",
    "package_name",
    "name",
    "with_polling",
    "with_config",
    "discoveries",
    "mutations",
    "__global",
];

fn manifest(
    text: &str,
    definition: &Tree,
    known: &[Manifest],
    notes: &mut Vec<String>,
) -> Result<Manifest, String> {
    let converted = convert(text, known).map_err(|faults| list(&faults))?;
    if converted.declaration["kind"] != "module" {
        return Err(definition.error("a module needs mutations or discoveries"));
    }
    notes.extend(converted.left.iter().map(|fault| format!("not translated: {fault}")));
    let sources = declaration::read(&converted.declaration.to_string(), None);
    let causes = |faults: Vec<kraken_types::problem::Fault>| {
        definition.error(
            faults
                .iter()
                .map(|it| format!("{}: {}", it.key.as_deref().unwrap_or("module"), it.why))
                .collect::<Vec<_>>()
                .join("; "),
        )
    };
    let manifest = sources.map_err(causes)?.pop().map_or_default(|it| it.manifest);
    // One mutation at a time, so that an error has a line.
    for mutation in &manifest.mutations {
        let alone = Manifest { mutations: vec![mutation.clone()], ..manifest.clone() };
        let at = definition.require("mutations")?.require(&mutation.name)?;
        Catalog::build(&[known, &[alone]].concat()).map_err(|errors| {
            at.error(errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
        })?;
    }
    // Not an error, because another module of the app may supply what is missing.
    let errors = sound(&[known, std::slice::from_ref(&manifest)].concat()).err();
    notes.extend(errors.iter().flatten().map(|error| {
        format!(
            "warning: an app with only this module will not start: {}: {}",
            error.place, error.text
        )
    }));
    let paths = |all: &[Manifest]| -> Vec<String> {
        all.iter()
            .flat_map(|it| &it.extensions)
            .flat_map(|it| &it.paths)
            .map(|it| it.path.clone())
            .collect()
    };
    let built_in = paths(known);
    for path in paths(std::slice::from_ref(&manifest)) {
        let similar = nearest(&path, built_in.iter().map(String::as_str));
        notes.extend(
            similar.map(|it| format!("{path} is declared as a new path; did you mean {it}?")),
        );
    }
    Ok(manifest)
}

/// Generates a module. `known` are the built-in manifests, and `kraken` is the Cargo dependency.
pub fn generate(text: &str, known: &[Manifest], kraken: &str) -> Result<Package, String> {
    let (definition, mut package) = (foreign::document(text.as_bytes())?, Package::default());
    definition.allow_keys(&KEYS)?;
    package
        .files
        .push(("Cargo.toml".to_owned(), cargo_toml(&crate_name(&definition, "module")?, kraken)));
    let (mut items, mut arms, mut taken) = (Package::default(), Vec::new(), BTreeSet::new());
    for (key, mutation) in definition.get("mutations").map_or_default(Tree::entries) {
        mutation
            .allow_keys(&["mutates", "requires", "excludes", "context", "timeout", "fail_to"])?;
        let name = identifier(&key.text, mutation)?;
        let (message, file) = (format!("{}Mutation", camel_case(name)), words(name).join("_"));
        if !taken.insert(message.clone()) {
            return Err(
                mutation.error(format_args!("two mutations would be called {message}; rename one"))
            );
        }
        let values = [("name", name), ("message", &message), ("file", &file)];
        package.add(
            &format!("src/handlers/{file}.rs"),
            include_str!("templates/handler.txt"),
            &values,
        );
        items.add("", include_str!("templates/message.txt"), &values);
        arms.push(format!("{:12}{name:?} => self.handle({message}(request), context),\n", ""));
    }
    let manifest = manifest(text, &definition, known, &mut package.notes)?;
    let json = serde_json::to_string_pretty(&manifest).map_err(|why| why.to_string())?;
    let fence = "#".repeat(
        1 + json
            .split('"')
            .map(|it| it.len() - it.trim_start_matches('#').len())
            .max()
            .unwrap_or(0),
    );
    let (literal, messages): (_, String) =
        (format!("r{fence}\"{json}\"{fence}"), items.files.into_iter().map(|it| it.1).collect());
    let values = [
        ("name", &*manifest.module),
        ("manifest", &literal),
        ("messages", &messages),
        ("arms", &arms.concat()),
    ];
    package.add("src/generated.rs", include_str!("templates/generated.txt"), &values);
    package.add("src/lib.rs", include_str!("templates/module.txt"), &values);
    Ok(Package { name: manifest.module, ..package })
}
