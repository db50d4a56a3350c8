//! Reads the file, lays the environment and the flags over it, and says of every mistake where it
//! was made.

use std::{
    fs,
    path::{Path, PathBuf},
};

use kraken_os::text;
use serde::Deserialize;
use toml::{Table, Value};

use super::{Config, ConfigError, check, place, words};
use crate::paths;

/// Where a configuration was read from; names the place of each of its keys.
#[derive(Debug, Default)]
pub(super) struct Source {
    file: Option<(String, String)>,
    overrides: Vec<Override>,
}

/// What is laid over the file, the later over the earlier.
#[derive(Debug, Default)]
pub(crate) struct Overrides(Vec<Override>);

/// One key that is laid over the file.
#[derive(Debug)]
struct Override {
    /// The variable or the flag.
    from: String,
    /// The dotted key.
    key: String,
    /// The value as it was typed.
    text: String,
}

/// What is wrong with one key, before its place is known.
#[derive(Debug)]
pub(super) struct Fault {
    /// The dotted key.
    pub(super) key: String,
    /// What is wrong and what would be right.
    pub(super) why: String,
}

impl Fault {
    /// What is wrong with a key.
    pub(super) fn at(key: impl Into<String>, why: impl Into<String>) -> Self {
        Self { key: key.into(), why: why.into() }
    }
}

impl Overrides {
    /// Whether nothing is laid over the file.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Lays one more key over all before.
    pub(crate) fn push(&mut self, from: &str, key: &str, text: impl Into<String>) {
        self.0.push(Override { from: from.to_owned(), key: key.to_owned(), text: text.into() });
    }

    /// Lays `table.key=value`, as a flag gives it, over all before.
    pub(crate) fn push_typed(&mut self, from: &str, typed: &str) -> Result<(), ConfigError> {
        let (key, text) = typed.split_once('=').ok_or_else(|| ConfigError::Invalid {
            place: format!("{from} {typed}"),
            why: "write table.key=value, such as http.listen=127.0.0.1:0".to_owned(),
        })?;
        self.push(&format!("{from} {}", key.trim()), key.trim(), text.trim());
        Ok(())
    }
}

/// Reads and checks a configuration. Without a file the defaults stand below the overrides.
pub(crate) fn load(file: Option<&Path>, overrides: Overrides) -> Result<Config, ConfigError> {
    let named = file.map(read).transpose()?;
    parse(Source { file: named, overrides: overrides.0 })
}

/// The data folder of a configuration whose other keys may be those of a later release.
pub(crate) fn data_folder(file: Option<&Path>, overrides: Overrides) -> Option<PathBuf> {
    let text = file.map(read).transpose().ok()?.unwrap_or_default().1;
    let (whole, mut table) = (toml::from_str::<Table>(&text).ok()?, Table::new());
    if let Some(data) = whole.get("node").and_then(|node| node.get("data")) {
        set(&mut table, "node.data", data.clone()).ok()?;
    }
    let config = match overrides.0.iter().rfind(|it| it.key == "node.data") {
        Some(last) => lay_over(&table, last).ok()?.0,
        None => Config::deserialize(table).ok()?,
    };
    Some(config.node.data)
}

/// The name and the text of a file.
fn read(file: &Path) -> Result<(String, String), ConfigError> {
    let bytes =
        fs::read(file).map_err(|source| ConfigError::Read { file: file.to_owned(), source })?;
    let shown = file.display().to_string();
    match text::read(&bytes) {
        Ok(text) => Ok((shown, text)),
        Err(error) => {
            let place = format!("{shown}:{}:{}", error.line, error.column);
            Err(ConfigError::Invalid { place, why: error.why })
        }
    }
}

