//! What must hold of such an object beyond the types of its paths, and who may write it.

use super::{
    Fault, fault,
    spec::{Spec, Wishes},
    template::{FIXED, Template, joins},
};
use crate::{
    model::{
        id::Name,
        object::{HOST_PATH, LABEL_BYTES_MAX, Object},
        security::{Verb, View},
        selector::Selector,
        state::State,
        workload::{
            ADOPTS, APPLICATION, CLUSTER, GROUP, JOIN_PARENTS, MACHINE, METRIC, METRICS_PROVIDER,
            PLACEMENT, PROVIDER, QUOTA, SOLO, TASK, TOSCA, hooks,
            provider::{CLOUDS, OF_CLUSTERS, Properties},
            site_of,
        },
    },
    store::{policy::check_kind, txn::Staged},
};

/// Groups within groups.
const DEPTH_MAX: usize = 4;
/// The size of a template or a manifest, in bytes.
const TEMPLATE_BYTES_MAX: usize = 1 << 20;
/// Objects of a manifest; likewise, tasks of an application.
const MANIFEST_OBJECTS_MAX: usize = 200;
/// The size of a manifest from feature level 3, in bytes.
const LARGE_MANIFEST_BYTES_MAX: usize = 6 << 20;
/// Its objects.
const LARGE_MANIFEST_OBJECTS_MAX: usize = 1_000;
/// The name of a group, an application or one of its tasks, in bytes: others are made of them.
const STEM_BYTES_MAX: usize = 48;
/// What is left of the time that a solo has to stop, in milliseconds.
const SOLO_GRACE_MS_MAX: u64 = 10_000;

pub(super) fn ensure(holds: bool, path: &str, why: impl ToString) -> Result<(), Fault> {
    holds.then_some(()).ok_or_else(|| fault(path, why))
}

pub(super) fn require(cfg: &State, path: &str) -> Result<(), Fault> {
    ensure(cfg.get(path).is_some(), path, "it is missing; write one")
}

fn below(top: &str) -> impl Fn(Fault) -> Fault {
    move |(path, why)| (format!("{top}{path}"), why)
}

pub(super) fn check_stem(name: &str, path: &str) -> Result<(), Fault> {
    Name::new(name).map_err(|why| fault(path, why))?;
    ensure(
        name.len() <= STEM_BYTES_MAX,
        path,
        format_args!("such a name is limited to {STEM_BYTES_MAX} bytes"),
    )
}

/// The options of a provider that say where its machines are.
const LOCATIONS: [&str; 2] = ["region", "project"];

