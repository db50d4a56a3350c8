//! The modules `sysctl` and `kernelModules`. Each changes the running kernel first, so that a
//! setting which it rejects is not kept for the next boot.

use std::{collections::BTreeMap, fs, path::Path};

use kraken_actors::module::{
    Resource,
    resource::{
        Actual, Instance, OnLeave, ResourceType, Result, Saved, Setting, Values, roster::names,
        would_fail,
    },
};
use kraken_engine::model::resource::{self, PROCESSES_MAX};
use kraken_os::private::is_private_at;

use super::{config_file, name, observe_alone, validate, values};
use crate::runtime::tool;

/// The start of the path of each parameter's file. It sorts after `99-sysctl.conf`.
const SYSCTL_PREFIX: &str = "/etc/sysctl.d/zz-kraken-";

pub(super) struct Sysctl;

/// The file below `/proc/sys`. In a name with dots, a slash stands for a dot; see sysctl.d(5).
fn live_path(name: &str) -> String {
    if name.chars().find(|c| matches!(c, '.' | '/')) == Some('/') {
        return format!("/proc/sys/{name}");
    }
    let parts: Vec<String> = name.split('.').map(|part| part.replace('/', ".")).collect();
    format!("/proc/sys/{}", parts.join("/"))
}

/// The files that this module has written, by their parameter. A renamed resource keeps its file.
fn sysctl_files() -> std::result::Result<BTreeMap<String, String>, String> {
    let mut files = BTreeMap::new();
    for path in config_file::list("/etc/sysctl.d")?.iter().map(|it| it.display().to_string()) {
        if path.starts_with(SYSCTL_PREFIX)
            && path.rsplit('.').next() == Some("conf")
            && let Some((parameter, _)) = config_file::text(&path)?.split_once(" = ")
        {
            files.insert(parameter.to_owned(), path);
        }
    }
    Ok(files)
}

/// Refuses a parameter that another resource sets to another value, with dots for its slashes.
fn check_spelling(parameter: &Instance) -> Result {
    let (cfg, path) = (&parameter.node.cfg, live_path(name(parameter)));
    if !name(parameter).contains('/') || !parameter.is_present {
        return Ok(());
    }
    for key in names(&parameter.node, "sysctl") {
        let prefix = format!("/sysctl/{key}/");
        let get = |setting: &str| cfg.get(&[&prefix, setting].concat());
        let other = cfg.text(&format!("{prefix}name")).unwrap_or(key);
        if other != name(parameter)
            && live_path(other) == path
            && resource::is_enforced(cfg, &prefix)
            && get("state") != Some(&"ABSENT".into())
            && get("value") != parameter.value("value")
        {
            let both = [parameter.prefix(), &prefix];
            return Err(resource::describe_conflict(both, &path, "value").into());
        }
    }
    Ok(())
}

fn sysctl_line(parameter: &Instance) -> Option<String> {
    Some(format!(
        "{} = {}\n",
        name(parameter),
        parameter.text("value").filter(|_| parameter.is_present)?
    ))
}

fn set_live(parameter: &Instance) -> Result {
    let Some(value) = parameter.text("value") else { return Ok(()) };
    let written = fs::write(live_path(name(parameter)), format!("{value}\n"));
    Ok(written.map_err(|error| format!("cannot set {}: {error}", name(parameter)))?)
}

fn set(parameter: &Instance, files: &BTreeMap<String, String>) -> Result {
    if parameter.is_present {
        set_live(parameter)?;
    }
    let new = || format!("{SYSCTL_PREFIX}{}.conf", name(parameter).replace('/', "_"));
    Ok(config_file::write(
        files.get(name(parameter)).cloned().unwrap_or_else(new),
        sysctl_line(parameter),
    )?)
}

impl Sysctl {
    pub(super) fn declaration() -> ResourceType {
        ResourceType::new("sysctl")
            .batch()
            .on_leave(OnLeave::Keep)
            .setting(
                "name",
                Setting::text("The parameter; the resource's name by default.").identity(),
            )
            .setting("value", Setting::text("Its value, as the kernel prints it.").required())
    }
}

impl Resource for Sysctl {
    type Settings = Values;

    fn check(&self, parameter: &Instance) -> Result {
        validate(parameter)?;
        check_spelling(parameter)
    }

    async fn observe(&self, parameter: &Instance) -> Result<Actual> {
        observe_alone(self, parameter).await
    }

