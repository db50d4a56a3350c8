//! The programs of a fleet: their packages, and which node is to run which release.
//!
//! An object of kind `program` chooses the release, so that history and rollback hold for it. The
//! same write brings the choice into the Cfg of each node, and declares what that release declares.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    Applied, Store,
    patch::{Keyed, patch_whole},
    txn::{self, Staged},
};
use crate::model::{
    command::{Op, Proposal, Refusal, Target, Txn},
    id::{Name, Revision, Uid},
    manifest::{Manifest, NODE_KIND, SetBy},
    object::{Labels, Object, ObjectRef},
    path::Path,
    program::{
        Declarations, NO_RELEASE, ON_PATH, PROGRAM_KIND, PROGRAMS_MAX, Package, Program,
        RELEASE_PATH, kind_manifest, module_at, path_of, release_in,
    },
    reach::Reach,
    selector::Selector,
    state::State,
    time::Millis,
    value::Value,
};

/// Releases of one program that are kept.
const RELEASES_MAX: usize = 5;
/// All packages together, in bytes.
const PACKAGES_BYTES_MAX: usize = 64 << 20;

/// The releases of each program, in the order in which they were added.
pub(super) type Packages = BTreeMap<Name, Vec<Arc<Package>>>;

patch_whole!(Arc<Package>);

impl Keyed for Arc<Package> {
    fn key(&self) -> impl Ord {
        &self.release
    }
}

/// What an object of kind `program` says.
struct Choice {
    package: Arc<Package>,
    on: Option<Selector>,
}

impl Choice {
    fn selects(&self, labels: &Labels) -> bool {
        self.on.as_ref().is_none_or(|on| on.matches(labels))
    }
}

fn key_of(module: &Name) -> ObjectRef {
    ObjectRef::of_fleet(PROGRAM_KIND, module.clone())
}

fn limit(what: &str, limit: usize) -> Refusal {
    Refusal::Limit { what: what.to_owned(), limit: limit as u64 }
}

impl Store {
    /// A release that is kept.
    pub fn package(&self, module: &Name, release: &str) -> Option<&Arc<Package>> {
        self.packages.get(module)?.iter().find(|package| package.release == release)
    }

    /// The release of a program that is chosen.
    pub fn chosen(&self, module: &Name) -> Option<Arc<Package>> {
        Some(self.choice_of(module)?.package)
    }

    /// The reach of a program on a node that is to run it. A rollout may hold the node at any
    /// release that is kept, so each counts; its agent holds a program to its own.
    pub(super) fn reach_on(&self, node: &Name, module: &Name) -> Option<Reach> {
        release_in(&self.node(node)?.cfg, module).filter(|release| *release != NO_RELEASE)?;
        let programs =
            self.packages.get(module)?.iter().flat_map(|it| Program::decode(&it.description));
        programs.map(|program| program.reach).reduce(Reach::with)
    }

    /// Whether a program on a node may open a secret.
    pub fn lets_program_open(&self, node: &Name, secret: &str) -> bool {
        self.packages
            .keys()
            .filter_map(|module| self.reach_on(node, module))
            .any(|reach| reach.has_secret(secret))
    }

    /// Whether a module is a program, or declares their kind.
    pub(super) fn belongs_to_programs(&self, module: &str) -> bool {
        self.packages.keys().any(|it| it.as_str() == module)
            || !self.packages.is_empty() && module == kind_manifest().module
    }

    /// Refuses a declaration that would no longer be that of the program which runs.
    pub(super) fn check_no_program(&self, manifests: &[Manifest]) -> Result<(), Refusal> {
        let differs = |it: &&Manifest| {
            self.belongs_to_programs(&it.module) && self.manifests.get(&it.module) != Some(it)
        };
        manifests.iter().find(differs).map_or(Ok(()), |Manifest { module, .. }| {
            Err(Refusal::Manifest(format!(
                "{module} is a program; add its folder, or remove it first"
            )))
        })
    }

    /// Whether an object chooses a release. Without packages the kind is somebody else's.
    pub(super) fn is_program(&self, key: &ObjectRef) -> bool {
        !self.packages.is_empty() && key.kind.as_str() == PROGRAM_KIND
    }

    /// Whether other labels would bring a program to a node, or take one from it.
    pub(super) fn moves_program(&self, before: &Labels, after: &Labels) -> bool {
        let mut choices = self.packages.keys().filter_map(|module| self.choice_of(module));
        choices.any(|choice| choice.selects(before) != choice.selects(after))
    }

    fn choice_of(&self, module: &Name) -> Option<Choice> {
        self.choice(self.objects.get(self.keys.get(&key_of(module))?)?).ok()
    }

