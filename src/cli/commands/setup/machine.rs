//! What setup reads and changes on this machine: files, folders and systemd.

use std::{
    fs::{self, File, Permissions},
    io::{self, ErrorKind, Read},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    path::Path,
    process::{Command, Stdio},
};

use anyhow::Context as _;
use kraken_actors::registrar::IDENTITY_FOLDER;
use kraken_engine::model::security::Class;
use kraken_identity::{fingerprint, token::JoinToken};
use kraken_os::atomic_file::Fresh;
use kraken_tls::{Options, Tls};
use nix::unistd::{Uid, User};

use super::{
    configuration::differences,
    refusal,
    role::{CONFIG_FOLDER, Role, STATE_FOLDER, TOKEN_FILE},
};
use crate::{
    config::{Config, Overrides, load},
    exit::Failure,
    paths,
    terminal::console::Console,
};

/// Where the units expect the program.
pub(super) const PROGRAM: &str = "/usr/local/bin/kraken";
const OWN_PROGRAM: &str = "/proc/self/exe";
/// Where packages install units.
const PACKAGE_UNITS: [&str; 2] = ["/lib/systemd/system", "/usr/lib/systemd/system"];
const LOCK_FILE: &str = "/run/kraken-setup.lock";

/// This machine, locked against a second setup.
pub(super) struct Machine<'a> {
    role: Role,
    console: &'a Console,
    /// Its configuration, unless it has none or only the placeholder of the package.
    pub(super) existing: Option<Existing>,
    needs_unit: bool,
    _lock: File,
}

/// A configuration file that was there before this run.
pub(super) struct Existing {
    pub(super) text: String,
    pub(super) config: Config,
}

/// Prints the files of `--dry-run`.
pub(super) fn preview(role: Role, config: &str, console: &Console) -> Result<(), Failure> {
    console.print(format!(
        "==> {} <==\n{config}\n==> {}, unless a package provides the unit <==\n{}",
        role.config_file().display(),
        role.unit_file().display(),
        role.unit_text()
    ))
}

/// Checks that `kraken setup COMMAND` can run here, and locks out a second setup.
pub(super) fn lock(command: &str) -> Result<File, Failure> {
    if !Uid::effective().is_root() {
        let remedy = "run it as root, or put sudo directly before `kraken`";
        return Err(refusal(format!("kraken setup {command} needs root"), remedy));
    }
    if !Path::new("/run/systemd/system").exists() {
        let remedy = "print the configuration with --dry-run, and use your own service manager";
        return Err(refusal("this machine does not run systemd", remedy));
    }
    let lock = File::create(LOCK_FILE).context(LOCK_FILE)?;
    if lock.try_lock().is_err() {
        return Err(refusal("another kraken setup is running", "wait until it has finished"));
    }
    Ok(lock)
}

impl<'a> Machine<'a> {
    /// Checks that the role can be installed here.
    pub(super) fn inspect(role: Role, console: &'a Console) -> Result<Self, Failure> {
        let lock = lock(role.command())?;
        let existing = read_config(role)?;
        let other = if role == Role::Server { Role::Agent } else { Role::Server };
        if existing.is_none() && read_config(other)?.is_some() {
            let (file, unit) = (other.config_file(), other.unit());
            return Err(refusal(
                format!("this machine already has {}", file.display()),
                format!(
                    "a member also manages its own machine, so a machine needs only one role\n\
                     to change it, run `systemctl disable --now {unit}` and remove that file"
                ),
            ));
        }
        Ok(Self { role, console, existing, needs_unit: needs_unit(role)?, _lock: lock })
    }

    /// Refuses if the existing configuration contradicts the wanted one.
    pub(super) fn check_config(&self, wanted: &str) -> Result<(), Failure> {
        let found = self.existing.as_ref().map(|it| differences(&it.text, wanted));
        let Some(found) = found.filter(|found| !found.is_empty()) else { return Ok(()) };
        let (file, unit) = (self.role.config_file(), self.role.unit());
        Err(refusal(
            format!("{} has other settings: {}", file.display(), found.join("; ")),
            format!(
                "nothing was changed; use the options of the first run, or edit the file and run \
                 `systemctl restart {unit}`"
            ),
        ))
    }