fn parse(source: Source) -> Result<Config, ConfigError> {
    let mut config = Config::default();
    let mut table = Table::new();
    if let Some((file, text)) = &source.file {
        let invalid = |error| in_file(file, text, &error);
        config = toml::from_str(text).map_err(invalid)?;
        table = toml::from_str(text).map_err(invalid)?;
    }
    for item in &source.overrides {
        (config, table) = lay_over(&table, item)?;
    }
    check::check(&config).map_err(|fault| source.locate(fault))?;
    for (module, table) in &mut config.modules {
        find_paths(table, &format!("modules.{module}")).map_err(|fault| source.locate(fault))?;
    }
    Ok(config)
}

/// Finds where the paths of a module's table lead. Its keys are the module's own: what begins as
/// only a path does is one.
fn find_paths(table: &mut Table, above: &str) -> Result<(), Fault> {
    for (name, value) in table.iter_mut() {
        let key = format!("{above}.{name}");
        match value {
            Value::Table(below) => find_paths(below, &key)?,
            Value::String(text)
                if ["~/", "$HOME", "${HOME"].iter().any(|p| text.starts_with(p)) =>
            {
                let path = paths::written(&*text).map_err(|why| Fault::at(key, why))?;
                *text = path.display().to_string();
            }
            _ => {}
        }
    }
    Ok(())
}

/// An error of the TOML reader as file, line, key and reason.
fn in_file(file: &str, text: &str, error: &toml::de::Error) -> ConfigError {
    let at = error.span().map(|span| span.start);
    let line = at.map_or_default(|at| format!(":{}", place::line_at(text, at)));
    let key = at.and_then(|at| place::key_at(text, at));
    let key = key.map_or_default(|key| format!(": {key}"));
    let why = words::in_file(text, error);
    ConfigError::Invalid { place: format!("{file}{line}{key}"), why }
}

/// The table with one key set, in the first of the ways to read its value that fits the key.
fn lay_over(table: &Table, item: &Override) -> Result<(Config, Table), ConfigError> {
    let mut errors = Vec::new();
    for value in readings(&item.text) {
        let mut changed = table.clone();
        let read = set(&mut changed, &item.key, value).and_then(|()| {
            Config::deserialize(changed.clone()).map_err(|e| e.message().to_owned())
        });
        match read {
            Ok(config) => return Ok((config, changed)),
            Err(why) => errors.push(why),
        }
    }
    // A reading of another type than the key's says nothing of what was typed.
    let told = errors.iter().find(|why| !words::is_of_type(why)).or(errors.first());
    let why = told.map_or_default(|why| words::in_text(why, &item.text));
    Err(ConfigError::Invalid { place: item.from.clone(), why })
}

/// The ways in which a typed value can be meant: text, perhaps with spaces round it, TOML, a list
/// with commas, labels.
fn readings(text: &str) -> Vec<Value> {
    let toml = format!("value = {text}").parse::<Table>().ok();
    let toml = toml.filter(|table| table.len() == 1).and_then(|mut table| table.remove("value"));
    let items = || text.split(',').map(str::trim).filter(|item| !item.is_empty());
    let list = items().map(|item| Value::String(item.to_owned())).collect();
    let label = |item: &str| {
        let (name, value) = item.split_once('=')?;
        Some((name.trim().to_owned(), Value::String(value.trim().to_owned())))
    };
    let labels = items().map(label).collect::<Option<Table>>();
    // Of a label that is given twice neither is more right than the other.
    let labels = labels.filter(|labels| labels.len() == items().count()).map(Value::Table);
    let plain = |text: &str| Value::String(text.to_owned());
    let trimmed = Some(text.trim()).filter(|trimmed| *trimmed != text).map(plain);
    let readings = [Some(plain(text)), trimmed, toml, Some(Value::Array(list)), labels];
    readings.into_iter().flatten().collect()
}

fn set(table: &mut Table, key: &str, value: Value) -> Result<(), String> {
    let (mut segments, mut here) = (key.split('.').peekable(), table);
    while let Some(segment) = segments.next() {
        if segments.peek().is_none() {
            here.insert(segment.to_owned(), value);
            return Ok(());
        }
        let below = here.entry(segment).or_insert_with(|| Value::Table(Table::new()));
        here = below.as_table_mut().ok_or_else(|| format!("{segment} is not a table"))?;
    }
    Ok(())
}