impl Staged<'_> {
    /// `depth`: within how many templates it stands.
    pub(super) fn check_workload(&self, object: &Object, depth: usize) -> Result<(), Fault> {
        let cfg = &object.cfg;
        match self.store.workload_kind(&object.key).unwrap_or_default() {
            GROUP => self.check_group(object, depth),
            APPLICATION => self.check_application(object),
            kind @ (TASK | SOLO) => self.check_task(object, kind),
            MACHINE => self.check_machine(object, depth),
            PROVIDER if Properties::of(cfg.text("/module")).is_bound_to_host => {
                require(cfg, "/via")
            }
            PROVIDER if cfg.text("/module").is_some_and(|it| CLOUDS.contains(&it)) => Ok(()),
            PROVIDER => require(cfg, "/module").and(require(cfg, "/command")),
            CLUSTER => self.check_cluster(object),
            METRICS_PROVIDER => check_metrics_provider(cfg),
            METRIC => {
                let span = cfg.number("/max").unwrap_or(1.0) - cfg.number("/min").unwrap_or(0.0);
                ensure(span.is_normal(), "/max", "it must differ from min")?;
                ensure(
                    cfg.get("/provider").is_some() == cfg.get("/query").is_some(),
                    "/query",
                    "write both provider and query, or neither",
                )?;
                ensure(
                    cfg.get("/provider").is_none() || self.source_of(object).is_some(),
                    "/provider",
                    "its namespace has no such metricsProvider",
                )
            }
            QUOTA => {
                for path in ["/nodes", "/clusters"] {
                    cfg.text(path)
                        .map(str::parse::<Selector>)
                        .transpose()
                        .map_err(|why| fault(path, why))?;
                }
                cfg.below("/kinds/").try_for_each(|(kind, _)| {
                    check_kind(kind, &self.store.catalog)
                        .map_err(|why| fault(format!("/kinds/{kind}"), why))
                })
            }
            _ => Ok(()),
        }
    }

    fn check_task(&self, object: &Object, kind: &str) -> Result<(), Fault> {
        let cfg = &object.cfg;
        Wishes::read(cfg)?;
        ensure(
            matches!(cfg.text("/state"), None | Some("RUN" | "STOP")),
            "/state",
            "write RUN or STOP",
        )?;
        let grace_ms = cfg.count("/stop/graceMs").filter(|_| kind == SOLO);
        ensure(
            grace_ms <= Some(SOLO_GRACE_MS_MAX),
            "/stop/graceMs",
            format_args!("that of a singleton is limited to {SOLO_GRACE_MS_MAX}"),
        )?;
        if let Some(user) = self.quota_of(&object.key).and_then(|quota| quota.cfg.text("/user")) {
            ensure(
                cfg.text("/user") == Some(user),
                "/user",
                format_args!("the quota of its namespace requires user: {user}"),
            )?;
        }
        require(cfg, "/command")
    }

    fn check_machine(&self, machine: &Object, depth: usize) -> Result<(), Fault> {
        let cfg = &machine.cfg;
        let provider = &self
            .source_of(machine)
            .ok_or_else(|| {
                fault("/provider", "name an existing provider; see kraken get provider")
            })?
            .cfg;
        check_cloud_settings(cfg, provider.text("/module"))?;
        let properties = Properties::of(provider.text("/module"));
        if properties.is_bound_to_host {
            ensure(
                cfg.text("/size").is_none_or(|it| {
                    it.strip_suffix('M').is_some_and(|it| it.parse::<u32>().is_ok())
                }),
                "/size",
                "write its memory, as 512M",
            )?;
        }
        ensure(
            properties.takes_params || cfg.below("/params/").next().is_none(),
            "/params",
            format_args!("{} takes none", properties.title),
        )?;
        ensure(
            matches!(cfg.text("/presence"), None | Some("PRESENT" | "ABSENT")),
            "/presence",
            "write PRESENT or ABSENT",
        )?;
        if depth > 0 {
            return ensure(
                cfg.get(ADOPTS).is_none(),
                ADOPTS,
                "it identifies a single machine; see kraken adopt",
            );
        }
        self.check_machine_update(machine, properties.is_bound_to_host)
    }

    /// Refuses the changes after which an existing machine would be lost, and created again.
    fn check_machine_update(&self, machine: &Object, is_bound_to_host: bool) -> Result<(), Fault> {
        let Some(before) = self.store.objects.get(&machine.uid) else { return Ok(()) };
        let cfg = &machine.cfg;
        let is_same = |path| before.cfg.get(path) == cfg.get(path);
        ensure(
            is_same("/access/module") && (is_same("/via") || !is_bound_to_host),
            "/provider",
            format_args!(
                "its module, and the via of {}, cannot change while it has machines",
                Properties::bound_titles()
            ),
        )?;
        for option in LOCATIONS {
            let path = format!("/access/options/{option}");
            ensure(
                before.cfg.get(&path) == cfg.get(&path),
                "/provider",
                format_args!(
                    "its options/{option} cannot change while it has machines, which would run on \
                     unseen; create a second provider"
                ),
            )?;
        }
        ensure(
            joins(&before.cfg) == joins(cfg),
            "/join",
            "it cannot be added to or removed from a machine that exists",
        )?;
        FIXED.iter().try_for_each(|path| {
            ensure(
                before.cfg.get(path) == cfg.get(path),
                path,
                "it cannot change after a machine is created; create another",
            )
        })
    }

    fn check_size(template: &Template, path: &str, limit: usize) -> Result<(), Fault> {
        let bytes = rmp_serde::to_vec(template).map_or(0, |bytes| bytes.len());
        ensure(
            bytes <= limit,
            path,
            format_args!("it has {bytes} bytes, and is limited to {limit}"),
        )
    }

    fn check_members(
        &self,
        owner: &Object,
        template: &Template,
        depth: usize,
    ) -> Result<(), Fault> {
        let Some(kind) = self.store.catalog.kind(&template.kind) else { return Ok(()) };
        for (path, value) in template.cfg.iter() {
            kind.schema.check_set(path, value).map_err(|why| fault(path, why))?;
            ensure(!kind.schema.is_derived(path), path.as_str(), "it is derived; leave it out")?;
            let is_of_placing =
                matches!(path.segments().next(), Some("constraints" | "metrics" | "onMembers"));
            ensure(
                !is_of_placing || !matches!(template.kind.as_str(), TASK | SOLO),
                path.as_str(),
                format_args!("write it in the cfg of the {}", owner.key.kind),
            )?;
        }
        self.check_workload(&template.specimen(owner), depth + 1)
    }

    fn check_group(&self, group: &Object, depth: usize) -> Result<(), Fault> {
        let (spec, _) = (Spec::read(group)?, Wishes::read(&group.cfg)?);
        ensure(
            depth < DEPTH_MAX,
            "/template",
            format_args!("groups may be nested at most {DEPTH_MAX} deep"),
        )?;
        let Some(template) = self.template(group)? else {
            let is_idle =
                spec.size + spec.bounds.0 + spec.schedule.len() == 0 && spec.track.is_none();
            return ensure(
                is_idle && group.cfg.below("/template/").next().is_none(),
                "/template/kind",
                "it is missing; write for example task",
            );
        };
        if group.owner.is_none() && depth == 0 {
            check_stem(group.key.name.as_str(), "name")?;
        }
        let (catalog, name) = (&self.store.catalog, template.kind.as_str());
        check_kind(name, catalog).map_err(|why| fault("/template/kind", why))?;
        let can_go = catalog.kind(&template.kind).is_some_and(|kind| {
            kind.namespaced && kind.schema.rules().any(|it| it.absent.is_some())
        });
        ensure(
            can_go && name != PLACEMENT || [GROUP, APPLICATION].contains(&name),
            "/template/kind",
            "its objects must have a namespace, and a value for absent",
        )?;
        ensure(
            template.labels.values().all(|it| it.len() <= LABEL_BYTES_MAX),
            "/template/labels",
            format_args!("a value is limited to {LABEL_BYTES_MAX} bytes"),
        )?;
        Self::check_size(&template, "/template", TEMPLATE_BYTES_MAX)?;
        self.check_members(group, &template, depth).map_err(below("/template/cfg"))
    }

    fn check_application(&self, application: &Object) -> Result<(), Fault> {
        Wishes::read(&application.cfg)?;
        if application.owner.is_none() {
            check_stem(application.key.name.as_str(), "name")?;
        }
        let (tasks, objects) =
            (Template::tasks(application), application.cfg.texts("/manifest").count());
        ensure(
            if tasks.is_empty() { objects > 0 } else { application.cfg.get("/manifest").is_none() },
            "/manifest",
            "write either manifest or tasks",
        )?;
        check_hooks(&application.cfg)?;
        let (objects_max, bytes_max) = if tasks.is_empty() {
            (LARGE_MANIFEST_OBJECTS_MAX, LARGE_MANIFEST_BYTES_MAX)
        } else {
            (MANIFEST_OBJECTS_MAX, TEMPLATE_BYTES_MAX)
        };
        ensure(
            tasks.len() + objects <= objects_max,
            "/manifest",
            format_args!("it is limited to {objects_max} objects or tasks"),
        )?;
        self.template(application)?
            .iter()
            .try_for_each(|it| Self::check_size(it, "/manifest", bytes_max))?;
        tasks.iter().try_for_each(|(name, task)| {
            let is_placed =
                task.cfg.get(HOST_PATH).is_some() || task.cfg.below("/needs/").next().is_some();
            check_stem(name, "")
                .and(ensure(
                    !is_placed,
                    "",
                    "it is placed with its application: set constraints and needs there",
                ))
                .and_then(|()| self.check_members(application, task, 0))
                .map_err(below(&format!("/tasks/{name}")))
        })
    }

    /// Who has the engine make something must be one who may make it by hand, wherever it may go.
    /// The error says what the caller may not do.
    pub(super) fn judge_workload(&self, view: &View, object: &Object) -> Result<(), String> {
        let Object { key, cfg, .. } = object;
        let need = |may: bool, without: &str| {
            may.then_some(()).ok_or_else(|| format!("write {key} without {without}"))
        };
        let quota = |path: &str| {
            self.store.quota_of(key).is_some_and(|quota| quota.cfg.get(path).is_some())
        };
        let placed = |path: &str| {
            need(view.may(Verb::Run) || quota(path), &format!("run on all, or {path} in a quota"))
        };
        let made = |template: &Template| {
            let member = template.specimen(object);
            self.store.judge_new(view, &member)?;
            if template.place_path(&self.store.catalog) == Some(HOST_PATH) {
                placed("/nodes")?;
            }
            self.judge_workload(view, &member)
        };
        need(!cfg.is_true("/onMembers"), "the role admin: it runs on members")?;
        match self.store.workload_kind(key).unwrap_or_default() {
            GROUP => self.template(object).ok().flatten().iter().try_for_each(made),
            APPLICATION if cfg.get("/manifest").is_some() => placed("/clusters"),
            APPLICATION => Template::tasks(object).values().try_for_each(made),
            TASK | SOLO if object.host().is_none() => placed("/nodes"),
            TASK | SOLO => {
                need(!self.store.is_on_member(object), "the role admin: it is on a member")
            }
            MACHINE => {
                need(
                    cfg.get(ADOPTS).is_none() || view.may(Verb::Manage),
                    "manage: it adopts a resource",
                )?;
                // Its labels select profiles, and those name secrets.
                need(cfg.get(JOIN_PARENTS).is_none(), "the role admin: it joins as a node")?;
                let has_check = cfg.below("/health/").next().is_some();
                need(!has_check, "the role admin: members may run its health check")?;
                need(cfg.get(TOSCA).is_none() || view.may(Verb::Manage), "manage")?;
                let provider = site_of(MACHINE, cfg).map(|it| format!("/providers/{}", it.name));
                placed(&provider.unwrap_or_default())
            }
            // Members run its command.
            PROVIDER => need(false, "the role admin"),
            METRICS_PROVIDER if cfg.get("/command").is_some() => need(false, "the role admin"),
            QUOTA | CLUSTER | METRICS_PROVIDER => need(view.may(Verb::Manage), "manage"),
            _ => Ok(()),
        }
    }
}