    fn choice(&self, object: &Object) -> Result<Choice, Refusal> {
        let text = |path| object.cfg.get(path).and_then(Value::as_str);
        let invalid = |path: &str, why: String| Refusal::Invalid {
            object: object.key.clone(),
            path: path.to_owned(),
            why,
        };
        let package = self.package(&object.key.name, text(RELEASE_PATH).unwrap_or_default());
        let unknown = || {
            invalid(
                RELEASE_PATH,
                "no such release is stored; add it with kraken module add".to_owned(),
            )
        };
        let on = text(ON_PATH).map(str::parse::<Selector>).transpose();
        let on = on.map_err(|why| invalid(ON_PATH, why.to_string()))?;
        Ok(Choice { package: package.ok_or_else(unknown)?.clone(), on })
    }

    /// Makes several changes, of which a refusal leaves none behind.
    pub(super) fn atomically(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<Applied, Refusal>,
    ) -> Result<Applied, Refusal> {
        let mut next = self.clone();
        let applied = change(&mut next)?;
        let declared = !Arc::ptr_eq(&next.catalog, &self.catalog);
        *self = next;
        Ok(Applied { declared, ..applied })
    }

    /// Applies a transaction, and declares what the releases declare that it chooses.
    pub(super) fn transact(
        &mut self,
        index: Revision,
        proposal: &Proposal,
        txn: &Txn,
    ) -> Result<Applied, Refusal> {
        let (at, by) = (proposal.at, proposal.by.as_ref());
        let chooses = |op: &Op| match op {
            Op::Put { object, .. } | Op::Merge { target: Target::One(object), .. } => {
                self.is_program(object)
            }
            Op::Merge { target: Target::Matching { kind, .. }, .. } => {
                kind.as_str() == PROGRAM_KIND
            }
            _ => false,
        };
        if self.packages.is_empty() || !txn.ops.iter().any(chooses) {
            let changes = txn::apply(self, index, at, by, txn)?;
            // An undo may end a rollout without changing an object.
            return Ok(if proposal.command.undo().is_some() {
                self.applied(index, changes)
            } else {
                self.applied_if_changed(index, changes)
            });
        }
        self.atomically(|store| {
            let changes = txn::apply(store, index, at, by, txn)?;
            let changed = changes
                .iter()
                .map(|change| &change.object().key)
                .filter(|key| store.is_program(key));
            let chosen = changed.filter_map(|key| store.chosen(&key.name));
            let programs = chosen.flat_map(|package| Program::decode(&package.description));
            let manifests: Vec<Manifest> = programs.map(|program| program.manifest).collect();
            store.add(index, &manifests)?;
            Ok(store.applied(index, changes))
        })
    }

    /// Keeps packages and chooses them.
    pub(super) fn install(
        &mut self,
        index: Revision,
        at: Millis,
        declared: &Declarations,
    ) -> Result<Applied, Refusal> {
        let kind = kind_manifest();
        let is_taken = self.manifests.contains_key(&kind.module)
            || self.catalog.kind(&Name::constant(PROGRAM_KIND)).is_some();
        if is_taken && self.manifests.get(&kind.module) != Some(&kind) {
            let why = "programs need the kind program and the module programs; rename yours";
            return Err(Refusal::Manifest(why.to_owned()));
        }
        self.add(index, &[declared.manifests.as_slice(), &[kind]].concat())?;
        let mut txn = Txn::default();
        for (package, on) in &declared.packages {
            let program = Program::decode(&package.description).map_err(Refusal::Manifest)?;
            let module = Name::new(&program.manifest.module)
                .map_err(|why| Refusal::Manifest(why.to_string()))?;
            self.keep(&module, package)?;
            let values =
                [(RELEASE_PATH, Some(&package.release)), (ON_PATH, on.as_ref())].into_iter();
            let values = values
                .filter_map(|(path, text)| Some((Path::constant(path), text?.as_str().into())));
            let cfg = State::try_from(values.collect::<BTreeMap<_, _>>()).unwrap_or_default();
            txn.ops.push(Op::Put { object: key_of(&module), labels: None, owner: None, cfg });
        }
        let changes = txn::apply(self, index, at, None, &txn)?;
        Ok(self.applied(index, changes))
    }

    /// Stores a release. It takes the place of the oldest one that no undo needs.
    fn keep(&mut self, module: &Name, package: &Package) -> Result<(), Refusal> {
        let key = key_of(module);
        let mut earlier = self.staging.restorable(&key);
        earlier.extend(self.keys.get(&key).and_then(|it| self.objects.get(it)).cloned());
        let is_needed = |package: &Package| {
            earlier.iter().any(|it| it.cfg.text(RELEASE_PATH) == Some(&package.release))
        };
        let releases = self.packages.entry(module.clone()).or_default();
        releases.retain(|held| held.release != package.release);
        if releases.len() >= RELEASES_MAX {
            let oldest = releases.iter().position(|it| !is_needed(it));
            releases.remove(oldest.unwrap_or(0));
        }
        releases.push(Arc::new(package.clone()));
        if self.packages.len() > PROGRAMS_MAX {
            return Err(limit("the number of programs", PROGRAMS_MAX));
        }
        let sizes =
            self.packages.values().flatten().map(|it| it.archive.len() + it.description.len());
        if sizes.sum::<usize>() > PACKAGES_BYTES_MAX {
            return Err(limit(
                "the size in bytes of all programs without program.url",
                PACKAGES_BYTES_MAX,
            ));
        }
        Ok(())
    }

