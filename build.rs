//! Tells the program the commit that it is built from.

use std::{fs, path::Path, process::Command};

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

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    for file in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", file]);
        if let Some(path) = path.filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    let commit = packaged().or_else(|| git(&["rev-parse", "HEAD"])).unwrap_or_default();
    println!("cargo::rustc-env=KRAKEN_COMMIT={}", commit.get(..SHORT).unwrap_or("unknown"));
}
