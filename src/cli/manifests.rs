//! The manifests that the option `-f` names: files, folders or standard input.

use std::path::{Path, PathBuf};

use kraken_client::{ApplyQuery, Client, Error};
use kraken_engine::model::id::Name;
use kraken_manifest::folder::{Bundle, ManifestFile, find_manifests};

use crate::{exit::Failure, package::Package, paths, remote::images, terminal::console::Console};

/// What to do with manifests that are too large for one write.
pub(super) const SPLIT_ADVICE: &str = "`kraken apply --parts` splits it into several writes, but \
    not with --set-name: for that, apply smaller folders, each with a new set name";

/// The set to which manifests belong.
#[derive(Debug, clap::Args)]
pub(super) struct SetArgs {
    /// Mark the created objects as part of this set
    #[arg(long, value_name = "NAME", requires = "file")]
    set_name: Option<Name>,
    /// Delete the objects that the set created and no longer contains
    #[arg(long, requires = "set_name")]
    prune: bool,
}

impl SetArgs {
    pub(super) fn query(&self) -> ApplyQuery {
        let mut query = ApplyQuery::default();
        (query.set, query.prune) = (self.set_name.clone().map(String::from), self.prune);
        query
    }
}

/// Manifests with their sources and programs, ready to be sent.
pub(super) struct Manifests {
    pub(super) bundle: Bundle,
    packages: Vec<Package>,
}

impl Manifests {
    pub(super) fn read(named: &[PathBuf]) -> Result<Self, Failure> {
        Self::read_for(named, false)
    }

    /// The same; with `in_parts` they need not fit one write.
    pub(super) fn read_for(named: &[PathBuf], in_parts: bool) -> Result<Self, Failure> {
        let mut files = Vec::new();
        for path in named {
            if path.is_dir() {
                files.extend(find_manifests(path).map_err(Failure::failed)?);
            } else {
                files.push(ManifestFile { path: path.clone(), text: read_text(path)? });
            }
        }
        let (mut bodies, mut packages) = (Vec::new(), Vec::new());
        for ManifestFile { path, text } in files {
            let package = Package::among(text, &path);
            bodies.push(ManifestFile { path, text: package.body(None)? });
            packages.push(package);
        }
        Ok(Self { bundle: Bundle::of(&bodies, in_parts).map_err(Failure::failed)?, packages })
    }

    /// Uploads the sources that are blobs, unless the member has them.
    pub(super) async fn upload(&self, client: &Client, console: &Console) -> Result<(), Failure> {
        for (path, blob) in self.bundle.blobs() {
            let sent = images::send(client, path, blob, console).await;
            sent.map_err(|it| it.within(format!("cannot upload {}", path.display())))?;
        }
        Ok(())
    }

    /// Prints the warnings about their sources.
    pub(super) fn warn(&self, console: &Console) {
        self.bundle.warnings.iter().map(String::as_str).for_each(console.warning_printer());
    }

    /// One file of module declarations, whose programs are built first.
    pub(super) async fn build(path: &Path) -> Result<Self, Failure> {
        let (package, mut bundle) = (Package::among(read_text(path)?, path), Bundle::default());
        package.build().await?;
        bundle.text = package.body(None)?;
        Ok(Self { bundle, packages: vec![package] })
    }

    /// For each program, the version that the fleet has and the one that it would get.
    pub(super) async fn versions(&self, client: &Client) -> Vec<String> {
        let mut versions = Vec::new();
        for package in &self.packages {
            versions.extend(package.versions(client).await);
        }
        versions
    }

    /// Names the file of a failure, if there is only one.
    pub(super) fn within(&self, failure: Failure) -> Failure {
        if let [only] = &self.packages[..] { failure.within(only.file.display()) } else { failure }
    }

    /// A server's error, with the files and lines of its faults.
    pub(super) fn failure(&self, error: Error) -> Failure {
        match (&error, error.code()) {
            (Error::Problem { problem, .. }, _)
                if self.packages.len() > 1 && !problem.faults.is_empty() =>
            {
                let words =
                    format!("{}; nothing was changed", self.bundle.describe(&problem.faults));
                Failure::new(Failure::from(error).exit(), words)
            }
            (_, Some("bad_body" | "invalid")) => self.within(error.into()),
            (_, Some("too_many")) if !error.to_string().contains("in parts") => error.into(),
            (_, Some("too_many" | "body_too_large")) => Failure::from(error).hint(SPLIT_ADVICE),
            _ => error.into(),
        }
    }
}

fn read_text(path: &Path) -> Result<String, Failure> {
    if path.as_os_str() == "-" { paths::input() } else { paths::text(path) }
}