impl Source {
    /// Gives a fault its place: the variable or flag that set the key, else file and line.
    fn locate(&self, fault: Fault) -> ConfigError {
        let typed = self.overrides.iter().rev().find(|item| item.key == fault.key);
        let in_file = self.file.as_ref().and_then(|(file, text)| {
            let line = place::line_of(text, &fault.key)?;
            Some(format!("{file}:{line}: {}", fault.key))
        });
        let typed = typed.map(|item| item.from.clone());
        let place = typed.or(in_file).unwrap_or(fault.key);
        ConfigError::Invalid { place, why: fault.why }
    }
}

#[cfg(test)]
mod tests {
    use kraken_engine::fleet::sync::parents::Parent;
    use kraken_http::ORIGINS_MAX;

    use super::{super::Environment, *};

    fn read(text: &str, overrides: Overrides) -> Result<Config, String> {
        let file = Some(("k.toml".to_owned(), text.to_owned()));
        parse(Source { file, overrides: overrides.0 }).map_err(|error| error.to_string())
    }

    fn environment(variables: &[(&str, &str)]) -> Overrides {
        let owned = variables.iter().map(|(name, text)| (name.into(), text.into()));
        Environment::read(owned).unwrap().overrides
    }

    #[test]
    fn the_old_surface_may_be_served_beyond_loopback() {
        let http = "[http]\nlisten = \"10.0.0.1:1\"\ninsecure = true\n";
        for old in ["listen = \"10.0.0.1:2\"", "serve = true", "serve = true\ninsecure = true"] {
            read(&format!("{http}[old]\n{old}\n"), Overrides::default()).unwrap();
        }
    }

    #[test]
    fn errors_name_file_line_and_key() {
        for (text, expected) in [
            (
                "[http]\n\nlisen = \"127.0.0.1:0\"\n",
                "k.toml:3: http.lisen: there is no key lisen (did you mean listen?); there are \
                 listen, advertise, insecure, cors_origins, hosts, certificate, key",
            ),
            (
                "[http]\nlisten = \"nowhere\"\n",
                "k.toml:2: http.listen: \"nowhere\" is not an address; write ip:port, such as \
                 127.0.0.1:3141",
            ),
            ("[cluster]\ninit = 3\n", "k.toml:2: cluster.init: 3 is neither true nor false"),
            (
                "[agent]\nparents = [\n  \"m1:3144\",\n  \"m2\",\n]\n",
                "k.toml:2: agent.parents: \"m2\" is not an address; write host:port",
            ),
            (
                "[agent]\nparents = [\"m1:3144 weight=900\"]\n",
                "k.toml:2: agent.parents: \"weight=900\" is not a weight; write host:port \
                 weight=N, N from 1 to 100",
            ),
            ("[log]\nformat = \"xml\"\n", "k.toml:2: log.format: \"xml\" is not one of text, json"),
            (
                "[log]\nlevel = \"loud=loud\"\n",
                "k.toml:2: log.level: \"loud\" is not a log level; write error, warn, info, debug \
                 or trace, perhaps by target: info,kraken_raft=debug",
            ),
            (
                "[log]\nlevel = \"verbose\"\n",
                "k.toml:2: log.level: \"verbose\" is not a log level (did you mean debug?); write \
                 error, warn, info, debug or trace, perhaps by target: info,kraken_raft=debug",
            ),
            (
                "[node]\ndata = \"$HOME/kraken\"\n",
                "k.toml:2: node.data: $HOME is not expanded here; write the whole path, or ~/ for \
                 the home folder",
            ),
            (
                "[modules.sim]\nworld = \"$HOME/w.json\"\n",
                "k.toml:2: modules.sim.world: $HOME is not expanded here; write the whole path, \
                 or ~/ for the home folder",
            ),
            (
                "[cluster]\njoin = [\"http://m1:3143\"]\n",
                "k.toml:2: cluster.join: \"http://m1:3143\" is not an address; write host:port",
            ),
            (
                "[agent]\nparents = [\"http://m1:3144\"]\n",
                "k.toml:2: agent.parents: \"http://m1:3144\" is not an address; write host:port",
            ),
            (
                "[node]\nname = \"a\"\nname = \"b\"\n",
                "k.toml:3: name appears twice; remove one of them",
            ),
        ] {
            assert_eq!(read(text, Overrides::default()).unwrap_err(), expected);
        }
    }

