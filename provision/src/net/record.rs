//! The last boot of a node, as an object that it owns: the hash of its token, and what it ran.
//! Pure: each function answers with the transaction to commit.
//!
//! | the token that is shown | the claim |
//! |---|---|
//! | is not the last one that was issued, or for another card | is rejected |
//! | is older than 15 minutes | is rejected |
//! | is unused | spends it, if the record has not changed meanwhile |
//! | was used with the same nonce | is a repeated request, and changes nothing |
//! | was used with another | is rejected |

use kraken_engine::model::{
    boot::{self, ARGS, IMAGE, RECORD_KIND},
    command::{Condition, Op, Precondition, Txn},
    id::Name,
    object::{Object, ObjectRef, OnDelete},
    path::Path,
    state::State,
    time::Millis,
    value::Value,
};
use kraken_types::{address::Mac, blob::Digest};

use crate::protocol::Claim;

/// How long a token may be used, in milliseconds.
const TOKEN_MS: u64 = 15 * 60_000;
const HASH: &str = "/token/sha256";
const EXPIRES: &str = "/token/expiresMs";
const USED_BY: &str = "/token/usedBy";
/// Tokens that were issued since one was used.
const UNUSED: &str = "/token/unused";

/// What a machine is booted with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct System {
    /// The name of the image.
    pub image: Name,
    /// Arguments of its kernel, `name` or `name=value`.
    pub(super) args: Vec<String>,
    /// What the machine is to report as `/boot/spec`.
    pub(super) spec: String,
}

impl System {
    /// What a node asks for; while it is frozen, what it ran last. Nothing where it has no image.
    pub fn of(node: &Object, record: Option<&Object>) -> Option<Self> {
        let last = record.filter(|_| node.frozen.is_some()).and_then(Self::recorded);
        last.or_else(|| Self::desired(&node.cfg))
    }

    fn desired(cfg: &State) -> Option<Self> {
        let argument = |(path, value): (&Path, &Value)| {
            let (name, value) = (path.segments().last()?, value.as_str()?);
            Some(if value.is_empty() { name.to_owned() } else { format!("{name}={value}") })
        };
        let ordered = cfg.texts(boot::CMDLINE).map(str::to_owned);
        let args = cfg.under(&Path::constant(ARGS)).filter_map(argument).chain(ordered).collect();
        Some(Self { image: Name::new(text(cfg, IMAGE)?).ok()?, args, spec: boot::spec(cfg) })
    }

    fn recorded(record: &Object) -> Option<Self> {
        let args = record.cfg.get("/ran/args")?.as_list()?.iter().filter_map(Value::as_str);
        Some(Self {
            image: Name::new(text(&record.cfg, "/ran/image")?).ok()?,
            args: args.map(str::to_owned).collect(),
            spec: text(&record.cfg, "/ran/spec")?.to_owned(),
        })
    }
}

/// Why a token opens nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    /// The token was not issued for this machine.
    #[error("it is not the last one that was issued to this card")]
    Unknown,
    /// The token is too old.
    #[error("it has expired")]
    Expired,
    /// The token was used before.
    #[error("it was used before")]
    Spent,
}

/// The record of a node.
pub fn key(node: &Object) -> ObjectRef {
    ObjectRef::of_fleet(RECORD_KIND, node.key.name.clone())
}

/// How many boots in a row have loaded their kernel and not used their token.
pub fn unused(record: Option<&Object>) -> i64 {
    record.and_then(|record| record.cfg.get(UNUSED)?.as_int()).unwrap_or_default()
}

/// Makes a token the only one of a node.
pub fn issue(node: &Object, record: Option<&Object>, mac: Mac, token: &str, now: Millis) -> Txn {
    let values = vec![
        (HASH, hash(mac, token).into()),
        (EXPIRES, number(now.after_ms(TOKEN_MS)).into()),
        (USED_BY, "".into()),
        (UNUSED, unused(record).saturating_add(1).into()),
    ];
    write(node, record, values, "issued a boot token")
}

/// Spends a token; nothing is to be written of a repeated request.
pub fn spend(
    node: &Object,
    record: Option<&Object>,
    mac: Mac,
    claim: &Claim,
    now: Millis,
) -> Result<Option<Txn>, Rejected> {
    let cfg = &record.ok_or(Rejected::Unknown)?.cfg;
    if text(cfg, HASH) != Some(&hash(mac, &claim.token)) {
        return Err(Rejected::Unknown);
    }
    if cfg.get(EXPIRES).and_then(Value::as_int) < Some(number(now)) {
        return Err(Rejected::Expired);
    }
    let user = hash(mac, &claim.nonce);
    match text(cfg, USED_BY) {
        Some("") => {}
        Some(before) if before == user => return Ok(None),
        _ => return Err(Rejected::Spent),
    }
    let mut values = vec![(USED_BY, user.into()), (UNUSED, 0.into())];
    let runs = |system: &System| system.image.as_str() == claim.image && system.spec == claim.spec;
    if let Some(System { image, args, spec }) = System::desired(&node.cfg).filter(runs) {
        let args = args.into_iter().map(Value::from).collect();
        values.extend([
            ("/ran/image", image.as_str().into()),
            ("/ran/args", args),
            ("/ran/spec", spec.into()),
        ]);
    }
    Ok(Some(write(node, record, values, "used a boot token")))
}

