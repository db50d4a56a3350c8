//! `kraken app generate`, `module generate`, `module update` and `extension generate`.

use std::{fs, path::PathBuf};

use anyhow::Context as _;
use kraken_manifest::hpc_kraken::{self, MARK, Package};

use super::module::new::Source;
use crate::{
    exit::Failure,
    package::{
        built_in,
        template::{self, LOCK},
    },
    paths,
    terminal::console::Console,
};

const LIBRARY: &str = "src/lib.rs";

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The definition, if it does not have the usual name
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The folder to write to
    #[arg(short, long, value_name = "FOLDER", default_value = ".")]
    output: PathBuf,
    #[command(flatten)]
    source: Source,
}

fn is_generated(text: &str) -> bool {
    text.lines().next().is_some_and(|line| line.contains(MARK))
}

impl Args {
    pub(super) fn app(&self, console: &Console) -> Result<(), Failure> {
        let generate = |text: &str, kraken: &str| hpc_kraken::app(text, &self.output, kraken);
        self.run(("app", "kraken.yaml"), generate, console)
    }

    pub(super) fn module(&self, console: &Console) -> Result<(), Failure> {
        let generate = |text: &str, kraken: &str| hpc_kraken::module(text, &built_in(), kraken);
        self.run(("module", "module.yaml"), generate, console)
    }

    pub(super) fn extension(&self, console: &Console) -> Result<(), Failure> {
        let library = fs::read_to_string(self.output.join(LIBRARY)).ok();
        let generate =
            |text: &str, kraken: &str| hpc_kraken::extension(text, kraken, library.as_deref());
        self.run(("extension", "extension.yaml"), generate, console)
    }

    /// Adds a line to the end of the package's library, unless it has that.
    fn add_to_library(&self, line: &str, console: &Console) -> Result<(), Failure> {
        let path = self.output.join(LIBRARY);
        let text = paths::text(&path)?;
        if !text.lines().any(|it| it == line) {
            fs::write(&path, format!("{}\n\n{line}\n", text.trim_end()))
                .with_context(|| format!("cannot write {}", path.display()))?;
            console.note(format!("added it to {LIBRARY}; run kraken app generate again"));
        }
        Ok(())
    }

    fn run(
        &self,
        (sort, usual): (&str, &str),
        generate: impl Fn(&str, &str) -> Result<Package, String>,
        console: &Console,
    ) -> Result<(), Failure> {
        let file = self.config.clone().unwrap_or_else(|| usual.into());
        let text = paths::text(&file)?;
        // A module's Cargo.toml is written only once.
        let is_unused = sort != "app" && self.output.join("Cargo.toml").exists();
        let kraken =
            if is_unused { String::new() } else { self.source.dependency(".".as_ref())? };
        let Package { name, mut files, library_line, notes } =
            generate(&text, &kraken).map_err(|why| Failure::failed(why).within(file.display()))?;
        files.push(("Cargo.lock".to_owned(), LOCK.to_owned()));
        for (path, text) in files {
            let target = self.output.join(&path);
            if !target.exists() {
                template::write(&self.output, &vec![(path, text)])?;
            } else if is_generated(&text) && is_generated(&paths::text(&target)?) {
                fs::write(&target, text)
                    .with_context(|| format!("cannot write {}", target.display()))?;
            } else {
                console.note(format!("kept your {path}"));
            }
        }
        library_line.map_or(Ok(()), |it| self.add_to_library(&it, console))?;
        for note in notes {
            console.note(format!("{}: {note}", file.display()));
        }
        console.print(format!("{sort} \"{name}\" generated at \"{}\"", self.output.display()))
    }
}
