//! The hosts and groups of an inventory, and their variables in Ansible's order of precedence.

mod ini;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use kraken_engine::model::id::Name;
use wildmatch::WildMatch;

use super::{
    Remark,
    loader::{Loader, list, read_text, variable_files},
    yaml::{Kind, Yaml},
};

/// The variables with which Ansible logs in. They are not copied.
const CREDENTIALS: [&str; 4] = ["_pass", "_password", "_private_key", "_passphrase"];

#[derive(Default)]
struct Group {
    /// How many groups the inventory has named before it.
    rank: usize,
    hosts: Vec<String>,
    children: Vec<String>,
    variables: Yaml,
}

/// Whom some variables are for.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Subject {
    Group(String),
    Host(String),
}

#[derive(Default)]
pub(super) struct Inventory {
    /// In the order of the files.
    pub(super) hosts: Vec<String>,
    /// The hosts of each group and of the groups below it, in Ansible's order.
    pub(super) members: BTreeMap<String, Vec<String>>,
    /// From the lowest precedence to the highest.
    pub(super) layers: Vec<(Subject, Yaml)>,
    groups_of: BTreeMap<String, BTreeSet<String>>,
    groups: BTreeMap<String, Group>,
    host_variables: BTreeMap<String, Yaml>,
}

fn extend(variables: &mut Yaml, more: &Yaml) {
    more.entries().for_each(|(name, it)| variables.set(name, it.clone()));
}

impl Inventory {
    /// `group_vars` and `host_vars` are read beside the sources, and then in `playbook_folder`.
    pub(super) fn read(
        loader: &mut Loader,
        sources: &[PathBuf],
        playbook_folder: &Path,
    ) -> Result<Self, String> {
        let (mut this, mut folders) = (Self::default(), Vec::new());
        for source in sources {
            this.read_source(loader, source)?;
            folders.push(if source.is_dir() { source.clone() } else { source.with_file_name("") });
        }
        if this.hosts.is_empty() {
            return Err("the inventory has no hosts".to_owned());
        }
        let real = |it: &Path| it.join(".").canonicalize().ok();
        folders.retain(|it| real(it) != real(playbook_folder));
        folders.push(playbook_folder.to_owned());
        let order = this.arrange()?;
        let own = |name: &String| this.groups.get(name).map_or_default(|it| it.variables.clone());
        let mut layers: Vec<_> =
            order.iter().map(|it| (Subject::Group(it.clone()), own(it))).collect();
        for names in [&order[..1], &order[1..]] {
            for (folder, name) in
                folders.iter().flat_map(|it| names.iter().map(move |name| (it, name)))
            {
                let files = variable_files(&folder.join("group_vars").join(name));
                layers.push((Subject::Group(name.clone()), loader.variables(&files)?));
            }
        }
        for (host, mut variables) in std::mem::take(&mut this.host_variables) {
            for folder in &folders {
                extend(
                    &mut variables,
                    &loader.variables(&variable_files(&folder.join("host_vars").join(&host)))?,
                );
            }
            layers.push((Subject::Host(host), variables));
        }
        for (subject, variables) in layers {
            this.add_layer(subject, &variables);
        }
        Ok(this)
    }

    fn add_layer(&mut self, subject: Subject, variables: &Yaml) {
        let is_credential = |name: &str| {
            name.starts_with("ansible_") && CREDENTIALS.iter().any(|it| name.ends_with(it))
        };
        let kept = Yaml::map(
            variables.entries().filter(|it| !is_credential(it.0)).map(|it| (it.0, it.1.clone())),
        );
        match self.layers.last_mut() {
            _ if kept.entries().next().is_none() => {}
            Some(last) if last.0 == subject => extend(&mut last.1, &kept),
            _ => self.layers.push((subject, kept)),
        }
    }

