//! `kraken schema`.

use std::path::PathBuf;

use kraken_manifest::offline;
use kraken_modules::Plugins;

use super::validate::built_in_modules;
use crate::{
    cli::manifests::Manifests,
    exit::Failure,
    terminal::{console::Console, output::json},
};

/// Print the JSON Schema of manifests for an editor, without a server
///
/// It knows the modules of this binary. The editor then completes and checks kinds, paths and
/// values.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Also include the modules that this file or folder declares; may be repeated
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
}

impl Args {
    pub(crate) fn run(self, plugins: Plugins, console: &Console) -> Result<(), Failure> {
        let manifests = (!self.file.is_empty()).then(|| Manifests::read(&self.file)).transpose()?;
        let bundle = manifests.map(|it| it.bundle);
        let text = bundle.as_ref().map(|it| it.text.as_str());
        match offline::schema(text, built_in_modules(plugins)?) {
            Ok(schema) => console.print(json(&schema)?),
            Err(faults) => Err(Failure::failed(bundle.unwrap_or_default().describe(&faults))),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use serde_json::{Value as Json, json};

    use super::*;

    fn checker() -> impl Fn(&Json) -> Result<(), String> {
        let schema = offline::schema(None, built_in_modules(Plugins::default()).unwrap()).unwrap();
        let (mut compiler, mut schemas) = (boon::Compiler::new(), boon::Schemas::new());
        compiler.add_resource("http://localhost/schema", schema).unwrap();
        let index = compiler.compile("http://localhost/schema", &mut schemas).unwrap();
        move |manifest| schemas.validate(manifest, index).map_err(|error| format!("{error:#}"))
    }

    /// The YAML files below a folder, and the YAML blocks of its pages.
    fn texts(folder: &Path, found: &mut Vec<(PathBuf, String)>) {
        for path in fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()) {
            match path.extension().and_then(|it| it.to_str()) {
                _ if path.is_dir() => texts(&path, found),
                Some("yaml") => found.push((path.clone(), fs::read_to_string(&path).unwrap())),
                Some("md") => {
                    let page = fs::read_to_string(&path).unwrap();
                    let blocks = page.split("```yaml").skip(1).filter_map(|it| {
                        Some(it.split_once('\n')?.1.split("```").next()?.to_owned())
                    });
                    found.extend(blocks.map(|it| (path.clone(), it)));
                }
                _ => {}
            }
        }
    }

    #[test]
    fn every_example_with_built_in_paths_fits_the_schema() {
        let (fits, mut found, mut checked) = (checker(), Vec::new(), 0);
        for folder in ["examples", "docs"] {
            texts(&Path::new(env!("CARGO_MANIFEST_DIR")).join(folder), &mut found);
        }
        let mut refused = Vec::new();
        for (path, text) in found {
            let documents: Vec<Json> = serde_saphyr::from_multiple(&text).unwrap_or_default();
            // The tests of a module have a kind and a Cfg too, and steps.
            let is_ours = |it: &&Json| {
                it.get("cfg").and(it.get("kind")).is_some() && it.get("steps").is_none()
            };
            for document in documents.iter().filter(is_ours) {
                checked += 1;
                let modules = || built_in_modules(Plugins::default()).unwrap();
                let faults =
                    || offline::validate(&document.to_string(), modules(), kraken_modules::check);
                let needs_module = || format!("{:?}", faults()).contains("no extension declares");
                let why = fits(document).err().filter(|_| !needs_module());
                refused.extend(why.map(|why| format!("{}: {why}", path.display())));
            }
        }
        assert!(refused.is_empty(), "{}", refused.join("\n"));
        assert!(checked > 30, "only {checked} manifests were found");
    }

    #[test]
    fn the_schema_of_profiles_takes_short_forms_and_finds_typos() {
        let fits = checker();
        for (node, is_valid) in [
            (
                json!({ "packages": { "jq": null, "vi": {} }, "vars": { "a b": [{ "c": null }] } }),
                true,
            ),
            (json!({ "sysctl": { "vm.swappiness": { "value": 10, "when": ["a", "b"] } } }), true),
            (json!({ "units": { "a": { "state": "{{ vars.state }}", "forEach": [1] } } }), true),
            (json!({ "ansible": { "a": { "module": "ping", "args": { "data": 1 } } } }), true),
            (json!({ "boot": { "args": ["quiet"] } }), true),
            (json!({ "units": { "a": { "state": "started" } } }), false),
            (json!({ "files": { "motd": { "contnet": "x" } } }), false),
            (json!({ "packages": ["jq"] }), false),
        ] {
            let profile = json!({ "kind": "profile", "name": "p", "cfg": { "node": node } });
            assert_eq!(fits(&profile).is_ok(), is_valid, "{profile}: {:?}", fits(&profile));
            assert_eq!(fits(&json!([profile])).is_ok(), is_valid);
        }
    }
}
