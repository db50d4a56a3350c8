//! `kraken module new`: copies one of the tested examples under another name.

use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::{
    exit::Failure,
    package::template::{self, LOCK, Language},
    terminal::console::Console,
};

/// The resource type that is copied.
const RULES: &str = include_str!("../../../../examples/rules.rs");
/// What the examples have, and a library does not.
const MAIN: &str = "\nfn main() -> std::process::ExitCode {\n    kraken::run([factory()])\n}\n";
/// The actor that is copied.
const SKELETON: &str = include_str!("../../../../examples/skeleton.rs");
/// By what a folder is known as the source of Kraken.
const MARK: &str = "actors/src/module.rs";
/// Longest name of a module that is made, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// Create a folder with a working module and its tests
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Its name: lower case letters, digits and `-`
    #[arg(value_parser = read_name)]
    name: String,
    /// The language of a module program [default: an actix actor that is compiled into Kraken]
    #[arg(long, conflicts_with_all = ["sdk", "git", "rev"])]
    lang: Option<Language>,
    /// Create a resource type, with named instances and settings
    #[arg(long)]
    resource: bool,
    /// The parent folder of the new module
    #[arg(long = "in", value_name = "FOLDER", default_value = ".")]
    parent: PathBuf,
    #[command(flatten)]
    source: Source,
}

// Where a package finds the crate `kraken`.
#[derive(Debug, clap::Args)]
pub(in crate::cli::commands) struct Source {
    /// A checkout of Kraken for an actor to depend on [default: the one that contains FOLDER]
    #[arg(long, value_name = "FOLDER", conflicts_with_all = ["git", "rev"])]
    sdk: Option<PathBuf>,
    /// The git repository of Kraken to depend on [default: the one this binary was built from]
    #[arg(long, value_name = "URL", value_parser = read_url)]
    git: Option<String>,
    /// The commit or tag in that repository [default: the one this binary was built from]
    #[arg(long)]
    rev: Option<String>,
}

/// A name that is one of a package, of a module and, in capitals, of a type.
pub(in crate::cli::commands) fn read_name(text: &str) -> Result<String, String> {
    let is_inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let begins = text.bytes().next().is_some_and(|byte| byte.is_ascii_lowercase());
    let is_name = begins && text.bytes().all(is_inner) && !text.ends_with('-');
    if !is_name || text.contains("--") || text.len() > NAME_BYTES_MAX {
        return Err("start with a lower case letter, then letters, digits and single -".to_owned());
    }
    let brought = [kraken_modules::builtin(), kraken_modules::on_request()].concat();
    let taken = brought.iter().any(|module| module.manifest().module == text)
        || ["modules", "programs", "node", "engine"].contains(&text);
    if taken {
        Err("this release has a built-in module of that name".to_owned())
    } else {
        Ok(text.to_owned())
    }
}

fn read_url(text: &str) -> Result<String, &'static str> {
    text.contains("://")
        .then(|| text.to_owned())
        .ok_or("write https://HOST/PATH, ssh://USER@HOST/PATH or file:///PATH")
}

impl Args {
    /// Makes it.
    pub(super) fn run(self, console: &Console) -> Result<(), Failure> {
        let name = &self.name;
        let (files, next) = if let Some(language) = self.lang {
            (
                if self.resource {
                    template::resource_files(name, language)?
                } else {
                    template::files(name, language)
                },
                "kraken module test\nthen run it in a fleet: kraken up --module .".to_owned(),
            )
        } else {
            let files = [
                ("Cargo.toml", manifest(name, &self.source.dependency(&self.parent)?)),
                ("Cargo.lock", LOCK.to_owned()),
                ("src/main.rs", MAIN.trim_start().replace("factory", "module::factory")),
                (
                    "module/Cargo.toml",
                    module_manifest(name, &self.source.of_crate(&self.parent, "/actors")?),
                ),
                ("module/src/lib.rs", source(name, self.resource)),
            ];
            let next = format!(
                "cargo test -p {name}-module\nthe project builds a complete kraken that \
                 includes the module {name}: cargo run -- up"
            );
            (files.map(|(path, text)| (path.to_owned(), text)).into(), next)
        };
        let folder = self.parent.join(&self.name);
        if folder.exists() {
            let words = format!("{} already exists", folder.display());
            return Err(
                Failure::failed(words).hint("give another name, or another folder with --in")
            );
        }
        template::write(&folder, &files)?;
        for (file, _) in &files {
            console.print(folder.join(file).display().to_string())?;
        }
        console.note(format!("now: cd {} && {next}", folder.display()));
        Ok(())
    }
}

impl Source {
    /// Where cargo finds Kraken: the keys of a dependency.
    pub(in crate::cli::commands) fn dependency(&self, parent: &Path) -> Result<String, Failure> {
        self.of_crate(parent, "")
    }

