//! What becomes of a fleet in which the module `sim` ran everywhere and declared the paths of
//! machines itself, under a release that has them in its base; and of one whose own modules have
//! names that support for machines has taken since.

use kraken_engine::{
    explain::plan,
    model::{
        command::{Command, Op, Outcome, Proposal, Txn},
        dsc::Dsc,
        id::{ClusterId, Name, Revision, Term},
        manifest::{Extension, Manifest, PathSpec, Type},
        object::ObjectRef,
        path::Path,
        state::State,
        time::Millis,
    },
    plan::{
        catalog::yielding::without_machines,
        check::sound,
        planner::Planner,
        singleton::Lease,
        view::{Subject, Unrelated},
    },
    store::Store,
};

use crate::{base, beside, builtin, on_request};

struct Fleet {
    store: Store,
    entries: u64,
}

impl Fleet {
    fn ask(&mut self, command: Command) {
        self.entries += 1;
        let (author, at) = ("test".to_owned(), Millis::new(self.entries));
        let proposal = Proposal { request: None, by: None, author, at, command };
        let applied = self.store.replicate(Revision::new(self.entries), Term::new(1), &proposal);
        assert!(matches!(applied.outcome, Outcome::Applied { .. }), "{:?}", applied.outcome);
    }

    /// Has a member with these manifests lead.
    fn lead(&mut self, own: &[Manifest]) {
        while let Some(command) = self.store.to_bring(own) {
            assert!(self.entries < 20, "it never ends: {command:?}");
            self.ask(command);
        }
    }

    /// What is said to be done for the node, or to be missing.
    fn says(&self) -> String {
        let object = self.store.node(&Name::new("real1").unwrap()).unwrap();
        let subject = Subject {
            object,
            dsc: &Dsc::new(),
            catalog: self.store.catalog(),
            related: &Unrelated,
            not_before: Millis::ZERO,
            lease: Lease::Unbound,
        };
        let plan = plan(subject, &mut Planner::new());
        let steps = plan.steps.into_iter().map(|step| step.step);
        steps
            .chain(plan.blocked.into_iter().map(|blocked| blocked.text))
            .collect::<Vec<_>>()
            .join(", ")
    }
}

/// The manifests of a member on which these modules run besides the built-in ones.
fn present(besides: &[&str]) -> Vec<Manifest> {
    let besides = on_request().into_iter().filter(|f| besides.contains(&&*f.manifest().module));
    let factories = builtin().into_iter().chain(besides);
    std::iter::once(base()).chain(factories.map(|factory| factory.manifest().clone())).collect()
}

/// The same of a release that had the paths of machines in the module `sim`, on every node.
fn earlier() -> Vec<Manifest> {
    let mut manifests = present(&["sim"]);
    let is_machine = |extension: &Extension| extension.name == "machine";
    let node = manifests.iter_mut().find(|manifest| manifest.module == "node").unwrap();
    let machine = node.extensions.iter().find(|extension| is_machine(extension)).unwrap().clone();
    node.extensions.retain(|extension| !is_machine(extension));
    node.discovers.retain(|path| path == "/link" || path == "/agentOutdated");
    let sim = manifests.iter_mut().find(|manifest| manifest.module == "sim").unwrap();
    sim.extensions.push(machine);
    manifests
}

#[test]
fn a_machine_that_was_simulated_unasked_is_so_where_that_is_asked_and_else_says_what_is_missing() {
    let mut fleet = Fleet { store: Store::new(), entries: 0 };
    fleet.ask(Command::Found { cluster: ClusterId::new(1) });
    fleet.lead(&earlier());
    let mut cfg = State::new();
    cfg.set(Path::new("/physState").unwrap(), "POWER_ON".into()).unwrap();
    let name = |text: &str| Name::new(text).unwrap();
    let object = ObjectRef { kind: name("node"), namespace: None, name: name("real1") };
    let put = Op::Put { object, labels: None, owner: None, cfg };
    fleet.ask(Command::Txn(Txn { ops: vec![put], ..Txn::default() }));
    let simulated = "sim/Look, sim/PowerOn";
    assert_eq!(fleet.says(), simulated);

    fleet.lead(&present(&[]));
    assert_eq!(
        fleet.says(),
        "no module switches this machine: set power/driver, or [modules.sim] to simulate it; \
         nothing changes /physState from unknown towards POWER_ON while /power/driver = unknown \
         (power/Look needs /power/driver known)"
    );
    assert!(!fleet.store.manifests().contains_key("sim"));
    // Members are upgraded one by one, and any of them may lead meanwhile.
    fleet.lead(&earlier());
    assert_eq!(fleet.says(), simulated);
    fleet.lead(&present(&["sim"]));
    assert_eq!(fleet.says(), simulated);
    fleet.lead(&present(&[]));
    assert_eq!(fleet.says(), simulated, "another member may simulate it");
}

/// Modules that people could write before a release had anything of these names.
fn namesakes() -> [Manifest; 4] {
    let with = |module: &str, kind: &str, path: &str| {
        let extension = Extension::new(module).kind(kind).path(PathSpec::input(path, Type::Bool));
        Manifest::new(module).extension(extension)
    };
    [
        with("power", "node", "/relay"),
        with("os", "node", "/image"),
        with("boot", "node", "/pxe"),
        with("os", "image", "/kernel"),
    ]
}

#[test]
fn what_an_operator_has_declared_keeps_its_names_until_it_is_withdrawn() {
    for theirs in namesakes() {
        let mut fleet = Fleet { store: Store::new(), entries: 0 };
        fleet.ask(Command::Found { cluster: ClusterId::new(1) });
        fleet.lead(&without_machines(&earlier()));
        fleet.ask(Command::Add { manifests: vec![theirs.clone()] });
        fleet.lead(&present(&["sim"]));
        assert_eq!(fleet.store.manifests().get(&theirs.module), Some(&theirs));
        assert_eq!(fleet.store.to_add_beside(&present(&["sim"])), None);
        fleet.ask(Command::Withdraw { modules: vec![theirs.module], force: false });
        fleet.lead(&present(&["sim"]));
        assert!(fleet.store.manifests().contains_key("thermal"));
    }
}

#[test]
fn what_an_author_has_built_in_keeps_its_names() {
    for theirs in namesakes() {
        let module = builtin().remove(0).declaring(theirs.clone());
        let (base, factories) = beside([builtin(), on_request()].concat(), vec![module]);
        let all: Vec<Manifest> =
            factories.iter().map(|one| one.manifest().clone()).chain([base]).collect();
        assert!(all.contains(&theirs));
        sound(&all).unwrap();
    }
    assert_eq!(beside(builtin(), Vec::new()).0, base());
}