    fn read_source(&mut self, loader: &mut Loader, source: &Path) -> Result<(), String> {
        if source.is_dir() {
            let ignored = [
                "group_vars",
                "host_vars",
                "~",
                ".orig",
                ".bak",
                ".cfg",
                ".retry",
                ".md",
                ".txt",
                ".rst",
                ".swp",
            ];
            let is_read =
                |it: &&PathBuf| !ignored.iter().any(|end| it.to_string_lossy().ends_with(end));
            return list(source)
                .iter()
                .filter(is_read)
                .try_for_each(|it| self.read_source(loader, it));
        }
        let text = read_text(source)?;
        let dynamic =
            "a dynamic inventory is not run; save it with `ansible-inventory --list --yaml`";
        let is_yaml = crate::folder::is_manifest(source);
        if text.starts_with("#!") {
            return Err(Remark::new(source, 1, dynamic).to_string());
        }
        match (is_yaml || source.extension().is_none()).then(|| loader.load(source)) {
            Some(Ok(yaml)) if yaml.get("plugin").is_some() => {
                Err(Remark::new(source, 1, dynamic).to_string())
            }
            Some(Ok(yaml))
                if yaml.is_map()
                    && yaml.entries().all(|it| it.1.is_map() || it.1.kind == Kind::Null) =>
            {
                let mut groups = yaml.entries();
                groups.try_for_each(|(name, it)| self.read_group(name, it, source))
            }
            Some(Err(why)) if is_yaml => Err(why),
            _ if is_yaml => {
                Err(Remark::new(source, 1, "an inventory is a map of groups").to_string())
            }
            _ => ini::read(self, &text)
                .map_err(|(line, why)| Remark::new(source, line, why).to_string()),
        }
    }

    fn read_group(&mut self, name: &str, group: &Yaml, file: &Path) -> Result<(), String> {
        let error = |at: &Yaml, why: String| Remark::new(file, at.line, why).to_string();
        self.group(name);
        for (key, section) in group.entries() {
            let entries = match &section.kind {
                Kind::Map(all) => all.clone(),
                Kind::Text(_) => vec![(section.clone(), Yaml::default())],
                Kind::Null => continue,
                _ => return Err(error(section, format!("{key} of {name} must be a map"))),
            };
            for (entry, value) in entries {
                let text = entry
                    .text()
                    .ok_or_else(|| error(&entry, "put this name in quotes".to_owned()))?;
                match key {
                    "hosts" => {
                        self.add_hosts(name, &text, &value).map_err(|why| error(&entry, why))?;
                    }
                    "vars" => self.set_variable(name, &text, value),
                    "children" => {
                        self.add_child(name, &text);
                        self.read_group(&text, &value, file)?;
                    }
                    _ => {
                        return Err(error(
                            section,
                            format!("a group has hosts, vars and children, not {key}"),
                        ));
                    }
                }
            }
        }
        Ok(())
    }

    /// A group, which is created if it is new.
    fn group(&mut self, name: &str) -> &mut Group {
        let rank = self.groups.len();
        self.groups.entry(name.to_owned()).or_insert_with(|| Group { rank, ..Group::default() })
    }

    /// Makes the groups without a parent children of `all`, in Ansible's order.
    fn adopt_top_groups(&mut self) {
        self.group("all").children.insert(0, "ungrouped".to_owned());
        let children: BTreeSet<&String> =
            self.groups.values().flat_map(|it| &it.children).collect();
        let top = self.groups.iter().filter(|it| it.0 != "all" && !children.contains(it.0));
        let top: BTreeMap<usize, String> = top.map(|it| (it.1.rank, it.0.clone())).collect();
        self.group("all").children.extend(top.into_values());
    }

    fn set_variable(&mut self, group: &str, name: &str, value: Yaml) {
        self.group(group).variables.set(name, value);
    }

    fn add_child(&mut self, group: &str, child: &str) {
        self.group(child);
        self.group(group).children.push(child.to_owned());
    }

    /// Adds the hosts of a pattern such as `web[01:20]:2222`.
    fn add_hosts(&mut self, group: &str, pattern: &str, variables: &Yaml) -> Result<(), String> {
        let port = pattern.rsplit_once(':').and_then(|it| Some((it.0, it.1.parse().ok()?)));
        for host in ini::expand(port.map_or(pattern, |it| it.0))? {
            Name::new(&host)
                .map_err(|why| format!("{why}; rename the host, and set ansible_host"))?;
            if !self.host_variables.contains_key(&host) {
                self.hosts.push(host.clone());
            }
            let own = self.host_variables.entry(host.clone()).or_default();
            if let Some((_, port)) = port {
                own.set("ansible_port", Kind::Int(port).into());
            }
            extend(own, variables);
            self.group(group).hosts.push(host);
        }
        Ok(())
    }

