//! Who gets a key, what ends one, and who may give rights.

use serde_json::json;

use super::kit::{Fleet, name, node};
use crate::{
    model::{
        command::{Command, Op, Outcome, Proposal, Refusal},
        id::{Epoch, Revision},
        security::{
            Authority, Binding, By, Class, DEFINITIONS_MAX, Denial, Enrolment, Fingerprint, Mode,
            NewCa, Operation, Proof, Purpose, Secret, TOKEN_MS_MAX, Token, Verb,
        },
        time::Millis,
    },
    store::Store,
};

const LATER: Millis = Millis::new(1_000_000);

pub(super) fn user(name: &str) -> By {
    By::new(format!("user/{name}"), Proof::Local)
}

fn key(number: u8) -> Fingerprint {
    Fingerprint([number; 32])
}

fn ca(replaces: &[u8], number: u8) -> NewCa {
    let (replaces, ca) = (replaces.to_vec().into(), vec![number].into());
    NewCa {
        replaces,
        ca,
        sealed_key: <_>::default(),
        root: key(number),
        former: None,
        secrets: [].into(),
    }
}

pub(super) fn enrolment(name: &str, class: Class, number: u8, authority: Authority) -> Enrolment {
    Enrolment { name: name.to_owned(), class, key: key(number), labels: [].into(), authority }
}

fn join_token(names: &[&str], uses: u32) -> Token {
    let (names, labels) =
        (names.iter().map(|it| name(it)).collect(), [(name("rack"), "r1".to_owned())].into());
    let purpose = Purpose::Join { class: Class::Leaf, names, labels, groups: Vec::new(), uses };
    Token { hash: key(200), expires: LATER, maker: user("root"), purpose }
}

fn by_token(node: &str, number: u8) -> Enrolment {
    enrolment(node, Class::Leaf, number, Authority::Token(name("t"), key(200)))
}

impl Fleet {
    /// With a node `old` from before security was enabled.
    pub(super) fn secured() -> Self {
        let mut fleet = Self::new();
        fleet.apply_txn(vec![Self::put("old", &[])]);
        fleet.secure(Operation::Ca(ca(&[], 1))).unwrap();
        fleet.secure(Operation::Mode(Mode::Enabled)).unwrap();
        fleet
    }

    /// A refusal must leave the store as it was.
    pub(super) fn ask_as(&mut self, by: &By, command: Command) -> Result<(), Refusal> {
        let before = self.after_refusal();
        self.index += 1;
        let at = Millis::new(self.index);
        let proposal =
            Proposal { request: None, by: Some(by.clone()), author: String::new(), at, command };
        let Outcome::Refused(refusal) =
            self.store.replicate(Revision::new(self.index), self.term, &proposal).outcome
        else {
            return Ok(());
        };
        assert!(before == rmp_serde::to_vec_named(&self.store).unwrap());
        Err(refusal)
    }

    pub(super) fn secure(&mut self, operation: Operation) -> Result<(), Refusal> {
        self.secure_as(&By::engine(&name("m1")), operation)
    }

    fn secure_as(&mut self, by: &By, operation: Operation) -> Result<(), Refusal> {
        self.ask_as(by, Command::Secure(Box::new(operation)))
    }

    /// Gives `user/NAME` a role of that name.
    pub(super) fn give(&mut self, who: &str, rules: serde_json::Value) {
        self.secure(role(who, rules)).unwrap();
        self.secure(binding(who, who)).unwrap();
    }

    /// The code of the denial, or nothing.
    fn enrol(&mut self, asked: Enrolment) -> String {
        let foreseen = self.store.check_enrolment(&asked, Millis::new(self.index + 1));
        let applied = self.secure(Operation::Enrol(asked));
        assert_eq!(applied, foreseen.map_err(Refusal::Denied));
        applied.err().map_or_default(|why| why.to_string().split(':').next().unwrap().to_owned())
    }

    fn admits(&self, node: &str, number: Option<u8>) -> Result<(), Denial> {
        self.store.security().admit(&name(node), Class::Leaf, number.map(key))
    }
}

fn role(called: &str, rules: serde_json::Value) -> Operation {
    Operation::Role(name(called), serde_json::from_value(json!({ "rules": rules })).unwrap())
}

fn binding(who: &str, role: &str) -> Operation {
    let binding = Binding { role: name(role), subjects: vec![user(who).subject], namespace: None };
    Operation::Binding(name(who), Some(binding))
}