    /// The same for the crate in a folder of the checkout.
    fn of_crate(&self, parent: &Path, folder: &str) -> Result<String, Failure> {
        if let Some(path) =
            self.checkout(parent)?.filter(|_| self.git.is_none() && self.rev.is_none())
        {
            return Ok(format!("path = {}", quoted(&(path.to_string_lossy() + folder))));
        }
        let built_from = Some(env!("BUILT_FROM_REPOSITORY")).filter(|url| {
            !url.is_empty()
                && url.strip_prefix("file://").is_none_or(|path| Path::new(path).exists())
        });
        let git = self.git.as_deref().or(built_from).ok_or_else(|| {
            Failure::usage("the repository that this binary was built from is not available")
                .hint("name it with --git URL or --sdk FOLDER, or write a program: --lang python")
        })?;
        let rev = self.rev.as_deref().or(Some(env!("KRAKEN_COMMIT")).filter(|it| *it != "unknown"));
        let rev = rev.map_or_default(|rev| format!(", rev = {}", quoted(rev)));
        Ok(format!("git = {}{rev}", quoted(git)))
    }

    /// The checkout of Kraken that was named, or that contains the new package.
    fn checkout(&self, parent: &Path) -> Result<Option<PathBuf>, Failure> {
        let is_source = |folder: &Path| folder.join(MARK).is_file();
        if let Some(sdk) = &self.sdk {
            let sdk = sdk.canonicalize().unwrap_or_else(|_| sdk.clone());
            return if is_source(&sdk) {
                Ok(Some(sdk))
            } else {
                Err(Failure::usage(format!("{} is not the source of Kraken", sdk.display())))
            };
        }
        let parent =
            parent.canonicalize().with_context(|| format!("cannot use {}", parent.display()))?;
        Ok(parent.ancestors().find(|folder| is_source(folder)).map(Path::to_owned))
    }
}

fn source(name: &str, is_resource: bool) -> String {
    let (example, word) = if is_resource { (RULES, "rules") } else { (SKELETON, "skeleton") };
    let mut own = camel(name);
    if name != word && example.split(|it: char| !it.is_alphanumeric()).any(|it| it == own) {
        own.push_str("Module");
    }
    example.replace(MAIN, "").replace(word, name).replace(&camel(word), &own)
}

/// `door-lock` as `DoorLock`.
fn camel(name: &str) -> String {
    let word = |word: &str| {
        let mut chars = word.chars();
        let first = chars.next().map(|first| first.to_ascii_uppercase());
        first.into_iter().chain(chars).collect::<String>()
    };
    name.split('-').map(word).collect()
}

fn quoted(text: &str) -> toml::Value {
    text.into()
}

fn package(name: &str) -> String {
    format!(
        "[package]\nname = \"{name}\"\nversion = \"0.1.0\"\nedition = \"2024\"\npublish = false\n"
    )
}

fn manifest(name: &str, dependency: &str) -> String {
    format!(
        r#"{}
[dependencies]
kraken = {{ {dependency} }}
module = {{ package = "{name}-module", path = "module" }}

[workspace]
members = ["module"]
default-members = [".", "module"]

[profile.dev.package."*"]
debug = false
incremental = false
"#,
        package(name)
    )
}

fn module_manifest(name: &str, dependency: &str) -> String {
    format!(
        r#"{}
# Only the module interface, so that the tests build quickly.
[dependencies]
kraken = {{ package = "kraken-actors", {dependency} }}

[dev-dependencies]
kraken = {{ package = "kraken-actors", {dependency}, features = ["testing"] }}
"#,
        package(&format!("{name}-module"))
    )
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_packages_and_of_no_module_that_there_is() {
        for name in ["lamp", "door-lock", "a1"] {
            assert_eq!(read_name(name).as_deref(), Ok(name));
        }
        let long = "x".repeat(NAME_BYTES_MAX + 1);
        for name in ["", "Lamp", "1a", "a_b", "a-", "a--b", "../a", "service", &long] {
            assert!(read_name(name).is_err(), "{name}");
        }
        assert!(read_name(&"x".repeat(NAME_BYTES_MAX)).is_ok());
    }

    #[test]
    fn the_copy_has_its_own_name_throughout() {
        let source = source("door-lock", false);
        assert!(source.contains("struct DoorLock(Kit);") && source.contains("\"/door-lock\""));
        assert!(!source.to_lowercase().contains("skeleton"));
        let manifest: toml::Table =
            manifest("a", &format!("path = {}", quoted("/my \"src\""))).parse().unwrap();
        assert_eq!(manifest["dependencies"]["kraken"]["path"].as_str(), Some("/my \"src\""));
    }
}
