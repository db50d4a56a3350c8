//! Verdicts on certificates, and that nothing opens or verifies as something else.

use kraken_engine::model::{
    id::{ClusterId, Name},
    security::{Anchors, Class, FormerCa, Identity, Security},
    time::Millis,
};
use rustls_pki_types::CertificateDer;

use crate::{
    ca::{Ca, Subject, VALID_FOR},
    fingerprint,
    key::Key,
    request::{Request, Signed, decode, encode},
    seal::{Context, Envelope, Recipient, RootKey},
    token::{ApiToken, JoinToken, Seed},
    verdict::{Distrust, key_of, on_client, on_first_server, on_server, takes_anchors},
};

const NOW: Millis = Millis::new(1_800_000_000_000);
const YEAR_MS: u64 = 365 * 86_400_000;
const CLUSTER: ClusterId = ClusterId::new(7);

fn authority() -> (Ca, Anchors) {
    let ca = Ca { cluster: CLUSTER, key: Key::generate().unwrap() };
    let anchors = Anchors {
        cluster: CLUSTER,
        ca: ca.certify(&ca, NOW).unwrap().into(),
        ..Anchors::default()
    };
    (ca, anchors)
}

fn chain(ca: &Ca, class: Class) -> Vec<CertificateDer<'static>> {
    let key = Key::generate().unwrap().public();
    let certificate =
        ca.issue(Subject { name: "x", class, key: &key, hosts: &[] }, NOW).unwrap().into();
    assert_eq!(key_of(&certificate), Ok(key.fingerprint()));
    vec![certificate]
}

#[test]
fn a_server_counts_by_its_pin_or_else_by_chain_dates_and_class() {
    let (ca, mut anchors) = authority();
    let (member, wrong) =
        (chain(&ca, Class::Member), [NOW.get() - YEAR_MS, NOW.get() + YEAR_MS].map(Millis::new));
    for (chain, now, verdict) in [
        (&member, NOW, Ok(Class::Member)),
        (&member, wrong[0], Err(Distrust::Expired)),
        (&member, wrong[1], Err(Distrust::Expired)),
        (&chain(&ca, Class::Relay), NOW, Ok(Class::Relay)),
        (&chain(&ca, Class::Leaf), NOW, Err(Distrust::WrongClass(Class::Leaf))),
        (&chain(&ca, Class::User), NOW, Err(Distrust::Malformed)),
        (&chain(&authority().0, Class::Member), NOW, Err(Distrust::WrongCa)),
    ] {
        assert_eq!(on_server(chain, &anchors, now).map(|node| node.class), verdict);
    }
    let key = key_of(&member[0]).unwrap();
    anchors.pins.insert(key, (Name::constant("m1"), Class::Member));
    assert!(wrong.iter().all(|now| on_server(&member, &anchors, *now).is_ok()));
    anchors.revoked.insert(key);
    assert_eq!(on_server(&member, &anchors, NOW), Err(Distrust::Revoked));
}

#[test]
fn a_member_takes_a_leaf_by_its_key_however_old_its_certificate_is() {
    let ((ca, anchors), mut registry) = (authority(), Security::default());
    let (leaf, late) = (chain(&ca, Class::Leaf), NOW.after_ms(YEAR_MS));
    assert_eq!(on_client(&leaf, &anchors, Some(&registry), NOW), Err(Distrust::Revoked));
    assert!(on_client(&leaf, &anchors, None, late).is_ok(), "a relay asks a member");
    assert_eq!(on_client(&leaf, &authority().1, None, NOW), Err(Distrust::WrongCa));
    let known = Identity {
        name: "n1".to_owned(),
        class: Class::Leaf,
        since: NOW,
        labels: None,
        groups: Vec::new(),
        vouched: None,
    };
    registry.keys.insert(key_of(&leaf[0]).unwrap(), known.into());
    assert_eq!(on_client(&leaf, &anchors, Some(&registry), late).unwrap().name.as_str(), "n1");
}

#[test]
fn showing_the_pinned_ca_is_not_enough() {
    let (ca, anchors) = authority();
    let (other, its) = authority();
    for (signer, verdict) in [(&ca, Ok(())), (&other, Err(Distrust::WrongCa))] {
        let shown = [
            chain(signer, Class::Member),
            vec![its.ca.to_vec().into(), anchors.ca.to_vec().into()],
        ]
        .concat();
        assert_eq!(on_first_server(&shown, Some(fingerprint(&anchors.ca))).map(drop), verdict);
    }
}