fn issuer(url: Option<&str>) -> Operation {
    let issuer = |url| serde_json::from_value(json!({ "url": url, "clientId": "" })).unwrap();
    Operation::Issuer(name("corp"), url.map(issuer))
}

#[test]
fn a_token_enrols_what_it_names_as_often_as_it_says() {
    let mut fleet = Fleet::secured();
    fleet.secure(Operation::Token(name("t"), Some(join_token(&["n1", "n2", "n3"], 2)))).unwrap();
    let labelled = |rack: &str| Enrolment {
        labels: [(name("rack"), rack.to_owned())].into(),
        ..by_token("n2", 2)
    };
    for (asked, code) in [
        (by_token("n9", 1), "token_spent"),
        (Enrolment { class: Class::Member, ..by_token("n1", 1) }, "token_spent"),
        (enrolment("n1", Class::Leaf, 1, Authority::Token(name("t"), key(7))), "token_spent"),
        (by_token("n1", 1), ""),
        (by_token("n1", 1), ""),
        (by_token("n1", 9), "name_taken"),
        (by_token("n2", 1), "revoked"),
        (labelled("r2"), "token_spent"),
        (labelled("r1"), ""),
        (by_token("n3", 3), "token_spent"),
    ] {
        assert_eq!(fleet.enrol(asked.clone()), code, "{asked:?}");
    }
}

#[test]
fn a_token_without_names_is_for_new_nodes_until_it_expires() {
    let mut fleet = Fleet::secured();
    let lasting = |ms| Token { expires: Millis::new(ms), ..join_token(&[], 9) };
    let year = fleet.index + 1 + TOKEN_MS_MAX;
    assert!(fleet.secure(Operation::Token(name("t"), Some(lasting(year + 1)))).is_err());
    fleet.secure(Operation::Token(name("t"), Some(lasting(year + 1)))).unwrap();
    assert_eq!(
        [fleet.enrol(by_token("old", 1)), fleet.enrol(by_token("new", 1))],
        ["token_spent", ""]
    );
    fleet.index = year;
    assert_eq!(fleet.enrol(by_token("late", 2)), "token_spent");
}

#[test]
fn the_network_is_trusted_once_and_only_for_nodes_from_before() {
    let mut fleet = Fleet::secured();
    fleet.apply_txn(vec![Fleet::put("new", &[])]);
    let trusted = |node, number| enrolment(node, Class::Leaf, number, Authority::Network);
    assert_eq!(fleet.admits("old", None), Ok(()));
    for (asked, code) in [
        (trusted("new", 1), "token_needed"),
        (trusted("old", 1), ""),
        (trusted("old", 2), "token_needed"),
    ] {
        assert_eq!(fleet.enrol(asked), code);
    }
    assert!(matches!(fleet.admits("old", None), Err(Denial::NameTaken(_))), "no way back to plain");
    fleet.secure(Operation::Mode(Mode::Open)).unwrap();
    assert_eq!(fleet.admits("old", None), Ok(()));
    assert!(fleet.secure(Operation::Mode(Mode::Required)).is_err());
    for mode in [Mode::Enabled, Mode::Required] {
        fleet.secure(Operation::Mode(mode)).unwrap();
    }
    assert!(
        fleet.admits("new", None).is_err() && fleet.secure(Operation::Mode(Mode::Open)).is_err()
    );
    assert_eq!(fleet.txn(vec![Fleet::put("x", &[])]), Err(Refusal::Unauthenticated));
}

#[test]
fn a_key_that_was_revoked_or_passed_over_never_comes_back() {
    let mut fleet = Fleet::secured();
    fleet.secure(Operation::Token(name("t"), Some(join_token(&["n1"], 9)))).unwrap();
    fleet.enrol(by_token("n1", 1));
    assert!(fleet.secure(Operation::Accept(name("n1"), key(2))).is_err());
    fleet.secure(Operation::Claim(by_token("n1", 2))).unwrap();
    assert!(fleet.admits("n1", Some(1)).is_ok() && fleet.admits("n1", Some(2)).is_err());
    fleet.secure(Operation::Accept(name("n1"), key(2))).unwrap();
    assert!(fleet.admits("n1", Some(1)).is_err() && fleet.admits("n1", Some(2)).is_ok());
    fleet.secure(Operation::Revoke(name("n1"))).unwrap();
    assert!(fleet.admits("n1", None).is_err() && fleet.admits("n1", Some(2)).is_err());
    assert!(fleet.secure(Operation::Boot(name("n1"), join_token(&["n1"], 1))).is_err());
    assert_eq!(fleet.enrol(by_token("n1", 3)), "revoked");
    fleet.secure(Operation::Reset(name("n1"))).unwrap();
    assert_eq!(
        [1, 2, 3].map(|number| fleet.enrol(by_token("n1", number))),
        ["revoked", "revoked", ""]
    );
}