    #[test]
    fn what_does_not_go_together_or_is_out_of_range_is_told_with_its_key() {
        for (text, expected) in [
            (
                "[raft]\nsnapshot_entries = 0\n",
                "k.toml:2: raft.snapshot_entries: a snapshot needs at least one new entry; write \
                 1 or more",
            ),
            (
                "[raft]\nsegment_bytes = 4095\n",
                "k.toml:2: raft.segment_bytes: a log segment must have 4096 to 2147483648 bytes",
            ),
            (
                "[raft]\nkeep_entries = -1\n",
                "k.toml:2: raft.keep_entries: -1 is not a whole number from 0",
            ),
            (
                "[sync]\nlisten = \"0.0.0.0:3144\"\ninsecure = true\n",
                "k.toml:2: sync.listen: nobody can connect to 0.0.0.0:3144; set sync.advertise to \
                 the address that others use",
            ),
            (
                "[boot]\ndhcp = \"serve\"\n",
                "k.toml:2: boot.dhcp: machines boot from boot.listen; set it, such as \
                 10.1.0.1:3145",
            ),
            (
                "[boot]\nlisten = \"10.1.0.1:1\"\ndhcp = \"proxy\"\n",
                "k.toml:3: boot.dhcp: set boot.interface to that of the boot network, such as eno1",
            ),
            (
                "[boot]\nlisten = \"0.0.0.0:1\"\ndhcp = \"serve\"\ninterface = \"eno1\"\n",
                "k.toml:2: boot.listen: machines cannot connect to 0.0.0.0:1; write the IPv4 \
                 address of boot.interface, such as 10.1.0.1:3145",
            ),
            (
                "[cluster]\nlearner = true\n",
                "k.toml:2: cluster.learner: a learner joins a cluster; give cluster.join",
            ),
            (
                "[cluster]\ninit = true\njoin = [\"m1:3143\"]\n",
                "k.toml:3: cluster.join: a member either creates a cluster or joins one; set only \
                 one of init and join",
            ),
        ] {
            assert_eq!(read(text, Overrides::default()).unwrap_err(), expected);
        }
    }

    #[test]
    fn origins_are_read_as_such_and_only_so_many() {
        let wrong = "[http]\ncors_origins = [\n  \"http://a.example\",\n  \"*\",\n]\n";
        let why = read(wrong, Overrides::default()).unwrap_err();
        let expected =
            "k.toml:2: http.cors_origins: \"*\" is not an origin; write scheme://host or";
        assert!(why.starts_with(expected), "{why}");
        for (count, is_taken) in [(ORIGINS_MAX, true), (ORIGINS_MAX + 1, false)] {
            let origins: Vec<String> =
                (0..count).map(|n| format!("https://a{n}.example")).collect();
            let text = format!("[http]\ncors_origins = {origins:?}\n");
            let found = read(&text, Overrides::default()).map(|config| config.http.cors_origins);
            assert_eq!(found.is_ok(), is_taken, "{count}: {found:?}");
        }
    }

