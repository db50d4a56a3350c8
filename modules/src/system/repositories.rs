//! The module `repositories`: sources of packages for apt or dnf, each with its signing key.

mod stanza;

use std::{fs, path::PathBuf, time::Duration};

use kraken_actors::module::{
    Resource,
    resource::{Actual, Instance, OnLeave, ResourceType, Result, Saved, Setting, Values},
};
use kraken_engine::model::{manifest::Type, value::Value};
use kraken_os::private::is_private_at;

use self::stanza::Stanza;
use super::{
    config_file, name,
    packages::{uses_apt, when_unlocked},
    values,
};
use crate::runtime::tool;

/// How long apt may take to fetch the index of one source.
const FETCH_TIMEOUT: Duration = Duration::from_mins(3);
const APT_SOURCES: &str = "/etc/apt/sources.list.d";
const DNF_SOURCES: &str = "/etc/yum.repos.d";
/// The settings that are lists, with their fields for apt.
const LISTS: [(&str, &str); 2] = [("suites", "Suites"), ("components", "Components")];

/// The module's directory. It has a file for each source that is written but not yet fetched.
pub(super) struct Repositories(pub(super) PathBuf);

/// The contents of the files of a source and of its key.
type Contents = [Option<Vec<u8>>; 2];

/// The files of one repository, and their fields.
struct Source {
    is_apt: bool,
    name: String,
    paths: [String; 2],
    url_field: &'static str,
    /// The field that names the key, and its value.
    key_field: (&'static str, String),
}

impl Source {
    fn of(repository: &Instance) -> Self {
        let (name, is_apt) = (name(repository).to_owned(), uses_apt());
        if is_apt {
            let key = format!("/etc/apt/keyrings/{name}.asc");
            let paths = [format!("{APT_SOURCES}/{name}.sources"), key.clone()];
            Self { is_apt, name, paths, url_field: "URIs", key_field: ("Signed-By", key) }
        } else {
            let key = format!("/etc/pki/rpm-gpg/RPM-GPG-KEY-{name}");
            let key_field = ("gpgkey", format!("file://{key}"));
            let paths = [format!("{DNF_SOURCES}/{name}.repo"), key];
            Self { is_apt, name, paths, url_field: "baseurl", key_field }
        }
    }

    fn read(&self) -> Result<Contents> {
        Ok([config_file::read(&self.paths[0])?, config_file::read(&self.paths[1])?])
    }

    /// Whether a file of sources names its key.
    fn is_key_used(&self) -> bool {
        let folder = fs::read_dir(if self.is_apt { APT_SOURCES } else { DNF_SOURCES });
        let files = folder.into_iter().flatten().flatten().map(|it| it.path());
        let mut texts = files.chain(["/etc/apt/sources.list".into()]).flat_map(config_file::text);
        texts.any(|it| it.contains(&self.paths[1]))
    }

    /// No source ever names a key that is missing.
    fn write(&self, [source, key]: &Contents) -> Result {
        if key.is_some() {
            config_file::write(&self.paths[1], key.as_ref())?;
        }
        config_file::write(&self.paths[0], source.as_ref())?;
        if key.is_none() && !self.is_key_used() {
            config_file::write(&self.paths[1], None::<&str>)?;
        }
        Ok(())
    }

    fn stanza(&self, [source, _]: &Contents) -> Result<Stanza> {
        let text = String::from_utf8_lossy(source.as_deref().unwrap_or_default());
        let stanza = Stanza::new(&text, (!self.is_apt).then_some(&self.name));
        if stanza.is_ambiguous() {
            return Err(
                format!("{} has several sources; choose another name", self.paths[0]).into()
            );
        }
        Ok(stanza)
    }

    fn desired(&self, repository: &Instance, old: &Contents) -> Result<Contents> {
        let (mut stanza, key) = (self.stanza(old)?, repository.text("key"));
        if !repository.is_present {
            stanza.remove();
            return Ok([stanza.text().map(Into::into), None]);
        }
        if !stanza.exists() {
            let (field, value) = if self.is_apt { ("Types", "deb") } else { ("name", &*self.name) };
            stanza.set(field, value);
        }
        stanza.set(self.url_field, repository.required("url")?);
        for (setting, field) in LISTS.into_iter().filter(|_| self.is_apt) {
            repository.list(setting).inspect(|it| stanza.set(field, &it.join(" ")));
        }
        if self.is_apt && stanza.get("Suites").is_none() {
            return Err("apt needs suites, such as [bookworm], or [./] for a flat source".into());
        }
        if key.is_some() {
            stanza.set(self.key_field.0, &self.key_field.1);
            if !self.is_apt {
                stanza.set("gpgcheck", "1");
            }
        }
        Ok([stanza.text().map(Into::into), key.map(Into::into).or_else(|| old[1].clone())])
    }