#[test]
fn a_node_that_is_created_anew_is_not_the_machine_that_had_its_name() {
    for (mode, stays) in [(Mode::Enabled, true), (Mode::Required, false)] {
        let mut fleet = Fleet::secured();
        fleet.enrol(enrolment("old", Class::Leaf, 1, Authority::Network));
        fleet.secure(Operation::Mode(mode)).unwrap();
        let ops = vec![Op::Delete { object: node("old"), force: true }, Fleet::put("old", &[])];
        fleet.txn_as(&By::engine(&name("m1")), ops).unwrap();
        assert_eq!(fleet.admits("old", Some(1)).is_ok(), stays);
    }
}

#[test]
fn nobody_grants_what_they_lack() {
    let mut fleet = Fleet::secured();
    let own = json!({
        "verbs": ["update"], "selector": "team=a", "paths": ["/rule"], "except": ["/rule/x"],
    });
    fleet.give(
        "ann",
        json!([{ "verbs": ["grant"] }, { "verbs": ["use"], "secrets": ["a.*"] }, own]),
    );
    let with = |field: &str, value| {
        let mut rule = own.clone();
        rule[field] = value;
        role("r", json!([rule]))
    };
    fleet.secure(binding("boss", "admin")).unwrap();
    for (operation, may) in [
        (with("selector", json!("rack=r1,team=a")), true),
        (with("paths", json!(["/rule/*/port"])), true),
        (with("selector", json!("team")), false),
        (with("paths", json!([])), false),
        (with("except", json!([])), false),
        (with("kinds", json!(["policy"])), false),
        (with("verbs", json!(["run"])), false),
        (role("r", json!([{ "verbs": ["use"], "secrets": ["a.db"] }])), true),
        (role("r", json!([{ "verbs": ["use"], "secrets": ["a*"] }])), false),
        (binding("bob", "ann"), true),
        (binding("bob", "viewer"), false),
        (Operation::Binding(name("boss"), None), false),
        (Operation::Token(name("t"), Some(join_token(&[], 1))), false),
        (
            Operation::Enrol(enrolment("x", Class::Member, 1, Authority::Local { replaces: None })),
            false,
        ),
        (Operation::Mode(Mode::Open), false),
    ] {
        let answer = fleet.secure_as(&user("ann"), operation.clone());
        assert!(
            if may { answer.is_ok() } else { matches!(answer, Err(Refusal::Forbidden(_))) },
            "{operation:?}: {answer:?}"
        );
    }
    let stranger = By::new("anonymous", Proof::Plain);
    assert!(fleet.secure_as(&stranger, binding("eve", "admin")).is_err(), "in no mode");
}

#[test]
fn a_rule_that_looks_narrower_than_it_would_be_is_refused() {
    let mut fleet = Fleet::secured();
    for rule in [
        json!({ "verbs": ["read"], "except": ["/note"] }),
        json!({ "verbs": ["manage"], "selector": "team=a" }),
        json!({ "verbs": ["use"], "kinds": ["node"] }),
        json!({ "verbs": ["read"], "secrets": ["a"] }),
    ] {
        assert!(matches!(fleet.secure(role("r", json!([rule]))), Err(Refusal::Unfit(_))), "{rule}");
    }
    for number in 0..=DEFINITIONS_MAX {
        assert_eq!(
            fleet.secure(binding(&format!("u{number}"), "viewer")).is_ok(),
            number < DEFINITIONS_MAX
        );
    }
}