    /// Refuses if there is data without a configuration, other than what setup itself writes first.
    pub(super) fn check_data(&self, own: &str) -> Result<(), Failure> {
        let data = self.role.data_folder();
        let mut entries = fs::read_dir(&data).into_iter().flatten().flatten();
        let is_foreign = |name: &std::ffi::OsStr| name != own && name != "lost+found";
        if self.existing.is_some() || !entries.any(|entry| is_foreign(&entry.file_name())) {
            return Ok(());
        }
        Err(refusal(
            format!("{} has data from an earlier installation", data.display()),
            format!("to keep it, restore {}", self.role.config_file().display()),
        )
        .also_hint(self.start_over()))
    }

    /// Refuses if this machine is enrolled in another cluster than that of the token.
    pub(super) fn check_cluster(&self, token: &JoinToken) -> Result<(), Failure> {
        let folder = Some(self.role.data_folder().join(IDENTITY_FOLDER));
        let identity = Tls::open(Options { folder, ..Options::new("", Class::Leaf) });
        let keyring = identity.context("cannot read this machine's identity")?.keyring();
        let anchors = keyring.anchors();
        let mut known = anchors.former.iter().map(|former| &former.ca).chain([&anchors.ca]);
        if !keyring.is_certified() || known.any(|ca| fingerprint(ca) == token.ca) {
            return Ok(());
        }
        let cause = "this machine already belongs to a cluster, and the token is from another one";
        Err(refusal(cause, self.start_over()))
    }

    /// How to discard this installation.
    pub(super) fn start_over(&self) -> String {
        format!(
            "to start again, run `kraken setup uninstall --purge`, which deletes {} and {}",
            self.role.config_file().display(),
            self.role.data_folder().display()
        )
    }

    /// Creates the data folder. When it starts the unit, systemd sets the owner.
    pub(super) fn create_data_folder(&self) -> Result<(), Failure> {
        create_folder(Path::new(STATE_FOLDER), 0o755)?;
        create_folder(
            &self.role.data_folder(),
            if self.role == Role::Server { 0o700 } else { 0o711 },
        )
    }

    /// Installs the program, the unit and the configuration, where they are missing.
    pub(super) fn install(&self, config: &str) -> Result<(), Failure> {
        if self.needs_unit {
            if !Path::new(PROGRAM).exists() {
                create_folder(Path::new("/usr/local/bin"), 0o755)?;
                let program = File::open(OWN_PROGRAM).context(OWN_PROGRAM)?;
                self.write(Path::new(PROGRAM), program, 0o755)?;
            }
            self.write(&self.role.unit_file(), self.role.unit_text().as_bytes(), 0o644)?;
        }
        if self.existing.is_none() {
            create_folder(Path::new(CONFIG_FOLDER), 0o755)?;
            self.write(&self.role.config_file(), config.as_bytes(), 0o644)?;
        }
        systemctl(&["daemon-reload"]).map(drop)
    }

    /// Writes a file and reports it.
    pub(super) fn write(&self, file: &Path, content: impl Read, mode: u32) -> Result<(), Failure> {
        write_atomically(file, content, mode, None)?;
        self.console.note(format!("wrote {}", file.display()));
        Ok(())
    }

    /// Writes the token, readable only by the user of the unit.
    pub(super) fn write_token(&self, token: &JoinToken) -> Result<(), Failure> {
        let name = systemctl(&["show", "--value", "--property=User", &self.role.unit()])?;
        let user = User::from_name(&name).ok().flatten().map(|user| user.uid.as_raw());
        let text = format!("{token}\n");
        write_atomically(Path::new(TOKEN_FILE), text.as_bytes(), 0o600, user.or(name.parse().ok()))
    }

