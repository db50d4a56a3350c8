//! `kraken.yaml` becomes a binary with the modules and extensions that it lists.

use std::{fs, path::Path};

use serde_json::json;

use super::{EXTENSION_MARK, MARK, Package, cargo_toml, identifier};
use crate::parse::{foreign, tree::Tree};

/// The packages of hpc/kraken and kraken-layercake whose work is built in, and what does it.
const BUILT_IN: [(&[&str], &str); 6] = [
    (&["restapi", "websocket"], "the legacy API; see [old] in the configuration"),
    (&["ipv4"], "the paths below /ipv4"),
    (&["pxe", "pxeboot"], "network boot; see [boot] in the configuration"),
    (&["ipmipower", "ipmi", "powermancontrol", "powerman", "powerapi"], "the module power"),
    (&["imageapi"], "kraken image add, and /image; settings of ImageAPI have no effect"),
    (&["hostthermaldiscovery", "hostthermal"], "the module thermal"),
];

/// Finds the generated package with an import path, in the app's folder or up to two above it.
/// Returns its name and its relative path.
fn locate(folder: &Path, sort: &str, url: &str) -> Option<(String, String)> {
    let tails = url.match_indices('/').map(|(at, _)| url[at + 1..].to_owned());
    let tails: Vec<_> = tails.chain([format!("{sort}s/{}", url.rsplit('/').next()?)]).collect();
    let mut paths = ["", "../", "../../"]
        .iter()
        .flat_map(|up| tails.iter().map(move |tail| format!("{up}{tail}")));
    paths.find_map(|path| Some((package_in(&folder.join(&path), url)?, path)))
}

/// The name of the Cargo package in a folder, if a definition there has this import path.
fn package_in(folder: &Path, url: &str) -> Option<String> {
    let is_definition = |file: &Path| {
        let is_yaml = file.extension().is_some_and(|it| it == "yaml" || it == "yml");
        let definition = is_yaml.then(|| foreign::document(&fs::read(file).ok()?).ok()).flatten();
        definition.is_some_and(|it| it.require_text("package_url") == Ok(url))
    };
    fs::read_dir(folder).ok()?.flatten().find(|it| is_definition(&it.path()))?;
    let cargo = fs::read_to_string(folder.join("Cargo.toml")).ok()?;
    let name = cargo.lines().find_map(|it| it.strip_prefix("name")?.split('"').nth(1))?;
    Some(name.to_owned())
}

/// The calls that return the modules of a package.
fn factories_of(name: &str, folder: &Path) -> Vec<String> {
    let library = fs::read_to_string(folder.join("src/lib.rs")).unwrap_or_default();
    let further = library.lines().filter_map(|it| {
        Some(format!("{}::", it.strip_prefix("pub mod ")?.strip_suffix(EXTENSION_MARK)?))
    });
    let all = [String::new()].into_iter().chain(further);
    all.map(|module| format!("{}::{module}factory()", name.replace('-', "_"))).collect()
}

/// Generates an app in `folder`. `kraken` is the Cargo dependency.
pub fn generate(text: &str, folder: &Path, kraken: &str) -> Result<Package, String> {
    let definition = foreign::document(text.as_bytes())?;
    definition.allow_keys(&["name", "version", "extensions", "modules", "pprof"])?;
    let name = identifier(definition.require_text("name")?, definition.require("name")?)?
        .replace('.', "-");
    let mut package = Package { name: name.clone(), ..Package::default() };
    let mut cargo = vec![
        format!("# {MARK} app generate. Remove this line to keep your changes.\n"),
        cargo_toml(&format!("{name}-app"), kraken),
    ];
    let mut version = vec![format!(
        "{name} version: {}",
        definition.require_text("version").unwrap_or("unknown")
    )];
    let mut factories = Vec::new();
    for sort in ["extension", "module"] {
        version.push(format!("this kraken is built with {sort}s:"));
        let list = definition.get(&format!("{sort}s"));
        if let Some(wrong) = list.filter(|it| it.text().is_some() || !it.entries().is_empty()) {
            return Err(wrong.error(format_args!("{sort}s must be a list")));
        }
        for item in list.map_or_default(Tree::items) {
            let url = item.text().unwrap_or_default();
            let last = url.rsplit('/').next().unwrap_or_default();
            let is_upstream =
                ["github.com/kraken-hpc/", "github.com/hpc/"].iter().any(|it| url.starts_with(it));
            if let Some((name, path)) = locate(folder, sort, url) {
                if cargo.iter().any(|it| it.starts_with(&format!("{name} ="))) {
                    return Err(item.error(format_args!("two packages would be called {name}")));
                }
                cargo.push(format!("{name} = {{ path = {} }}\n", json!(path)));
                factories.extend(factories_of(&name, &folder.join(&path)));
            } else if let Some((_, ours)) =
                BUILT_IN.iter().find(|it| is_upstream && it.0.contains(&last))
            {
                package.notes.push(format!("{last} is built in: {ours}"));
            } else {
                return Err(item.error(format_args!(
                    "{url} is not built in, and Go cannot be linked; run kraken {sort} generate \
                     in {sort}s/{last}, or remove it"
                )));
            }
            version.push(format!("\t{url}"));
        }
    }
    if definition.require_text("pprof") == Ok("true") {
        package.notes.push("not translated: pprof; profile with perf".to_owned());
    }
    cargo.push(format!("\n[[bin]]\nname = \"{name}\"\npath = \"src/main.rs\"\n"));
    package.files.push(("Cargo.toml".to_owned(), cargo.concat()));
    let version = format!("{:?}", version.join("\n"));
    package.add(
        "src/main.rs",
        include_str!("templates/main.txt"),
        &[("version", &version), ("factories", &factories.join(", "))],
    );
    Ok(package)
}
