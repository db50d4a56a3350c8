//! Records the commit and the repository that the program is built from.

use std::{env, fs, path::Path, process::Command};

const SHORT: usize = 10;

fn git(arguments: &[&str]) -> Option<String> {
    // A repository further up would be somebody else's.
    let output = Command::new("git").arg("--git-dir=.git").args(arguments).output().ok()?;
    let said = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| said.trim().to_owned())
}

/// As `cargo package` has noted it.
fn packaged() -> Option<String> {
    let noted = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    noted.split('"').skip_while(|word| *word != "sha1").nth(2).map(str::to_owned)
}

/// The URL that this checkout came from, or else its own.
fn repository() -> Option<String> {
    let own = || git(&["rev-parse", "HEAD"]).and(env::var("CARGO_MANIFEST_DIR").ok());
    let mut url = git(&["remote", "get-url", "origin"]).or_else(own)?;
    // `cargo install --git` builds a clone of its cache, which knows the URL.
    if Path::new(".cargo-ok").exists() {
        let cache = Path::new(url.trim_start_matches("file://"));
        let fetched = fs::read_to_string(cache.join("FETCH_HEAD")).ok()?;
        fetched.lines().next()?.split_whitespace().last()?.clone_into(&mut url);
    }
    Some(match url.split_once("://") {
        // A token must not end up in the binary.
        Some((scheme @ ("http" | "https"), rest)) => {
            format!("{scheme}://{}", rest.rsplit('@').next()?)
        }
        Some(_) => url,
        None if url.starts_with('/') => format!("file://{url}"),
        None => url.split_once(':').map(|(host, path)| format!("ssh://{host}/{path}"))?,
    })
}

fn main() {
    println!("cargo::rerun-if-env-changed=SOURCE_REPOSITORY");
    let repository = env::var("SOURCE_REPOSITORY").ok().or_else(repository).unwrap_or_default();
    println!("cargo::rustc-env=BUILT_FROM_REPOSITORY={repository}");
    println!("cargo::rerun-if-changed=build.rs");
    for file in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", file]);
        if let Some(path) = path.filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    // `cargo package` shares this script's output with the checkout, which lacks the file.
    if packaged().is_some() {
        println!("cargo::rerun-if-changed=.cargo_vcs_info.json");
    }
    let commit = packaged().or_else(|| git(&["rev-parse", "HEAD"])).unwrap_or_default();
    println!("cargo::rustc-env=KRAKEN_COMMIT={}", commit.get(..SHORT).unwrap_or("unknown"));
}