    /// Starts the unit, now and at each boot. A running one is left alone.
    pub(super) fn start(&self) -> Result<(), Failure> {
        let unit = self.role.unit();
        systemctl(&["enable", "--now", &unit]).map_err(|failure| failure.hint(self.diagnose()))?;
        self.console.note(format!("{unit} is running"));
        Ok(())
    }

    /// Starts the unit anew, now and at each boot.
    pub(super) fn restart(&self) -> Result<(), Failure> {
        systemctl(&["restart", &self.role.unit()]).map_err(|it| it.hint(self.diagnose()))?;
        self.start()
    }

    /// Where to find out why the unit does not work.
    pub(super) fn diagnose(&self) -> String {
        let unit = self.role.unit();
        format!("find the cause with `kraken doctor` and `journalctl -u {unit}`, then try again")
    }
}

fn read_config(role: Role) -> Result<Option<Existing>, Failure> {
    let file = role.config_file();
    if file.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        return Ok(None);
    }
    let text = paths::text(&file)?;
    if role.is_placeholder(&text) {
        return Ok(None);
    }
    let config = load(Some(&file), Overrides::default())
        .map_err(|error| refusal(error, "correct the file, or move it aside"))?;
    Ok(Some(Existing { text, config }))
}

/// Whether setup has to install the unit. One that exists is kept if it reads the same
/// configuration file.
fn needs_unit(role: Role) -> Result<bool, Failure> {
    let name = format!("{}.service", role.unit());
    let packaged = PACKAGE_UNITS.iter().map(|folder| Path::new(folder).join(&name));
    if let Some(unit) = [role.unit_file()].into_iter().chain(packaged).find(|unit| unit.exists()) {
        let config = role.config_file().display().to_string();
        if paths::text(&unit)?.contains(&config) {
            return Ok(false);
        }
        let cause = format!("{} is masked, or does not use {config}", unit.display());
        return Err(refusal(cause, "move that unit aside, and try again"));
    }
    if Path::new(PROGRAM).exists() && !is_this_program(PROGRAM).context(PROGRAM)? {
        let remedy = format!("run setup with {PROGRAM}, or replace that file with this program");
        return Err(refusal(format!("{PROGRAM} is another program than this one"), remedy));
    }
    Ok(true)
}

fn is_this_program(file: &str) -> io::Result<bool> {
    let (one, own) = (fs::metadata(file)?, fs::metadata(OWN_PROGRAM)?);
    Ok((one.dev(), one.ino()) == (own.dev(), own.ino())
        || one.len() == own.len() && fs::read(file)? == fs::read(OWN_PROGRAM)?)
}

/// The mode does not depend on the umask, because the member may run as another user.
fn create_folder(folder: &Path, mode: u32) -> Result<(), Failure> {
    if !folder.exists() {
        fs::create_dir_all(folder)
            .and_then(|()| fs::set_permissions(folder, Permissions::from_mode(mode)))
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    Ok(())
}

fn write_atomically(
    file: &Path,
    mut content: impl Read,
    mode: u32,
    owner: Option<u32>,
) -> Result<(), Failure> {
    let mut write = || -> io::Result<()> {
        let folder = file.parent().ok_or(ErrorKind::InvalidInput)?;
        // The name is fixed, so that the next run removes what an interrupted one left.
        let fresh = Fresh::at(&folder.join(".kraken-setup"), 0o600)?;
        io::copy(&mut content, &mut fresh.file())?;
        fchown(fresh.file(), owner, None)?;
        fresh.file().set_permissions(Permissions::from_mode(mode))?;
        fresh.place(file)
    };
    Ok(write().with_context(|| format!("cannot write {}", file.display()))?)
}

pub(super) fn systemctl(arguments: &[&str]) -> Result<String, Failure> {
    let output = Command::new("systemctl").args(arguments).stdin(Stdio::null()).output();
    let output = output.context("cannot run systemctl")?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(Failure::failed(format!("systemctl {}: {}", arguments.join(" "), why.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
