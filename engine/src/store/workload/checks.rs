//! What must hold of such an object beyond the types of its paths, and who may write it.

use super::{
    Fault, fault,
    spec::{Spec, Wishes},
    template::{FIXED, Template},
};
use crate::{
    model::{
        id::Name,
        object::{HOST_PATH, LABEL_BYTES_MAX, Object},
        security::{Verb, View},
        selector::Selector,
        state::State,
        workload::{
            ADOPTS, APPLICATION, CLUSTER, GROUP, MACHINE, METRIC, METRICS_PROVIDER, PLACEMENT,
            PROVIDER, QUOTA, SOLO, TASK, provider::Properties, site_of,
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
/// The name of a group, an application or one of its tasks, in bytes: others are made of them.
const STEM_BYTES_MAX: usize = 48;
/// What is left of the time that a solo has to stop, in milliseconds.
const SOLO_GRACE_MS_MAX: u64 = 10_000;

fn ensure(holds: bool, path: &str, why: impl ToString) -> Result<(), Fault> {
    holds.then_some(()).ok_or_else(|| fault(path, why))
}

fn require(cfg: &State, path: &str) -> Result<(), Fault> {
    ensure(cfg.get(path).is_some(), path, "it is missing; write one")
}

fn below(top: &str) -> impl Fn(Fault) -> Fault {
    move |(path, why)| (format!("{top}{path}"), why)
}

fn check_stem(name: &str, path: &str) -> Result<(), Fault> {
    Name::new(name).map_err(|why| fault(path, why))?;
    ensure(
        name.len() <= STEM_BYTES_MAX,
        path,
        format_args!("such a name is limited to {STEM_BYTES_MAX} bytes"),
    )
}

impl Staged<'_> {
    /// `depth`: within how many templates it stands.
    pub(super) fn check_workload(&self, object: &Object, depth: usize) -> Result<(), Fault> {
        let cfg = &object.cfg;
        match self.store.workload_kind(&object.key).unwrap_or_default() {
            GROUP => self.check_group(object, depth),
            APPLICATION => self.check_application(object),
            kind @ (TASK | SOLO) => {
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
                    format_args!("that of a solo is limited to {SOLO_GRACE_MS_MAX}"),
                )?;
                if let Some(user) =
                    self.quota_of(&object.key).and_then(|quota| quota.cfg.text("/user"))
                {
                    ensure(
                        cfg.text("/user") == Some(user),
                        "/user",
                        format_args!("the quota of its namespace asks for user: {user}"),
                    )?;
                }
                require(cfg, "/command")
            }
            MACHINE => self.check_machine(object, depth),
            PROVIDER if Properties::of(cfg.text("/module")).is_bound_to_host => {
                require(cfg, "/via")
            }
            PROVIDER => require(cfg, "/module").and(require(cfg, "/command")),
            CLUSTER => Wishes::read(cfg).and(require(cfg, "/secret")),
            METRICS_PROVIDER => ensure(
                matches!(
                    cfg.text("/url").and_then(|it| it.split_once("://")),
                    Some(("http" | "https", _))
                ),
                "/url",
                "write it as http://host:9090",
            ),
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

    fn check_machine(&self, machine: &Object, depth: usize) -> Result<(), Fault> {
        let cfg = &machine.cfg;
        let provider = &self
            .source_of(machine)
            .ok_or_else(|| fault("/provider", "name one that there is; see kraken get provider"))?
            .cfg;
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
                "it is for one machine; see kraken adopt",
            );
        }
        let Some(before) = self.store.objects.get(&machine.uid) else { return Ok(()) };
        // Its resource would be out of sight, and be made again.
        let is_same = |path| before.cfg.get(path) == cfg.get(path);
        ensure(
            is_same("/access/module") && (is_same("/via") || !properties.is_bound_to_host),
            "/provider",
            format_args!(
                "its module, and the via of {}, stay while it has machines",
                Properties::bound_titles()
            ),
        )?;
        FIXED.iter().try_for_each(|path| {
            ensure(
                before.cfg.get(path) == cfg.get(path),
                path,
                "it is settled when a machine is made; make another",
            )
        })
    }

    fn check_size(template: &Template, path: &str) -> Result<(), Fault> {
        let bytes = rmp_serde::to_vec(template).map_or(0, |bytes| bytes.len());
        ensure(
            bytes <= TEMPLATE_BYTES_MAX,
            path,
            format_args!("it has {bytes} bytes, and is limited to {TEMPLATE_BYTES_MAX}"),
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
            format_args!("groups are nested up to {DEPTH_MAX} deep"),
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
        Self::check_size(&template, "/template")?;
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
        ensure(
            tasks.len() + objects <= MANIFEST_OBJECTS_MAX,
            "/manifest",
            format_args!("it is limited to {MANIFEST_OBJECTS_MAX} objects or tasks"),
        )?;
        self.template(application)?.iter().try_for_each(|it| Self::check_size(it, "/manifest"))?;
        tasks.iter().try_for_each(|(name, task)| {
            let is_placed =
                task.cfg.get(HOST_PATH).is_some() || task.cfg.below("/needs/").next().is_some();
            check_stem(name, "")
                .and(ensure(
                    !is_placed,
                    "",
                    "it goes with its application: give that constraints and needs",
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
                let provider = site_of(MACHINE, cfg).map(|it| format!("/providers/{}", it.name));
                placed(&provider.unwrap_or_default())
            }
            // Members run its command.
            PROVIDER => need(false, "the role admin"),
            QUOTA | CLUSTER | METRICS_PROVIDER => need(view.may(Verb::Manage), "manage"),
            _ => Ok(()),
        }
    }
}