    #[test]
    fn the_environment_lies_over_the_file_and_flags_over_both() {
        let file = "[node]\nname = \"a\"\n[http]\nlisten = \"127.0.0.1:1\"\n";
        let mut overrides = environment(&[
            ("KRAKEN_NODE_NAME", "b"),
            ("KRAKEN_NODE_LABELS", "rack=r1,role=web"),
            ("KRAKEN_CLUSTER_INIT", "true"),
            ("KRAKEN_AGENT_PARENTS", "m1:1,m2:2"),
            ("KRAKEN_SERVER", "http://elsewhere"),
            ("KRAKEN_NODE", "left to the services"),
        ]);
        overrides.push("--name", "node.name", "c");
        overrides.push_typed("--set", "modules.service.grace=5").unwrap();
        let config = read(file, overrides).unwrap();
        assert_eq!(
            config.node.name.as_ref().map(kraken_engine::model::id::Name::as_str),
            Some("c")
        );
        assert_eq!(config.node.labels.len(), 2);
        assert_eq!(config.http.listener.listen.port(), 1);
        let parents: Vec<String> = config.agent.parents.iter().map(Parent::to_string).collect();
        assert_eq!(parents, ["m1:1", "m2:2"]);
        assert!(config.cluster.init);
        let service = &config.modules[&kraken_engine::model::id::Name::new("service").unwrap()];
        assert_eq!(service["grace"].as_str(), Some("5"));
    }

    #[test]
    fn a_file_is_read_in_its_encoding_or_told_where_it_has_none() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("k.toml");
        let wide = "\u{feff}[node]\r\nname = \"k\"\r\n";
        fs::write(&file, wide.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
            .unwrap();
        let name = load(Some(&file), Overrides::default()).unwrap().node.name;
        assert_eq!(name.as_ref().map(ToString::to_string).as_deref(), Some("k"));
        fs::write(&file, b"[node]\n# in K\xF6ln\n").unwrap();
        let why = load(Some(&file), Overrides::default()).unwrap_err().to_string();
        assert!(why.contains("k.toml:2:7: the byte 0xF6 is not UTF-8 (in Latin-1"), "{why}");
    }

    #[test]
    fn paths_are_where_they_are_meant_in_each_table() {
        let text =
            "[node]\ndata = \"~/kraken\"\n[modules.sim]\nworld = \"~/w.json\"\nname = \"~\"\n";
        let config = read(text, Overrides::default()).unwrap();
        let home = paths::written("~").unwrap();
        assert_eq!(config.node.data, home.join("kraken"));
        let sim = config.modules.values().next().unwrap();
        assert_eq!(sim["world"].as_str(), home.join("w.json").to_str());
        assert_eq!(sim["name"].as_str(), Some("~"));
    }

    #[test]
    fn errors_name_the_variable_or_the_flag() {
        let mut flags = Overrides::default();
        flags.push_typed("--set", "http.port=1").unwrap();
        for (overrides, expected) in [
            (
                environment(&[("KRAKEN_HTTP_LISTEN", "x")]),
                "KRAKEN_HTTP_LISTEN: \"x\" is not an address; write ip:port, such as \
                 127.0.0.1:3141",
            ),
            (
                environment(&[("KRAKEN_AGENT_PARENTS", "m1")]),
                "KRAKEN_AGENT_PARENTS: \"m1\" is not an address; write host:port",
            ),
            (
                environment(&[("KRAKEN_LOG_LOUD", "x")]),
                "KRAKEN_LOG_LOUD: there is no key loud; there are level, format",
            ),
            (
                environment(&[("KRAKEN_NODE_LABELS", "rack=r1,rack=r2")]),
                "KRAKEN_NODE_LABELS: \"rack=r1,rack=r2\" is not valid here; write \
                 name=value,name=value",
            ),
            (
                environment(&[("KRAKEN_HTTP_INSECURE", "yes")]),
                "KRAKEN_HTTP_INSECURE: \"yes\" is neither true nor false",
            ),
            (
                flags,
                "--set http.port: there is no key port; there are listen, advertise, insecure, \
                 cors_origins, hosts, certificate, key",
            ),
        ] {
            assert_eq!(read("", overrides).unwrap_err(), expected);
        }
        let untyped = Overrides::default().push_typed("--set", "http.listen").unwrap_err();
        assert!(untyped.to_string().starts_with("--set http.listen: write table.key=value"));
    }
}