    /// Withdraws modules. A program ends in any case; what it declares stays while objects use it.
    pub(super) fn uninstall(
        &mut self,
        (index, at): (Revision, Millis),
        modules: &[String],
        force: bool,
    ) -> Result<Applied, Refusal> {
        let programs =
            modules.iter().flat_map(Name::new).filter(|it| self.packages.contains_key(it));
        let programs: Vec<Name> = programs.collect();
        if programs.is_empty() {
            return self.withdraw(index, modules, force);
        }
        self.packages.retain(|module, _| !programs.contains(module));
        let mut staged = Staged::new(self, index, at);
        for uid in programs.iter().filter_map(|module| self.keys.get(&key_of(module))) {
            staged.delete(*uid, true)?;
        }
        staged.assign_programs(true)?;
        staged.unset_decisions(&programs)?;
        let touched = staged.touched;
        let changes = self.lay(touched);
        match self.withdraw(index, modules, force) {
            Ok(_) | Err(Refusal::InUse { .. }) => {}
            Err(refusal) => return Err(refusal),
        }
        if self.packages.is_empty() {
            // It stays if somebody has built on it.
            drop(self.withdraw(index, &[kind_manifest().module], false));
        }
        Ok(self.applied(index, changes))
    }
}

impl Staged<'_> {
    /// Nobody else could unset what modules have decided.
    fn unset_decisions(&mut self, modules: &[Name]) -> Result<(), Refusal> {
        let setters: Vec<SetBy> = modules.iter().map(|it| SetBy::Module(it.to_string())).collect();
        for held in self.store.objects.values() {
            let schema = &self.kind(&held.key)?.schema;
            for (path, _) in held.cfg.iter() {
                if schema.rule_at(path).is_some_and(|rule| setters.contains(&rule.set_by))
                    && let Some(mut object) = self.current(held.uid).cloned()
                {
                    object.cfg.unset(path);
                    self.stage(object)?;
                }
            }
        }
        Ok(())
    }

    /// Brings the choices into the Cfg of nodes: of all, or of those that are written.
    pub(super) fn assign_programs(&mut self, mut to_all: bool) -> Result<(), Refusal> {
        let store = self.store;
        if store.packages.is_empty() && !to_all {
            return Ok(());
        }
        let mut nodes: Vec<Uid> = Vec::new();
        for (uid, after) in &self.touched {
            match after {
                Some(node) if node.key.is_node() => nodes.push(*uid),
                Some(program) if store.is_program(&program.key) => {
                    to_all = store.choice(program).map(|_| true)?;
                }
                Some(_) => {}
                None => {
                    to_all |= store.objects.get(uid).is_some_and(|it| store.is_program(&it.key));
                }
            }
        }
        if to_all {
            nodes.extend(
                store
                    .objects
                    .values()
                    .filter(|it| it.key.kind.as_str() == NODE_KIND)
                    .map(|it| it.uid),
            );
        }
        let choice = |module| store.choice(self.current(self.uid_of(&key_of(module))?)?).ok();
        let modules = store.packages.keys().filter(|_| !nodes.is_empty());
        let choices: BTreeMap<Path, _> =
            modules.map(|module| (path_of(module, "program"), choice(module))).collect();
        for uid in nodes {
            if let Some(node) = self.current(uid) {
                let node = assigned(node, &choices)?;
                self.stage(node)?;
            }
        }
        Ok(())
    }
}

/// A node that is selected no longer is asked for no release, so that policies hold for that too.
fn assigned(held: &Object, choices: &BTreeMap<Path, Option<Choice>>) -> Result<Object, Refusal> {
    let mut node = held.clone();
    for (path, _) in held.cfg.iter() {
        if module_at(path, "program").is_some() && !choices.contains_key(path) {
            node.cfg.unset(path);
        }
    }
    for (path, choice) in choices {
        let release = match choice {
            Some(choice) if choice.selects(&held.labels) => &choice.package.release,
            _ if held.cfg.get(path.as_str()).is_some() => NO_RELEASE,
            _ => continue,
        };
        node.cfg
            .set(path.clone(), release.into())
            .map_err(|why| Refusal::shape(&held.key, path, &why))?;
    }
    Ok(node)
}
