//! `kraken import ansible`: writes a site folder for an inventory and a playbook.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use kraken_engine::plan::catalog::Catalog;
use kraken_manifest::ansible::{Imported, Input, Translation, import};
use kraken_os::private;

use crate::{exit::Failure, terminal::console::Console};

/// The file of the site that lists what the import has printed.
const REPORT: &str = "leftovers.txt";

/// Write a site folder in observe mode for an Ansible playbook
///
/// It needs neither a cluster nor Ansible, and runs no task. What cannot be translated is listed
/// with its file and line, also in leftovers.txt. Vault values become references to secrets.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The playbook
    playbook: PathBuf,
    /// The inventory: a file in INI or YAML, or a folder of them
    #[arg(short, long, value_name = "PATH", required = true)]
    inventory: Vec<PathBuf>,
    /// The folder to create
    #[arg(long, value_name = "FOLDER")]
    out: PathBuf,
    /// A folder of roles or collections, besides the playbook's and Ansible's usual ones
    #[arg(long, value_name = "FOLDER")]
    roles_path: Vec<PathBuf>,
    /// Say that files which are encrypted as a whole have only variables named vault_*
    #[arg(long)]
    vault_names: bool,
}

/// Where Ansible looks by default, and by the `ansible.cfg` beside the playbook.
fn usual_paths(playbook: &Path) -> Vec<PathBuf> {
    let home = std::env::home_dir().unwrap_or_default();
    let config = fs::read_to_string(playbook.with_file_name("ansible.cfg")).unwrap_or_default();
    let settings = config.lines().filter_map(|it| it.split_once('='));
    let lists = settings
        .filter(|it| matches!(it.0.trim(), "roles_path" | "collections_path"))
        .map(|it| it.1);
    let usual =
        "~/.ansible/roles:/usr/share/ansible/roles:/etc/ansible/roles:~/.ansible/collections";
    let folder = |it: &str| {
        it.strip_prefix("~/")
            .map_or_else(|| playbook.with_file_name("").join(it), |it| home.join(it))
    };
    lists.chain([usual]).flat_map(|it| it.trim().split(':')).map(folder).collect()
}

fn report(imported: &Imported, folder: &Path) -> Vec<String> {
    let count = |of| imported.tasks.values().filter(|it| **it == of).count();
    let mut lines: Vec<String> =
        imported.leftovers.iter().map(|it| format!("not translated: {it}")).collect();
    lines.extend(imported.warnings.iter().map(|it| format!("warning: {it}")));
    let [native, module] = [Translation::Native, Translation::Module].map(count);
    lines.push(format!(
        "{} of {} tasks imported: {native} with native types, {module} with Ansible's modules",
        native + module,
        imported.tasks.len()
    ));
    lines.extend(
        imported.secrets.iter().map(|(name, it)| format!("next: kraken secret set {name}  # {it}")),
    );
    lines.extend(
        (module > 0)
            .then(|| "next: install ansible-core and your collections on the nodes".to_owned()),
    );
    lines.push(format!("next: sh {}", folder.join("labels.sh").display()));
    lines.push(format!("next: kraken apply -f {}, and kraken drift", folder.display()));
    lines
}

impl Args {
    pub(super) fn run(self, catalog: &Catalog, console: &Console) -> Result<(), Failure> {
        if self.out.exists() && !self.out.read_dir().is_ok_and(|mut it| it.next().is_none()) {
            return Err(Failure::failed(format!(
                "{} is not empty; name a new folder",
                self.out.display()
            )));
        }
        let search_paths = [self.roles_path, usual_paths(&self.playbook)].concat();
        let input = Input {
            playbook: self.playbook,
            inventories: self.inventory,
            search_paths,
            has_vault_names: self.vault_names,
        };
        let mut imported =
            import(&input, catalog, kraken_modules::check).map_err(Failure::failed)?;
        let lines = report(&imported, &self.out);
        imported.files.insert(REPORT.into(), (lines.join("\n") + "\n").into_bytes());
        // It gets copies of variables and sources that may be private.
        private::create_folder(&self.out)
            .and_then(|()| private::restrict(&self.out, private::CLOSED))
            .with_context(|| format!("cannot create {}", self.out.display()))?;
        for (name, bytes) in &imported.files {
            let path = self.out.join(name);
            let written =
                fs::create_dir_all(path.with_file_name("")).and_then(|()| fs::write(&path, bytes));
            written.with_context(|| format!("cannot write {}", path.display()))?;
        }
        for line in lines {
            console.note(line);
        }
        Ok(())
    }
}
