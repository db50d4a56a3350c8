//! What a group or an application asks for besides its template. An application is a group of one
//! placement.

use super::{Fault, fault};
use crate::{
    model::{
        id::Name,
        object::Object,
        state::State,
        time::Millis,
        workload::{
            APPLICATION, SIZE_MAX,
            constraint::{OfLabel, OfMetric},
        },
    },
    store::policy::Window,
};

/// What can be suspended.
const ACTIVITIES: [&str; 5] = ["raise", "retire", "heal", "roll", "scale"];
/// Most labels to spread over, constraints of a sort, and weights.
const TERMS_MAX: usize = 32;

/// In which order a member and its successor come and go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    NewFirst,
    OldFirst,
    /// The old one is seen to be gone first, however long that takes.
    NeverBoth,
}

#[derive(Debug, Clone)]
pub(crate) struct Spec {
    pub(crate) is_application: bool,
    pub(crate) size: usize,
    pub(crate) bounds: (usize, usize),
    pub(crate) schedule: Vec<(String, Vec<Window>, usize)>,
    pub(crate) track: Option<(Name, f64)>,
    pub(crate) order: Order,
    pub(crate) surge: usize,
    pub(crate) spread: Vec<Name>,
    pub(crate) suspended: Vec<String>,
    pub(crate) grace_ms: u64,
    pub(crate) steady_ms: u64,
    pub(crate) unreachable_ms: u64,
    pub(crate) tries_max: u64,
}

/// What a place must be like, each constraint with its text, and what makes one better.
#[derive(Debug, Clone, Default)]
pub struct Wishes {
    pub(crate) labels: Vec<(OfLabel, String)>,
    pub(crate) metrics: Vec<(OfMetric, String)>,
    pub(crate) resources: Vec<String>,
    pub(crate) weights: Vec<(Name, f64)>,
    pub(crate) stickiness: f64,
    pub(crate) on_members: bool,
}

fn list<T>(
    cfg: &State,
    path: &str,
    read: impl Fn(&str) -> Result<T, String>,
) -> Result<Vec<T>, Fault> {
    if cfg.texts(path).count() > TERMS_MAX {
        return Err(fault(path, format!("it is limited to {TERMS_MAX} items")));
    }
    cfg.texts(path).map(|text| read(text).map_err(|why| fault(path, why))).collect()
}

fn name(text: &str) -> Result<Name, String> {
    Name::new(text).map_err(|why| why.to_string())
}

fn size(cfg: &State, path: &str) -> Option<usize> {
    cfg.count(path)?.try_into().ok()
}

impl Wishes {
    pub(crate) fn read(cfg: &State) -> Result<Self, Fault> {
        let amounts = cfg.iter().filter(|(path, _)| {
            matches!(path.segments().next(), Some("metrics" | "needs" | "stickiness"))
        });
        if let Some((path, _)) = amounts.into_iter().find(|(_, it)| it.as_number() < Some(0.0)) {
            return Err(fault(path, "it cannot be negative"));
        }
        let weights = cfg.below("/metrics/").map(|(metric, weight)| {
            Ok((
                name(metric).map_err(|why| fault("/metrics", why))?,
                weight.as_number().unwrap_or_default(),
            ))
        });
        Ok(Self {
            labels: list(cfg, "/constraints/labels", |text| Ok((text.parse()?, text.to_owned())))?,
            metrics: list(cfg, "/constraints/metrics", |text| {
                Ok((text.parse()?, text.to_owned()))
            })?,
            resources: list(cfg, "/constraints/resources", |text| Ok(text.to_owned()))?,
            weights: weights.collect::<Result<_, Fault>>()?,
            stickiness: cfg.number("/stickiness").unwrap_or(0.1),
            on_members: cfg.is_true("/onMembers"),
        })
    }
}

fn schedule(cfg: &State) -> Result<Vec<(String, Vec<Window>, usize)>, Fault> {
    let mut names: Vec<&str> =
        cfg.below("/schedule/").filter_map(|(rest, _)| rest.split('/').next()).collect();
    names.dedup();
    let entry = |name: &str| {
        let at = format!("/schedule/{name}/window");
        let both = cfg.text(&at).zip(size(cfg, &format!("/schedule/{name}/size")));
        let (windows, size) =
            both.ok_or_else(|| fault(&at, "an entry needs both window and size"))?;
        let windows = Window::list(windows).map_err(|why| fault(&at, why))?;
        if windows.iter().any(Window::has_zone) {
            return Err(fault(&at, "the schedule of a group is in UTC"));
        }
        Ok((name.to_owned(), windows, size))
    };
    names.into_iter().map(entry).collect()
}

