//! The files of a new module: an example under another name, and the SDK of its language.

use std::{
    fs::{self, File},
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

use anyhow::Context as _;

use super::{MANIFEST, TEST};
use crate::exit::Failure;

// The SDKs are reached through links: Cargo packs nothing from the folder of another package.
macro_rules! source {
    ($path:literal) => {
        include_str!(concat!("../../", $path))
    };
}

/// The versions that this release is built and tested with.
pub(crate) const LOCK: &str = source!("Cargo.lock");
const RUST_SDK: [(&str, &str); 6] = [
    ("agent", source!("packaging/sdk/rust/agent.rs")),
    ("error", source!("packaging/sdk/rust/error.rs")),
    ("lib", source!("packaging/sdk/rust/lib.rs")),
    ("object", source!("packaging/sdk/rust/object.rs")),
    ("server", source!("packaging/sdk/rust/server.rs")),
    ("task", source!("packaging/sdk/rust/task.rs")),
];
const SDK_PACKAGE: &str = concat!(
    "[package]\nname = \"kraken-module\"\nversion = \"",
    env!("CARGO_PKG_VERSION"),
    r#""
edition = "2024"
license = "Apache-2.0"

[dependencies]
rustix = { version = "1", features = ["stdio"] }
serde = { version = "1", features = ["derive"] }
serde_json = "1"
tokio = { version = "1", features = ["io-util", "macros", "net", "rt", "sync", "time"] }
"#
);
const PACKAGE: &str = r#"[package]
name = "thermostat"
edition = "2024"

[dependencies]
kraken-module = { path = "kraken-module" }
serde = { version = "1", features = ["derive"] }

[profile.release]
strip = true

# A workspace of its own, wherever it lies.
[workspace]
"#;
const RUST_PROGRAM: &str = "build: [cargo, build, --release, --target-dir, target]
  run: [./target/release/thermostat]
  files: [target/release/thermostat, sensor]";

/// A language in which modules are programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Language {
    Python,
    Rust,
    Bash,
}

/// Paths with their texts.
pub(crate) type Files = Vec<(String, String)>;

/// The files of a module. The first is its program.
pub(crate) fn files(name: &str, language: Language) -> Files {
    let (run, own): (_, &[(&str, &str)]) = match language {
        Language::Python => (
            "run: [./main.py]",
            &[
                ("main.py", source!("examples/thermostat/thermostat.py")),
                ("kraken_module.py", source!("packaging/sdk/python/kraken_module.py")),
            ],
        ),
        Language::Bash => (
            "run: [./main.sh]",
            &[
                ("main.sh", source!("examples/thermostat/thermostat.sh")),
                ("kraken_module.sh", source!("packaging/sdk/bash/kraken_module.sh")),
            ],
        ),
        Language::Rust => (
            RUST_PROGRAM,
            &[
                ("src/main.rs", source!("examples/thermostat/thermostat.rs")),
                ("Cargo.toml", PACKAGE),
                ("Cargo.lock", LOCK),
                ("kraken-module/Cargo.toml", SDK_PACKAGE),
            ],
        ),
    };
    let manifest =
        source!("examples/thermostat/module.yaml").replace("run: [./thermostat.py]", run);
    let common = [
        (MANIFEST, manifest.as_str()),
        (TEST, source!("examples/thermostat/test.yaml")),
        ("sensor", source!("examples/thermostat/sensor")),
    ];
    let named = own
        .iter()
        .chain(&common)
        .map(|(path, text)| ((*path).to_owned(), text.replace("thermostat", name)));
    let sdk = RUST_SDK.iter().filter(|_| language == Language::Rust);
    named
        .chain(sdk.map(|(file, text)| (format!("kraken-module/src/{file}.rs"), (*text).to_owned())))
        .collect()
}

/// The files of a resource type.
pub(crate) fn resource_files(name: &str, language: Language) -> Result<Files, Failure> {
    let program = match language {
        Language::Python => source!("examples/rules/main.py"),
        Language::Bash => source!("examples/rules/main.sh"),
        Language::Rust => {
            return Err(Failure::usage("a resource type in Rust is compiled into Kraken")
                .hint("leave out --lang"));
        }
    };
    let mut manifest = source!("examples/rules/module.yaml").to_owned();
    if language == Language::Bash {
        manifest = manifest.replace("main.py]\n  parallel: 8", "main.sh]");
    }
    let mut all: Files = files(name, language).into_iter().take(2).collect();
    program.clone_into(&mut all[0].1);
    let rest = [(MANIFEST, &*manifest), (TEST, source!("examples/rules/test.yaml"))];
    all.extend(rest.map(|(path, text)| (path.to_owned(), text.replace("rules", name))));
    Ok(all)
}

/// Writes new files into a folder.
pub(crate) fn write(folder: &Path, files: &Files) -> Result<(), Failure> {
    for (path, text) in files {
        let (file, mode) = (folder.join(path), if text.starts_with("#!") { 0o777 } else { 0o666 });
        let write = || {
            fs::create_dir_all(file.with_file_name(""))?;
            File::options()
                .write(true)
                .create_new(true)
                .mode(mode)
                .open(&file)?
                .write_all(text.as_bytes())
        };
        write().with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}
