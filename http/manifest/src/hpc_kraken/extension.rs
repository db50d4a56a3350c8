//! `extension.yaml` becomes a module that only declares paths.

use super::{
    EXTENSION_MARK, Package, camel_case, cargo_toml, crate_name, identifier, package_name, words,
};
use crate::parse::{foreign, tree::Tree};

/// Generates an extension in a folder that may have a `src/lib.rs`. If that `library` is of another
/// extension, this one gets a file of its own. `kraken` is the Cargo dependency.
pub fn generate(text: &str, kraken: &str, library: Option<&str>) -> Result<Package, String> {
    let definition = foreign::document(text.as_bytes())?;
    definition.allow_keys(&[
        "package_url",
        "package_name",
        "proto_name",
        "name",
        "custom_types",
    ])?;
    let message = identifier(definition.require_text("name")?, definition.require("name")?)?;
    let group = identifier(
        definition.require_text("proto_name").unwrap_or(package_name(&definition)?),
        &definition,
    )?;
    let mut package =
        Package { name: format!("{}.{message}", camel_case(group)), ..Package::default() };
    let types = definition.get("custom_types").map_or_default(Tree::items).iter();
    let mut fields = types
        .map(|it| identifier(it.text().unwrap_or_default(), it))
        .collect::<Result<Vec<_>, _>>()?;
    if fields.is_empty() {
        fields.push(message);
    }
    let paths: Vec<_> = fields
        .iter()
        .map(|field| {
            let path =
                format!("/{}/{}{}", group.to_lowercase(), field[..1].to_lowercase(), &field[1..]);
            format!("\n{:12}.path(PathSpec::input({path:?}, Type::Text))", "")
        })
        .collect();
    let name = words(&package.name).join("-");
    package.files.push((
        "Cargo.toml".to_owned(),
        cargo_toml(&crate_name(&definition, "extension")?, kraken),
    ));
    let mut file = "lib".to_owned();
    if library.is_some_and(|it| !it.contains(&format!("\"{name}\""))) {
        file = format!("{}_extension", words(message).join("_"));
        package.library_line = Some(format!("pub mod {file}{EXTENSION_MARK}"));
    }
    package.add(
        &format!("src/{file}.rs"),
        include_str!("templates/extension.txt"),
        &[("name", &name), ("paths", &paths.concat())],
    );
    Ok(package)
}