#[test]
fn both_cas_count_during_a_rotation_and_only_a_pinned_key_brings_the_new_one() {
    let ((old, mut held), (new, sent)) = (authority(), authority());
    let cross = old.certify(&new, NOW).unwrap();
    let renewed = [chain(&new, Class::Member), vec![cross.clone().into()]].concat();
    let key = on_server(&renewed, &held, NOW).unwrap().key;
    let former = FormerCa { ca: held.ca.clone(), cross: cross.into(), until: NOW.after(VALID_FOR) };
    let sent = Anchors { version: 1, former: Some(former), ..sent };
    let taken = |now| on_client(&chain(&old, Class::Leaf), &sent, None, now).is_ok();
    assert_eq!([NOW, NOW.after(VALID_FOR)].map(taken), [true, false]);
    assert!(!takes_anchors(&held, &sent, key));
    held.pins.insert(key, (Name::constant("m1"), Class::Member));
    assert!(takes_anchors(&held, &sent, key) && !takes_anchors(&held, &held, key));
}

#[test]
fn a_secret_opens_only_under_its_cluster_name_version_and_key() {
    let (root, [db, other]) = (RootKey::generate().unwrap(), ["db", "other"].map(Name::constant));
    let own = Context::Secret(CLUSTER, &db, 1);
    let sealed = root.seal(own, b"hush").unwrap();
    assert_ne!(root.seal(own, b"hush").unwrap(), sealed);
    assert_eq!(
        RootKey::recover(&root.recovery_key()).unwrap().open(own, &sealed).unwrap(),
        b"hush"
    );
    assert!(RootKey::generate().unwrap().open(own, &sealed).is_err());
    for context in [
        Context::Secret(ClusterId::new(8), &db, 1),
        Context::Secret(CLUSTER, &other, 1),
        Context::Secret(CLUSTER, &db, 2),
        Context::CaKey(CLUSTER),
    ] {
        assert!(root.open(context, &sealed).is_err(), "{context:?}");
    }
}

#[test]
fn a_relay_can_neither_open_an_answer_nor_sign_one_as_a_member() {
    let ([member, relay], new) =
        ([(); 2].map(|()| Key::generate().unwrap()), || Recipient::generate().unwrap());
    let (leaf, victim) = (new(), new());
    let envelope = Envelope::seal(&member, &leaf.public, b"hush").unwrap();
    assert!(new().open(&envelope).is_err());
    assert_eq!(leaf.open(&envelope).unwrap(), b"hush");
    let mut forged = Envelope::seal(&relay, &victim.public, b"mine").unwrap();
    forged.sender = member.public();
    assert!(victim.open(&forged).is_err());
}

mod properties {
    use proptest::{prelude::*, sample::Index};

    use super::*;

    proptest! {
        #[test]
        fn tokens_are_read_as_they_were_written(id in "[a-z][a-z0-9._-]{0,20}") {
            let (id, seed) = (Name::constant(&id), Seed::generate().unwrap());
            let api = ApiToken { id: id.clone(), seed: seed.clone() };
            let join = JoinToken { id, seed, ca: fingerprint(b"") };
            prop_assert!(api.to_string().parse::<JoinToken>().is_err());
            prop_assert_eq!(format!(" {api}\r\n").parse(), Ok(api));
            prop_assert_eq!(format!("{join}\n").parse(), Ok(join));
        }

        #[test]
        fn no_changed_request_asks_for_anything_else(at: Index, bits in 1..=u8::MAX) {
            let (key, seed) = (Key::generate().unwrap(), Seed::generate().unwrap());
            let token = JoinToken { id: Name::constant("t"), seed, ca: fingerprint(b"") };
            let request = Request::Secret(Name::constant("db"), vec![1; 32].into());
            let mut bytes = encode(&request.sign(&key, Some(&token)).unwrap());
            *at.get_mut(&mut bytes) ^= bits;
            if let Ok(Ok(verified)) = decode::<Signed>(&bytes).map(|signed| signed.verify()) {
                prop_assert_eq!((verified.key, verified.request), (key.public(), request));
                let public = token.seed.public().unwrap();
                prop_assert!(verified.token.is_none_or(|(_, signer)| signer == public));
            }
        }
    }
}