/// The size that a group aims at, at a time of day. For a metric, it is the last size that the
/// leader has recorded. `None` if the group is invalid.
pub fn size_at(group: &Object, now: Millis) -> Option<usize> {
    let spec = Spec::read(group).ok()?;
    let held = size(&group.cfg, "/target").unwrap_or(spec.size);
    let wanted = match spec.open_window(now) {
        _ if spec.is_fixed() => spec.size,
        _ if spec.suspends("scale") => held,
        Some((_, size)) => size,
        None if spec.track.is_some() => held,
        None => spec.size,
    };
    Some(wanted.clamp(spec.bounds.0, spec.bounds.1))
}

impl Spec {
    /// Whether neither a schedule nor a metric changes its size.
    pub(crate) fn is_fixed(&self) -> bool {
        self.schedule.is_empty() && self.track.is_none()
    }

    /// The name and size of the largest window that is open at a time of day.
    pub(crate) fn open_window(&self, now: Millis) -> Option<(&str, usize)> {
        let open = self.schedule.iter().filter(|(_, all, _)| all.iter().any(|it| it.is_open(now)));
        open.max_by_key(|(_, _, size)| size).map(|(name, _, size)| (name.as_str(), *size))
    }

    pub(crate) fn read(object: &Object) -> Result<Self, Fault> {
        let (cfg, is_application) = (&object.cfg, object.key.kind.as_str() == APPLICATION);
        let (least, most) =
            (size(cfg, "/sizeMin").unwrap_or(0), size(cfg, "/sizeMax").unwrap_or(SIZE_MAX));
        for path in ["/sizeMin", "/size"] {
            if let Some(size) = size(cfg, path).filter(|size| !(least..=most).contains(size)) {
                return Err(fault(
                    path,
                    format!("{size} is not between sizeMin {least} and sizeMax {most}"),
                ));
            }
        }
        let track = match (cfg.text("/track/metric"), cfg.number("/track/perMember")) {
            (None, None) => None,
            (Some(metric), Some(each)) if each > 0.0 => {
                Some((name(metric).map_err(|why| fault("/track/metric", why))?, each))
            }
            _ => {
                return Err(fault(
                    "/track/perMember",
                    "track needs a metric, and perMember above 0",
                ));
            }
        };
        let activity = |word: &str| {
            ACTIVITIES
                .contains(&word)
                .then(|| word.to_owned())
                .ok_or_else(|| format!("{word} is not one of {}", ACTIVITIES.join(", ")))
        };
        let (grace_ms, unreachable_ms) = if is_application {
            (300_000, 300_000)
        } else if cfg.get("/template/cfg/join/parents").is_some() {
            // Such a machine has to boot and apply its profiles.
            (900_000, 120_000)
        } else {
            (60_000, 120_000)
        };
        Ok(Self {
            size: size(cfg, "/size").unwrap_or(is_application.into()),
            bounds: (least, most),
            schedule: schedule(cfg)?,
            order: match cfg.text("/replace").or(cfg.text("/migration")) {
                Some("OLD_FIRST") => Order::OldFirst,
                Some("BREAK_FIRST" | "OFF") => Order::NeverBoth,
                _ => Order::NewFirst,
            },
            surge: size(cfg, "/surge").unwrap_or(1),
            spread: list(cfg, "/spread", name)?,
            suspended: list(cfg, "/suspend", activity)?,
            grace_ms: cfg.count("/graceMs").unwrap_or(grace_ms),
            steady_ms: cfg.count("/steadyMs").unwrap_or(1_000),
            unreachable_ms: cfg
                .count("/unreachableMs")
                .or(cfg.count("/lostMs"))
                .unwrap_or(unreachable_ms),
            tries_max: cfg.count("/triesMax").unwrap_or(3),
            is_application,
            track,
        })
    }

    pub(crate) fn suspends(&self, activity: &str) -> bool {
        self.suspended.iter().any(|it| it == activity)
    }
}