fn is_url(text: Option<&str>) -> bool {
    matches!(text.and_then(|it| it.split_once("://")), Some(("http" | "https", _)))
}

fn check_metrics_provider(cfg: &State) -> Result<(), Fault> {
    if cfg.below("/values/").next().is_some() {
        return ensure(
            cfg.get("/url").or(cfg.get("/command")).is_none(),
            "/values",
            "write either values, or url or command",
        );
    }
    let has_command = cfg.texts("/command").next().is_some();
    ensure(has_command || is_url(cfg.text("/url")), "/url", "write it as http://host:9090")
}

fn check_hooks(cfg: &State) -> Result<(), Fault> {
    for path in [hooks::GRACE_MS, hooks::TRIES] {
        ensure(
            cfg.get(path).is_none() || cfg.get(hooks::SHUTDOWN).is_some(),
            path,
            "it needs hooks/shutdown",
        )?;
    }
    if hooks::enabled(cfg).next().is_none() {
        return Ok(());
    }
    ensure(cfg.get("/manifest").is_some(), "/hooks", "they need a manifest; tasks have drain")?;
    ensure(
        is_url(cfg.text(hooks::URL)),
        hooks::URL,
        "write the URL at which containers reach krake.listen, as https://HOST:8080",
    )?;
    let (tries, grace_ms) = hooks::shutdown_budget(cfg);
    ensure(
        tries.saturating_mul(grace_ms) <= hooks::SHUTDOWN_MS_MAX,
        hooks::GRACE_MS,
        format_args!("all tries together are limited to {} ms", hooks::SHUTDOWN_MS_MAX),
    )
}

