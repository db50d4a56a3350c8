//! The states of modules as ordinary Dsc of their node, under `/modules`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path as FilePath,
};

pub use kraken_engine::model::program::HOST_MODULE;
use kraken_engine::model::{
    id::{Name, Uid},
    manifest::{Extension, Manifest, PathSpec, Type},
    path::Path,
    value::Value,
};

use super::{
    supervision::{ModuleState, Supervision},
    switching::mutations,
};
use crate::module::authority::Values;

/// What the host itself declares: the states of modules.
pub fn manifest() -> Manifest {
    let states = ["INIT", "RUN", "STOP", "ERROR"];
    let [stop, start] = mutations();
    let own = Manifest::new(HOST_MODULE)
        .doc("Shows the modules of each node, stops and starts them")
        .extension(
            Extension::new(HOST_MODULE)
                .path(
                    PathSpec::new("/modules/*/state", Type::enum_of(states))
                        .doc("Whether the module runs; set it to STOP or RUN"),
                )
                .path(
                    PathSpec::fact("/modules/*/error", Type::Text)
                        .doc("Why the module does not run"),
                )
                .path(
                    PathSpec::fact("/modules/*/restarts", Type::count())
                        .doc("How often the module has restarted since the agent started"),
                ),
        )
        .discovers("/modules/*/state")
        .discovers("/modules/*/error")
        .discovers("/modules/*/restarts")
        .mutation(stop)
        .mutation(start);
    super::programs::declare(own)
}

/// The name of a module, its state, its restarts and its error.
type Summary = (Name, ModuleState, u64, Option<String>);

/// Finds what is new in the states of modules since they were last told.
#[derive(Debug, Default)]
pub(crate) struct States {
    node: Option<Uid>,
    told: BTreeMap<Path, Option<Value>>,
    /// The modules and panels from which `told` was made. The host asks after each attempt.
    basis: Option<(Vec<Summary>, Values)>,
    /// Modules that ran in an earlier life and are not here any more.
    gone: Vec<Name>,
    /// What the panels of modules showed when they were last read.
    pub(super) panels: Values,
}

impl States {
    /// The states of a host in whose folder each module had one of its own, and of these modules.
    pub(crate) fn of(folder: &FilePath, modules: &BTreeSet<Name>) -> Self {
        // Of a folder that cannot be read there is nothing to be said.
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| Name::new(entry.file_name().to_str()?).ok());
        Self {
            gone: names
                .filter(|name| !modules.contains(name) && name.as_str() != HOST_MODULE)
                .collect(),
            ..Self::default()
        }
    }

    /// What is to be told of `node` now; everything, if it was not told of this node before.
    pub(crate) fn news<'a>(
        &mut self,
        node: Uid,
        modules: impl IntoIterator<Item = (&'a Name, &'a Supervision)>,
    ) -> Values {
        if self.node.replace(node) != Some(node) {
            self.told.clear();
            self.basis = None;
        }
        let modules: Vec<_> = modules.into_iter().collect();
        let summaries = modules.iter().map(|&(name, it)| {
            let (state, error) = it.reported();
            (name.clone(), state, it.restarts(), error.map(str::to_owned))
        });
        if self.basis.replace((summaries.collect(), self.panels.clone())) == self.basis {
            return Values::new();
        }
        let gone = self.gone.iter().flat_map(|module| values(module, [None, None, None]));
        let facts =
            modules.into_iter().flat_map(|(module, supervision)| facts(module, supervision));
        let mut now: BTreeMap<Path, Option<Value>> =
            self.told.keys().map(|path| (path.clone(), None)).collect();
        now.extend(gone.chain(facts).chain(self.panels.iter().cloned()));
        let news = now.iter().filter(|(path, value)| self.told.get(*path) != Some(value));
        let news = news.map(|(path, value)| (path.clone(), value.clone())).collect();
        self.told = now;
        news
    }
}

fn facts(module: &Name, supervision: &Supervision) -> Values {
    let (state, error) = supervision.reported();
    let state = match state {
        ModuleState::Init => "INIT",
        ModuleState::Run => "RUN",
        ModuleState::Stop => "STOP",
        ModuleState::Error => "ERROR",
    };
    let restarts = i64::try_from(supervision.restarts()).unwrap_or(i64::MAX);
    values(module, [Some(state.into()), error.map(Value::from), Some(restarts.into())])
}

/// The state of a module, its error and its restarts.
fn values(module: &Name, values: [Option<Value>; 3]) -> Values {
    // A name is always a segment, and three segments are never too long.
    let path = |tail| Path::new(format!("/modules/{module}/{tail}")).ok();
    let tails = ["state", "error", "restarts"].into_iter().zip(values);
    tails.filter_map(|(tail, value)| Some((path(tail)?, value))).collect()
}

#[cfg(test)]
mod tests {
    use kraken_engine::{model::time::Millis, plan::catalog::Catalog};

    use super::*;
    use crate::module::Authority;

    #[test]
    fn the_manifest_is_sound_and_covers_what_is_told() {
        Catalog::build(&[manifest()]).unwrap();
        let name = Name::new("lamp").unwrap();
        let facts = facts(&name, &Supervision::new(1));
        let (_, refused) = Authority::of(&manifest()).admit(facts);
        assert_eq!(refused, []);
    }

    #[test]
    fn a_module_that_is_not_there_any_more_is_taken_back_once() {
        let folder = tempfile::tempdir().unwrap();
        for module in ["lamp", "sim", "no name"] {
            fs::create_dir(folder.path().join(module)).unwrap();
        }
        let lamp = Name::new("lamp").unwrap();
        let mut states = States::of(folder.path(), &BTreeSet::from([lamp.clone()]));
        let node = Uid::from_bytes([1; 16]);
        let news = states.news(node, []);
        let paths: Vec<&str> = news.iter().map(|(path, _)| path.as_str()).collect();
        assert_eq!(paths, ["/modules/sim/error", "/modules/sim/restarts", "/modules/sim/state"]);
        assert!(news.iter().all(|(_, value)| value.is_none()), "{news:?}");
        assert_eq!(states.news(node, []), []);
        let mut none = States::of(&folder.path().join("none"), &BTreeSet::new());
        assert_eq!(none.news(node, []), []);
    }

    #[test]
    fn only_news_is_told_and_all_of_it_to_a_new_node() {
        let name = Name::new("lamp").unwrap();
        let (n1, n2) = (Uid::from_bytes([1; 16]), Uid::from_bytes([2; 16]));
        let mut supervision = Supervision::new(1);
        let mut states = States::default();
        let mut count =
            |node, supervision: &Supervision| states.news(node, [(&name, supervision)]).len();
        assert_eq!(count(n1, &supervision), 3);
        assert_eq!(count(n1, &supervision), 0);
        let generation = supervision.start();
        supervision.failed_to_start(generation, Millis::ZERO, "no".to_owned());
        assert_eq!(count(n1, &supervision), 1, "the error; INIT it was before");
        assert_eq!(count(n2, &supervision), 3);
    }
}