    async fn observe_all(&self, all: &[Instance]) -> Result<Vec<Result<Actual>>> {
        let files = sysctl_files()?;
        let observe = |parameter: &Instance| {
            let live = match config_file::read(live_path(name(parameter))) {
                Err(_) if !parameter.is_present => None,
                live => live?.map(|it| String::from_utf8_lossy(&it).trim().to_owned()),
            };
            let is_same = |it: &&str| {
                live.as_ref().is_some_and(|live| live.split_whitespace().eq(it.split_whitespace()))
            };
            let value = parameter.text("value").filter(is_same).or(live.as_deref());
            let (file, line) = (files.get(name(parameter)), sysctl_line(parameter));
            let drift = file
                .zip(line)
                .map(|(file, line)| config_file::drift(file, Some(&line)))
                .transpose()?;
            Ok(Actual::new(file.is_some(), values([("value", value.map(Into::into))]))
                .private(is_private_at(live_path(name(parameter))))
                .drift(drift.flatten()))
        };
        Ok(all.iter().map(observe).collect())
    }

    async fn apply(&self, parameter: &Instance) -> Result {
        set(parameter, &sysctl_files()?)
    }

    async fn apply_all(&self, all: &[Instance]) -> Vec<Result> {
        let files = sysctl_files();
        all.iter().map(|it| set(it, files.as_ref().map_err(String::as_str)?)).collect()
    }

    async fn preview(&self, differing: &[Instance]) -> BTreeMap<String, String> {
        let is_unknown =
            |it: &&Instance| it.is_present && !Path::new(&live_path(name(it))).exists();
        let remark = would_fail("the kernel has no such parameter");
        differing.iter().filter(is_unknown).map(|it| (it.name.clone(), remark.clone())).collect()
    }

    /// Unlike `ABSENT`, this gives the running kernel its earlier value too.
    async fn restore(&self, parameter: &Instance, _: &Saved) -> Result {
        // A parameter goes away with its interface or its kernel module.
        if fs::exists(live_path(name(parameter)))? {
            set_live(parameter)?;
        }
        self.apply(parameter).await
    }
}

pub(super) struct KernelModules;

/// The paths and desired contents of the files that load a module and give it options.
fn module_files(module: &Instance) -> [(String, Option<String>); 2] {
    let name = &module.name;
    let options = module.text("options").map(|options| format!("options {name} {options}\n"));
    [("modules-load.d", Some(format!("{name}\n"))), ("modprobe.d", options)].map(
        |(directory, content)| {
            (
                format!("/etc/{directory}/zz-kraken-{name}.conf"),
                content.filter(|_| module.is_present),
            )
        },
    )
}

impl KernelModules {
    pub(super) fn declaration() -> ResourceType {
        ResourceType::new("kernelModules")
            .batch()
            .parallel(PROCESSES_MAX)
            .on_leave(OnLeave::Keep)
            .setting("options", Setting::text("Its parameters. They apply when it is next loaded."))
    }

    /// Writes the files from which udev and systemd load a module.
    pub(super) fn write_files(module: &Instance) -> Result {
        Ok(module_files(module)
            .into_iter()
            .try_for_each(|(path, content)| config_file::write(path, content))?)
    }
}

impl Resource for KernelModules {
    type Settings = Values;

    fn check(&self, module: &Instance) -> Result {
        validate(module)
    }

    async fn observe(&self, module: &Instance) -> Result<Actual> {
        let name = module.name.replace('-', "_");
        let exists = Path::new("/sys/module").join(&name).exists() || {
            let release = config_file::text("/proc/sys/kernel/osrelease")?;
            let built_in =
                config_file::text(format!("/lib/modules/{}/modules.builtin", release.trim()))?;
            built_in.replace('-', "_").contains(&format!("/{name}.ko\n"))
        };
        let files = module_files(module);
        let line = config_file::text(&files[1].0)?;
        let options = line.trim_end_matches('\n').splitn(3, ' ').nth(2).map(Into::into);
        let [load, other] = files.map(|(path, it)| config_file::drift(&path, it.as_deref()));
        Ok(Actual::new(exists, values([("options", options)])).drift(load?.or(other?)))
    }

    async fn apply(&self, module: &Instance) -> Result {
        let name = module.name.as_str();
        if module.is_present {
            let options = module.text("options").into_iter().flat_map(str::split_whitespace);
            tool::run(&["modprobe", "--", name].into_iter().chain(options).collect::<Vec<_>>())
                .await?;
        } else if Path::new("/sys/module").join(name.replace('-', "_")).exists() {
            tool::run(&["modprobe", "--remove", "--", name]).await?;
        }
        Self::write_files(module)
    }

    /// A module may have been loaded without being loaded at boot.
    async fn save(&self, module: &Instance) -> Result<Saved> {
        Ok([("state".to_owned(), config_file::text(&module_files(module)[0].0)?)].into())
    }

    async fn restore(&self, module: &Instance, saved: &Saved) -> Result {
        self.apply(module).await?;
        let Some(content) = saved.get("state") else { return Ok(()) };
        Ok(config_file::write(
            &module_files(module)[0].0,
            Some(content).filter(|it| !it.is_empty()),
        )?)
    }
}