/// Checks a machine's health check, and that its provider can use its other settings.
fn check_cloud_settings(cfg: &State, module: Option<&str>) -> Result<(), Fault> {
    let has = |path| cfg.get(path).is_some();
    let is_infrastructure = module == Some(OF_CLUSTERS);
    ensure(!has(TOSCA) || is_infrastructure, TOSCA, "it needs a provider with module im")?;
    let has_cloud_init = !is_infrastructure && !Properties::of(module).boots_nodes;
    for path in ["/userData", JOIN_PARENTS] {
        ensure(!has(path) || has_cloud_init, path, "this provider passes no user data")?;
    }
    ensure(
        cfg.below("/join/").next().is_none() || cfg.texts(JOIN_PARENTS).next().is_some(),
        JOIN_PARENTS,
        "name the members, as [m1.example.org:3144]",
    )?;
    let port = |it: &str| it.rsplit_once(':')?.1.parse::<u16>().ok();
    let is_address = cfg.text("/health/tcp").is_none_or(|it| port(it).is_some());
    ensure(is_address, "/health/tcp", "write it as \"{address}:22\"")?;
    let is_url = cfg.text("/health/http").is_none_or(|it| it.starts_with("http://"));
    ensure(is_url, "/health/http", "write it as http://{address}/health")?;
    let has_fixed_disk = !has_cloud_init || module == Some("digitalocean");
    ensure(!has("/diskGiB") || !has_fixed_disk, "/diskGiB", "this provider cannot choose it")?;
    ensure(has("/join/url") == has("/join/sha256"), "/join/sha256", "write both url and sha256")
}