#[test]
fn an_api_token_loses_what_its_maker_loses() {
    let (maker, by) = (user("corp:ann"), By::new("token/ci", Proof::Token(name("ci"), key(5))));
    let given = |role: &str| {
        let binding =
            Binding { role: name(role), subjects: vec![maker.subject.clone()], namespace: None };
        Operation::Binding(name("b"), Some(binding))
    };
    for (then, verbs) in [
        (given("admin"), Some([true, true, false])),
        (given("viewer"), Some([true, false, false])),
        (Operation::RevokeUser(maker.subject.clone()), None),
        (issuer(None), None),
    ] {
        let mut fleet = Fleet::secured();
        fleet.secure(issuer(Some("here"))).unwrap();
        fleet.secure(given("admin")).unwrap();
        let purpose = Purpose::Api { role: Some(name("operator")), namespace: None };
        let token = Token { hash: key(5), expires: LATER, maker: maker.clone(), purpose };
        fleet.secure_as(&maker, Operation::Token(name("ci"), Some(token))).unwrap();
        fleet.secure(then).unwrap();
        let view = |now| fleet.store.security().view(&by, now);
        assert_eq!(
            view(Millis::ZERO)
                .map(|it| [Verb::Read, Verb::Update, Verb::Run].map(|verb| it.may(verb))),
            verbs
        );
        assert_eq!(view(LATER), None);
    }
}

#[test]
fn join_tokens_end_with_the_root_key_and_not_with_the_ca() {
    let mut fleet = Fleet::secured();
    fleet.secure(Operation::Token(name("t"), Some(join_token(&[], 9)))).unwrap();
    fleet.secure(Operation::Ca(NewCa { root: key(1), ..ca(&[1], 2) })).unwrap();
    assert_eq!(fleet.enrol(by_token("n1", 1)), "");
    fleet.secure(Operation::Ca(ca(&[2], 3))).unwrap();
    assert_eq!(fleet.enrol(by_token("n2", 2)), "token_spent");
}

#[test]
fn what_an_issuer_vouched_for_does_not_return_with_its_name() {
    let (ann, corp) = (user("corp:ann"), name("corp"));
    for (between, counts) in [(Some("here"), true), (Some("elsewhere"), false), (None, false)] {
        let mut fleet = Fleet::secured();
        fleet.secure(issuer(Some("here"))).unwrap();
        let vouched = Authority::Issuer { issuer: corp.clone(), groups: vec![], expires: LATER };
        fleet.enrol(enrolment("corp:ann", Class::User, 1, vouched));
        let purpose = Purpose::Api { role: None, namespace: None };
        let token = Token { hash: key(5), expires: LATER, maker: ann.clone(), purpose };
        fleet.secure(Operation::Token(name("ci"), Some(token))).unwrap();
        let since = Millis::new(fleet.index);
        fleet.secure(issuer(between)).unwrap();
        fleet.secure(issuer(Some("here"))).unwrap();

        let (security, with) = (fleet.store.security(), |proof| By { proof, ..ann.clone() });
        for proof in [Proof::Key(key(1)), Proof::Token(name("ci"), key(5))] {
            assert_eq!(security.view(&with(proof), since).is_some(), counts, "{between:?}");
        }
        assert_eq!(!security.is_logged_out(&with(Proof::Issuer(corp.clone())), since), counts);
    }
}

#[test]
fn a_new_root_key_leaves_no_secret_behind_and_all_is_kept_in_a_snapshot() {
    let mut fleet = Fleet::secured();
    let secret = |version, root| Some(Secret { version, root: key(root), sealed: <_>::default() });
    fleet.secure(Operation::Secret(name("db"), secret(1, 1))).unwrap();
    assert!(fleet.secure(Operation::Ca(ca(&[1], 2))).is_err());
    fleet
        .secure(Operation::Ca(NewCa {
            secrets: [(name("db"), secret(1, 2))].into(),
            ..ca(&[1], 2)
        }))
        .unwrap();
    assert!(
        fleet.secure(Operation::Secret(name("db"), secret(2, 1))).is_err(),
        "sealed with the old one"
    );
    fleet.enrol(enrolment("m1", Class::Member, 1, Authority::Local { replaces: None }));
    fleet.give("ann", json!([{ "verbs": ["read"], "selector": "team=a" }]));

    let read: Store =
        rmp_serde::from_slice(&rmp_serde::to_vec_named(&fleet.store).unwrap()).unwrap();
    assert_eq!(read.security(), fleet.store.security());
    assert_eq!(read.in_epoch(Epoch::new(2), Revision::new(999)).security().anchors.version, 999);
}