fn write(node: &Object, record: Option<&Object>, values: Vec<(&str, Value)>, note: &str) -> Txn {
    let cfg = with(record.map_or_default(|record| record.cfg.clone()), values);
    let is = record.map_or(Condition::Absent, |record| Condition::Revision(record.revision));
    Txn {
        preconditions: vec![Precondition { object: key(node), is }],
        ops: vec![
            Op::Put { object: key(node), labels: None, owner: None, cfg },
            Op::Own {
                object: key(node),
                owner: Some(node.key.clone()),
                on_delete: OnDelete::Cascade,
            },
        ],
        note: Some(note.to_owned()),
        ..Txn::default()
    }
}

/// A state with more values, at paths of which none lies below another.
pub fn with<'a>(mut cfg: State, values: impl IntoIterator<Item = (&'a str, Value)>) -> State {
    for (path, value) in values {
        drop(cfg.set(Path::constant(path), value));
    }
    cfg
}

/// A time as Cfg holds it.
pub fn number(time: Millis) -> i64 {
    i64::try_from(time.get()).unwrap_or(i64::MAX)
}

fn hash(mac: Mac, secret: &str) -> String {
    Digest::of_bytes(format!("{mac} {secret}").as_bytes()).to_string()
}

fn text<'a>(cfg: &'a State, path: &str) -> Option<&'a str> {
    cfg.get(path)?.as_str()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CARD: Mac = Mac([2, 0, 0, 0, 0, 1]);

    fn written(txn: Txn) -> Object {
        let [Op::Put { cfg, .. }, _] = txn.ops.as_slice() else { panic!("{txn:?}") };
        node(2, cfg.clone())
    }

    fn node(revision: u64, cfg: State) -> Object {
        use kraken_engine::model::id::{ClusterId, Revision, Uid};
        let uid = Uid::derive(ClusterId::new(1), Revision::new(1), 1);
        let key = ObjectRef::of_fleet("node", Name::constant("c1"));
        Object {
            revision: Revision::new(revision),
            cfg,
            uid,
            key,
            labels: <_>::default(),
            owner: None,
            created: Millis::ZERO,
            generation: 1,
            deleting: false,
            frozen: None,
            on_delete: <_>::default(),
            tenure: <_>::default(),
        }
    }

    #[test]
    fn a_token_opens_once_for_its_card_and_for_a_quarter_of_an_hour() {
        let mut cfg = State::new();
        cfg.put(IMAGE, Some("demo-1".into()));
        let c1 = node(1, cfg);
        let claim = |token: &str, nonce: &str| Claim {
            token: token.into(),
            nonce: nonce.into(),
            ..Claim::default()
        };
        let first = written(issue(&c1, None, CARD, "older", Millis::ZERO));
        let fresh = written(issue(&c1, Some(&first), CARD, "secret", Millis::ZERO));
        assert!(!format!("{fresh:?}").contains("secret"));
        let used = spend(&c1, Some(&fresh), CARD, &claim("secret", "a"), Millis::ZERO);
        let used = written(used.unwrap().unwrap());
        assert_eq!([&first, &fresh, &used].map(|record| unused(Some(record))), [1, 2, 0]);
        for (record, mac, claim, now, expected) in [
            (None, CARD, claim("secret", "a"), 0, Err(Rejected::Unknown)),
            (Some(&fresh), CARD, claim("older", "a"), 0, Err(Rejected::Unknown)),
            (Some(&fresh), Mac([2; 6]), claim("secret", "a"), 0, Err(Rejected::Unknown)),
            (Some(&fresh), CARD, claim("secret", "a"), TOKEN_MS, Ok(true)),
            (Some(&fresh), CARD, claim("secret", "a"), TOKEN_MS + 1, Err(Rejected::Expired)),
            (Some(&used), CARD, claim("secret", "a"), 0, Ok(false)),
            (Some(&used), CARD, claim("secret", "b"), 0, Err(Rejected::Spent)),
        ] {
            let spent = spend(&c1, record, mac, &claim, Millis::new(now));
            assert_eq!(spent.map(|txn| txn.is_some()), expected, "{mac} {} {now}", claim.token);
        }
    }
}