    /// Finds the members of each group. Returns the groups by rising precedence, `all` first.
    fn arrange(&mut self) -> Result<Vec<String>, String> {
        let named = self.groups.iter().filter(|it| !matches!(&**it.0, "all" | "ungrouped"));
        let grouped: BTreeSet<&String> = named.flat_map(|it| &it.1.hosts).collect();
        let ungrouped = self.hosts.iter().filter(|it| !grouped.contains(it)).cloned().collect();
        self.group("ungrouped").hosts = ungrouped;
        self.adopt_top_groups();
        let mut depths = BTreeMap::<&str, usize>::new();
        for name in self.groups.keys() {
            Name::new(format!("group.{name}")).map_err(|why| format!("{why}; rename the group"))?;
            let (mut level, mut hosts, mut seen) = (vec![name], Vec::new(), BTreeSet::new());
            for depth in 1.. {
                if depth > self.groups.len() + 1 {
                    return Err(format!("the group {name} contains itself"));
                }
                let groups = || level.iter().filter_map(|it| self.groups.get(*it));
                hosts.extend(
                    groups().flat_map(|it| &it.hosts).filter(|it| seen.insert(*it)).cloned(),
                );
                for it in &level {
                    depths.entry(it).and_modify(|it| *it = depth.max(*it)).or_insert(depth);
                }
                let mut next = BTreeSet::new();
                level =
                    groups().flat_map(|it| &it.children).filter(|it| next.insert(*it)).collect();
                if level.is_empty() {
                    break;
                }
            }
            self.members.insert(name.clone(), hosts);
        }
        for (group, host) in
            self.members.iter().flat_map(|it| it.1.iter().map(move |host| (it.0, host)))
        {
            self.groups_of.entry(host.clone()).or_default().insert(group.clone());
        }
        let priority = |name: &str| {
            self.groups.get(name)?.variables.get("ansible_group_priority")?.text()?.parse().ok()
        };
        let mut order: Vec<String> = self.members.keys().cloned().collect();
        order.sort_by_key(|it| {
            (depths.get(&**it).filter(|_| it != "all").copied(), priority(it).unwrap_or(1_i64))
        });
        Ok(order)
    }

    /// The groups of a host, in order of name.
    pub(super) fn groups_of(&self, host: &str) -> impl Iterator<Item = &String> {
        self.groups_of.get(host).into_iter().flatten()
    }

    /// Each value of a variable, for any host.
    pub(super) fn values<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Yaml> {
        self.layers
            .iter()
            .flat_map(|it| it.1.entries())
            .filter(move |it| it.0 == name)
            .map(|it| it.1)
    }

    /// The variables of a host.
    pub(super) fn variables(&self, host: &str) -> BTreeMap<&str, &Yaml> {
        let applies = |subject: &Subject| match subject {
            Subject::Group(group) => self.groups_of.get(host).is_some_and(|it| it.contains(group)),
            Subject::Host(name) => name == host,
        };
        self.layers.iter().filter(|it| applies(&it.0)).flat_map(|it| it.1.entries()).collect()
    }

    /// The hosts of a play's pattern, such as `web:db:!old`.
    pub(super) fn select(&self, pattern: &str) -> Result<BTreeSet<String>, String> {
        if pattern.contains(['~', '[', '{']) {
            return Err(format!(
                "the host pattern {pattern} is not supported; name groups or hosts"
            ));
        }
        let mut terms: Vec<&str> =
            pattern.split([',', ':']).map(str::trim).filter(|it| !it.is_empty()).collect();
        terms.sort_by_key(|it| (it.starts_with('!'), it.starts_with('&')));
        let starts_with_all = terms.first().is_some_and(|it| it.starts_with(['!', '&']));
        let mut chosen: BTreeSet<String> =
            self.hosts.iter().filter(|_| starts_with_all).cloned().collect();
        for term in terms {
            let glob = WildMatch::new(term.trim_start_matches(['!', '&']));
            let fits = |name: &str| glob.matches(name);
            let of_groups = self.members.iter().filter(|it| fits(it.0)).flat_map(|it| it.1);
            let named: BTreeSet<String> =
                of_groups.chain(self.hosts.iter().filter(|it| fits(it))).cloned().collect();
            chosen = match term.as_bytes()[0] {
                b'!' => &chosen - &named,
                b'&' => &chosen & &named,
                _ => &chosen | &named,
            };
        }
        if chosen.is_empty() {
            Err(format!("no host of the inventory matches {pattern}"))
        } else {
            Ok(chosen)
        }
    }
}
