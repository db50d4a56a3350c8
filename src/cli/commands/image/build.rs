//! `kraken image add` and `kraken image exec`: make the next image of a name.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use kraken_client::Client;
use kraken_engine::model::id::Name;
use kraken_provision::image::{Cards, Parts, chroot, losses::Loss, missing_here, root};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::workspace::Workspace;
use crate::{
    cli::selection::name_of,
    exit::Failure,
    remote::images::{self, ROOT, meter},
    runtime::on_tokio,
    terminal::console::Console,
};

/// The first process of a machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Init {
    /// Kraken, which starts only the agent
    #[default]
    Kraken,
    /// The systemd of the root file system, on that file system's own kernel
    Systemd,
}

/// How an image with systemd was made. It is stored with the image.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Recipe {
    init: Init,
    kernel: String,
    /// Whether the kernel stays when a newer one is installed.
    pinned: bool,
    drivers: Vec<String>,
}

/// Build an image, store it on all members, and name it NAME-1, NAME-2 and so on
///
/// It holds a kernel with the drivers of its network cards, a shell, the agent and, where FROM is
/// given, a root file system in which the agent and its services run.
#[derive(Debug, clap::Args)]
pub(crate) struct Add {
    /// The name, to which a number is added
    #[arg(value_name = "NAME")]
    name: Name,
    /// The root file system: a folder, a squashfs, a tar or cpio archive, an OCI layout, or
    /// docker://REGISTRY/IMAGE
    #[arg(value_name = "FROM", required_if_eq("init", "systemd"))]
    from: Option<PathBuf>,
    /// The first process of a machine
    #[arg(long, value_enum, default_value_t)]
    init: Init,
    /// Where boot/vmlinuz-* and lib/modules are: a folder in which a kernel's package was unpacked
    #[arg(long, value_name = "FOLDER", default_value = "/")]
    kernel: PathBuf,
    /// The kernel to boot, as `uname -r` prints it; the newest by default
    #[arg(long, value_name = "RELEASE")]
    kernel_version: Option<String>,
    /// Additional kernel drivers that every machine loads: nfs,nfsv4,xfs
    #[arg(long = "driver", value_name = "NAME", value_delimiter = ',')]
    drivers: Vec<String>,
    /// Leave out metadata that an image cannot store, instead of refusing FROM
    #[arg(long, value_name = "WHAT", value_delimiter = ',', requires = "from")]
    discard: Vec<Loss>,
}

/// Run a command in a copy of an image, and add the result as the next version
///
/// It needs root. If the command fails, no image is added.
#[derive(Debug, clap::Args)]
pub(crate) struct Exec {
    /// The image, such as compute-3, or compute for its latest version
    #[arg(value_name = "NAME", value_parser = name_of::<Name>("image"))]
    name: Name,
    /// Change the first process of a machine
    #[arg(long, value_parser = ["systemd"])]
    init: Option<String>,
    /// The kernel to boot, as `uname -r` prints it; needs an image with systemd
    #[arg(long, value_name = "RELEASE")]
    kernel_version: Option<String>,
    /// Leave out metadata that an image cannot store, instead of refusing the result
    #[arg(long, value_name = "WHAT", value_delimiter = ',')]
    discard: Vec<Loss>,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

fn pack(from: &Path, folder: &Path, discard: &[Loss], console: &Console) -> Result<(), Failure> {
    let discarded = root::pack(from, &folder.join(ROOT), discard, &mut meter(console))?;
    for what in discarded {
        console.note(format!("warning: discarded {what}"));
    }
    Ok(())
}

impl Recipe {
    /// Makes the kernel and the initrd: of `parts`, or else of the packed root file system.
    /// Returns the Cfg of the image without its files.
    fn make(
        mut self,
        parts: Option<Parts>,
        release: Option<String>,
        (folder, console): (&Path, &Console),
    ) -> Result<Json, Failure> {
        let mut parts = parts.map_or_else(
            || Parts::of_distribution(&folder.join(ROOT), &folder.join("parts")),
            Ok,
        )?;
        if let Some(release) = release.or(self.pinned.then_some(self.kernel)) {
            parts.select(&release)?;
            self.pinned = true;
        }
        (self.kernel, parts.drivers) = (parts.release().to_owned(), self.drivers.clone());
        console.note(format!("its kernel is {}", self.kernel));
        if folder.join(ROOT).exists() {
            parts.check_root_drivers()?;
        }
        parts.make(Cards::All, folder)?;
        Ok(if self.init == Init::Systemd { json!({ "recipe": self }) } else { json!({}) })
    }
}

fn publish(
    client: &Client,
    name: &Name,
    (folder, cfg): (&Path, Json),
    console: &Console,
) -> Result<(), Failure> {
    let name = on_tokio(images::publish(client, name, (folder, cfg), console))?;
    console.print(format!("{name} is added; to use it: kraken set NODE image={name}"))
}

impl Add {
    pub(super) fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let parts = match self.init {
            Init::Kraken => {
                Some(Parts::find(&self.kernel).map_err(|missing| missing_here(&[missing]))?)
            }
            Init::Systemd if self.kernel == Path::new("/") => None,
            Init::Systemd => {
                return Err(Failure::usage("--init systemd boots the kernel in FROM")
                    .hint("remove --kernel"));
            }
        };
        let workspace = Workspace::create()?;
        let folder = workspace.path();
        console.note("building the image");
        // First, as it may be refused.
        if let Some(mut from) = self.from {
            if let Some(reference) = from.to_str().filter(|it| it.starts_with("docker://")) {
                root::pull(reference, &folder.join("layout"))?;
                from = folder.join("layout");
            }
            pack(&from, folder, &self.discard, console)?;
        }
        let recipe = Recipe { init: self.init, drivers: self.drivers, ..Recipe::default() };
        publish(
            client,
            &self.name,
            (folder, recipe.make(parts, self.kernel_version, (folder, console))?),
            console,
        )
    }
}

impl Exec {
    pub(super) fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (family, mut cfg) = on_tokio(images::find(client, &self.name))?;
        let mut recipe = Recipe::deserialize(&cfg["recipe"]).unwrap_or_default();
        recipe.init = self.init.map_or(recipe.init, |_| Init::Systemd);
        if self.kernel_version.is_some() && recipe.init != Init::Systemd {
            return Err(Failure::usage("--kernel-version needs --init systemd"));
        }
        if cfg[ROOT].is_null() {
            return Err(Failure::failed(format!("{} has no root file system", self.name))
                .hint("add one: kraken image add NAME FROM"));
        }
        if !rustix::process::geteuid().is_root() {
            return Err(Failure::usage("image exec needs root, to keep the owners of files"));
        }
        let workspace = Workspace::create()?;
        let (folder, tree) = (workspace.path(), workspace.path().join("tree"));
        on_tokio(images::download(client, &cfg[ROOT], &folder.join(ROOT), console))?;
        root::unpack(&folder.join(ROOT), &tree, &[])?;
        let status = chroot::run(&tree, &self.command)?;
        if !status.success() {
            return Err(Failure::failed(format!(
                "the command failed ({status}); no image was added"
            )));
        }
        let added = pack(&tree, folder, &self.discard, console).and_then(|()| {
            if recipe.init == Init::Systemd {
                cfg = recipe.make(None, self.kernel_version, (folder, console))?;
            }
            publish(client, &family, (folder, cfg), console)
        });
        added.map_err(|failure| {
            workspace.keep();
            failure.also_hint(format!(
                "the result is kept for `kraken image add` in {}",
                tree.display()
            ))
        })
    }
}
