//! Which node is asked for which release, and what members do for modules.

use super::kit::{Fleet, name, node};
use crate::{
    model::{
        command::{Command, Op, Refusal, Target, Txn},
        id::{Revision, Term},
        manifest::{Extension, KindSpec, Manifest, PathSpec, SetBy, Type},
        object::ObjectRef,
        path::Path,
        program::{Declarations, HOST_MODULE, PROGRAMS_MAX, Package, Program, release_in},
        reach::{Call, Reach, Request, WRITES_MAX, Write},
        security::By,
        state::State,
    },
    store::{Served, Store},
};

fn state(path: &str, text: &str) -> State {
    let mut state = State::new();
    state.set(Path::constant(path), text.into()).unwrap();
    state
}

impl Fleet {
    fn with_programs() -> Self {
        let path = PathSpec::new("/modules/*/program", Type::Text)
            .set_by(SetBy::Module(HOST_MODULE.to_owned()));
        let host = Manifest::new(HOST_MODULE).extension(Extension::new("programs").path(path));
        let mut fleet = Self::secured();
        fleet.order(Command::Declare { manifests: vec![host] }).unwrap();
        fleet
    }

    fn order(&mut self, command: Command) -> Result<(), Refusal> {
        self.ask_as(&By::engine(&name("m1")), command)
    }

    fn merge_one(&mut self, key: ObjectRef, path: &str, text: &str) -> Result<(), Refusal> {
        let op = Op::Merge { target: Target::One(key), set: state(path, text), unset: Vec::new() };
        self.order(Command::Txn(Txn { ops: vec![op], ..Txn::default() }))
    }

    /// A program that owns the kind of its name.
    fn install(&mut self, module: &str, version: &str, on: Option<&str>) -> Result<(), Refusal> {
        let paths =
            Extension::new(module).kind(module).path(PathSpec::input("/secret", Type::Text));
        let manifest =
            Manifest::new(module).doc(version).kind(KindSpec::new(module)).extension(paths);
        let reach = Reach {
            owns: vec![name(module), name("node")],
            secrets: vec!["own.*".to_owned()],
            ..Reach::default()
        };
        let description =
            Program { manifest: manifest.clone(), reach, ..Program::default() }.encode();
        let package = Package { release: version.to_owned(), description, archive: <_>::default() };
        self.order(
            Declarations {
                manifests: vec![manifest],
                packages: vec![(package, on.map(str::to_owned))],
            }
            .into(),
        )
    }

    fn release(&self, of: &str) -> Option<&str> {
        release_in(&self.store.node(&name(of))?.cfg, &name("t"))
    }
}

#[test]
fn nodes_and_declarations_follow_the_release_that_is_chosen() {
    let (mut fleet, choice) = (Fleet::with_programs(), ObjectRef::of_fleet("program", name("t")));
    for version in ["1", "2", "3", "4", "5", "6"] {
        fleet.install("t", version, None).unwrap();
    }
    fleet.apply_txn(vec![Fleet::put("new", &[]), Fleet::put("old", &[])]);
    assert_eq!([fleet.release("old"), fleet.release("new")], [Some("6"); 2]);
    assert!(fleet.merge_one(node("old"), "/modules/t/program", "5").is_err());
    assert!(fleet.merge_one(choice.clone(), "/release", "1").is_err(), "five are kept");
    assert!(fleet.order(Command::Add { manifests: vec![Manifest::new("t")] }).is_err());

    fleet.store =
        rmp_serde::from_slice::<Store>(&rmp_serde::to_vec_named(&fleet.store).unwrap()).unwrap();
    fleet.merge_one(choice.clone(), "/release", "2").unwrap();
    assert_eq!((fleet.release("old"), fleet.store.manifests()["t"].doc.as_str()), (Some("2"), "2"));
    fleet.merge_one(choice, "/on", "gpu").unwrap();
    fleet.apply_txn(vec![Fleet::put("newer", &[])]);
    assert_eq!([fleet.release("old"), fleet.release("newer")], [Some("none"), None]);
    fleet.order(Command::Withdraw { modules: vec!["t".to_owned()], force: false }).unwrap();
    assert!(fleet.release("old").is_none() && fleet.store.added().is_empty());
}

#[test]
fn programs_are_limited_and_leave_a_kind_of_their_name_alone() {
    let mut fleet = Fleet::with_programs();
    for number in 0..=PROGRAMS_MAX {
        assert_eq!(fleet.install(&format!("p{number}"), "1", None).is_ok(), number < PROGRAMS_MAX);
    }
    let mut fleet = Fleet::with_programs();
    let theirs = Extension::new("tv").kind("program").path(PathSpec::input("/title", Type::Text));
    fleet.order(Command::Add { manifests: vec![Manifest::new("tv").extension(theirs)] }).unwrap();
    assert!(fleet.install("t", "1", None).unwrap_err().to_string().contains("rename yours"));
}

#[test]
fn a_module_writes_only_what_it_has_made_of_its_own_kinds() {
    let (mut fleet, key) = (Fleet::with_programs(), |it| ObjectRef::of_fleet("t", name(it)));
    fleet.install("t", "1", None).unwrap();
    fleet.apply_txn(vec![Op::Put {
        object: key("theirs"),
        labels: None,
        owner: None,
        cfg: State::new(),
    }]);
    let put = |object, secret| Write {
        object,
        content: Some(([].into(), state("/secret", secret))),
        expect: None,
    };
    let create = Write { expect: Some(Revision::default()), ..put(key("mine"), "own.a") };
    let uid = fleet.store.node(&name("old")).unwrap().uid;
    for (from, request, expected) in [
        ("old", Request::Write(vec![create.clone()]), "done"),
        ("old", Request::Write(vec![create.clone()]), ", not 0"),
        ("old", Request::Write(vec![put(key("mine"), "own.b"); WRITES_MAX]), "done"),
        ("old", Request::Write(vec![put(key("mine"), "own.b"); WRITES_MAX + 1]), "limited"),
        ("old", Request::Write(vec![put(key("mine"), "bmc")]), "reach.secrets"),
        ("old", Request::Write(vec![put(key("theirs"), "own.a")]), "not created by"),
        ("old", Request::Write(vec![put(node("n9"), "own.a")]), "reach.owns"),
        ("old", Request::Changes(name("policy"), None, Revision::default()), "reach.watches"),
        (
            "old",
            Request::Propose(uid, Path::constant("/via"), None, String::new()),
            "reach.proposes",
        ),
        ("stranger", Request::Package("1".to_owned(), 0), "is not configured to run"),
    ] {
        let call = Call { node: name(from), module: name("t"), request };
        let said = match fleet.store.serve(&call, None, Term::default()) {
            Ok(Served::Propose(command)) => {
                fleet.order(command).map(|()| "done".to_owned()).unwrap()
            }
            other => format!("{other:?}"),
        };
        assert!(said.contains(expected), "{expected}: {said}");
    }
    let opens = |node, secret| fleet.store.lets_program_open(&name(node), secret);
    assert!(opens("old", "own.a") && !opens("old", "bmc") && !opens("stranger", "own.a"));
}