    /// Fetches the index of this source alone, and checks that apt accepts it beside the others.
    async fn fetch(&self) -> Result {
        let list = format!("-oDir::Etc::SourceList={}", self.paths[0]);
        let options = ["-oDir::Etc::SourceParts=-", "-oAPT::Update::Error-Mode=any"];
        let command = ["apt-get", "update", "--quiet=2", "--no-list-cleanup", &list];
        let output = tool::messages(&[&command[..], &options].concat(), FETCH_TIMEOUT).await?;
        // apt only warns of it.
        if let Some(line) = output.lines().find(|it| it.contains("component misspelt")) {
            return Err(line.trim_start_matches("W: ").to_owned().into());
        }
        Ok(tool::run(&["apt-get", "indextargets", "--format", ""]).await?)
    }
}

impl Repositories {
    pub(super) fn declaration() -> ResourceType {
        let name = Setting::text("The name of its files; the resource's name by default.");
        let list = |doc| Setting::new(Type::Texts, doc);
        ResourceType::new("repositories")
            .parallel(1)
            .on_leave(OnLeave::Keep)
            .timeout(Duration::from_mins(20))
            .setting("name", name.identity())
            .setting("url", Setting::text("Its base URL.").required())
            .setting("suites", list("For apt: its suites, such as bookworm."))
            .setting("components", list("For apt: its components, such as main."))
            .setting("key", Setting::text("Its armored public key; a template.").template())
    }

    fn marker(&self, repository: &Instance) -> PathBuf {
        self.0.join(format!("{}.unfetched", name(repository)))
    }
}

impl Resource for Repositories {
    type Settings = Values;

    fn check(&self, repository: &Instance) -> Result {
        let name = name(repository);
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
        if !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_plain) {
            return Err(format!("{name:?} is not a valid name of a repository").into());
        }
        for key in ["url", "suites", "components"] {
            let mut words = repository.list(key).into_iter().flatten().chain(repository.text(key));
            if words.any(|it| it.is_empty() || it.contains(char::is_whitespace)) {
                return Err(format!("{key} has a value that is not one word").into());
            }
        }
        let key = repository.text("key").filter(|_| repository.is_present);
        if key.is_some_and(|it| !it.contains("-----BEGIN PGP PUBLIC KEY BLOCK-----")) {
            return Err("key must be the text of a key, as `gpg --export --armor` prints it".into());
        }
        Ok(())
    }

    async fn observe(&self, repository: &Instance) -> Result<Actual> {
        let source = Source::of(repository);
        let contents = source.read()?;
        let stanza = source.stanza(&contents)?;
        if !stanza.exists() {
            return Ok(Actual::absent());
        }
        let is_used = stanza.get(source.key_field.0).as_ref() == Some(&source.key_field.1)
            && (source.is_apt || stanza.get("gpgcheck").is_some_and(|it| it == "1"));
        let key = contents[1].as_deref().filter(|_| is_used).map(String::from_utf8_lossy);
        let lists = LISTS.map(|(key, field)| {
            let words = stanza.get(field).unwrap_or_default();
            let words = words.split_whitespace().map(Value::from).collect();
            (key, if source.is_apt { Some(words) } else { repository.value(key).cloned() })
        });
        let url = stanza.get(source.url_field).map(Value::from);
        let texts = [("url", url), ("key", key.map(|it| Value::from(&*it)))];
        let is_unfetched = repository.is_present && self.marker(repository).exists();
        Ok(Actual::present(values(lists.into_iter().chain(texts)))
            .private(source.paths.iter().any(is_private_at))
            .drift(is_unfetched.then(|| "its index has not been fetched".to_owned())))
    }

    async fn apply(&self, repository: &Instance) -> Result {
        let (source, marker) = (Source::of(repository), self.marker(repository));
        // After a crash, the marker has the files from before the change.
        let noted = config_file::read(&marker)?.and_then(|it| serde_json::from_slice(&it).ok());
        let now = source.read()?;
        let (new, old) = (source.desired(repository, &now)?, noted.unwrap_or(now));
        if !repository.is_present || !source.is_apt {
            source.write(&new)?;
            return Ok(config_file::write(marker, None::<&str>)?);
        }
        let attempt = async || {
            config_file::write(&marker, Some(serde_json::to_vec(&old)?))?;
            let mut result = source.write(&new);
            if result.is_ok() {
                result = repository.unless_outdated(source.fetch()).await;
            }
            if result.is_err() {
                source.write(&old)?;
            }
            config_file::write(&marker, None::<&str>)?;
            result.map_err(|why| format!("the source was taken back: {why}").into())
        };
        when_unlocked(&[repository], attempt).await
    }

    async fn save(&self, repository: &Instance) -> Result<Saved> {
        let contents = Source::of(repository).read()?;
        let texts = contents.map(|it| it.map(|it| String::from_utf8_lossy(&it).into_owned()));
        let texts = serde_json::to_string(&texts)?;
        Ok(["state", "key"].map(|key| (key.to_owned(), texts.clone())).into())
    }

    async fn restore(&self, repository: &Instance, saved: &Saved) -> Result {
        let Some(texts) = saved.get("state").or(saved.get("key")) else {
            return self.apply(repository).await;
        };
        let texts: [Option<String>; 2] = serde_json::from_str(texts)?;
        let source = Source::of(repository);
        source.write(&texts.map(|it| it.map(Into::into)))?;
        if source.is_apt && repository.is_present {
            // The original need not have worked.
            source.fetch().await.ok();
        }
        Ok(config_file::write(self.marker(repository), None::<&str>)?)
    }
}
