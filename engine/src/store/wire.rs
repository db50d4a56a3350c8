//! The store as it stands in snapshots. What can be computed again is not written.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufWriter, Write},
    sync::Arc,
};

use serde::{Deserialize, Serialize, Serializer, ser::SerializeSeq as _};

use super::{
    Freeze, Store,
    effect::compile,
    level_first,
    programs::Packages,
    requests::{CachedOutcome, Packed, Requests},
};
use crate::{
    model::{
        checkout::Repository,
        command::{Intent, RequestId},
        dense::DenseMap,
        id::{AttemptId, ClusterId, Epoch, Revision, Uid},
        manifest::Manifest,
        object::Object,
        security::Security,
        shared_values::SharedValues,
        time::Millis,
    },
    store::{policy::Ledger, profiles::Profiles, staging::Staging},
};

/// The version of this form; another one is refused.
const FORMAT: u32 = 1;

/// What is read.
#[derive(Deserialize)]
pub(super) struct Stored {
    format: u32,
    cluster: ClusterId,
    #[serde(default = "Epoch::first")]
    epoch: Epoch,
    #[serde(default)]
    shares_revisions: bool,
    #[serde(default)]
    first_ordinal: u32,
    #[serde(default = "level_first")]
    level: u32,
    revision: Revision,
    #[serde(default)]
    sequence: Revision,
    objects: Vec<Arc<Object>>,
    manifests: Vec<Manifest>,
    freezes: Vec<Freeze>,
    intents: Vec<Intent>,
    requests: Vec<(RequestId, Packed)>,
    /// The times of their entries. Absent in what older releases wrote.
    #[serde(default)]
    request_times: Vec<Option<Millis>>,
    #[serde(default)]
    added: BTreeSet<String>,
    /// Absent in what older releases wrote.
    #[serde(default)]
    ledger: Ledger,
    #[serde(default)]
    security: Arc<Security>,
    #[serde(default)]
    packages: Packages,
    #[serde(default)]
    profiles: Profiles,
    #[serde(default)]
    staging: Staging,
    #[serde(default)]
    repositories: BTreeMap<String, Repository>,
    /// The large values of `objects`.
    #[serde(default)]
    values: SharedValues,
}

/// The same as it is written: from the store itself, of which nothing is copied for it.
#[derive(Serialize)]
struct Writing<'a> {
    format: u32,
    cluster: ClusterId,
    #[serde(skip_serializing_if = "Epoch::is_first")]
    epoch: Epoch,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    shares_revisions: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_ordinal: Option<u32>,
    level: u32,
    revision: Revision,
    sequence: Revision,
    #[serde(serialize_with = "objects")]
    objects: &'a DenseMap<Uid, Arc<Object>>,
    #[serde(serialize_with = "values")]
    manifests: &'a BTreeMap<String, Manifest>,
    freezes: &'a [Freeze],
    #[serde(serialize_with = "values")]
    intents: &'a BTreeMap<AttemptId, Intent>,
    #[serde(serialize_with = "answers")]
    requests: &'a Requests,
    #[serde(serialize_with = "times")]
    request_times: &'a Requests,
    added: &'a BTreeSet<String>,
    ledger: &'a Ledger,
    security: &'a Security,
    #[serde(skip_serializing_if = "Packages::is_empty")]
    packages: &'a Packages,
    #[serde(skip_serializing_if = "Profiles::is_empty")]
    profiles: &'a Profiles,
    staging: &'a Staging,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    repositories: &'a BTreeMap<String, Repository>,
    #[serde(skip_serializing_if = "SharedValues::is_empty")]
    values: SharedValues,
}

// These are not generic, so that the program has the large code of the encoding only once.
impl Store {
    /// Writes it as named MessagePack.
    pub fn encode(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut out = BufWriter::new(out);
        rmp_serde::encode::write_named(&mut out, self).map_err(io::Error::other)?;
        out.into_inner().map(drop).map_err(io::IntoInnerError::into_error)
    }

    /// Reads what [`encode`](Self::encode) has written.
    pub fn decode(bytes: &[u8]) -> Result<Self, rmp_serde::decode::Error> {
        rmp_serde::from_slice(bytes)
    }
}

impl Serialize for Store {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (mut objects, mut values) = (self.objects.clone(), SharedValues::default());
        for (index, object) in self.objects.values().enumerate() {
            if let Some(rest) = values.extract(index, &object.cfg) {
                objects.insert(object.uid, Arc::new(object.with_cfg(rest)));
            }
        }
        let writing = Writing {
            format: FORMAT,
            cluster: self.cluster,
            epoch: self.epoch,
            shares_revisions: self.shares_revisions,
            first_ordinal: Some(self.first_ordinal).filter(|it| *it > 0),
            level: self.level,
            revision: self.revision,
            sequence: self.sequence,
            objects: &objects,
            manifests: &self.manifests,
            freezes: &self.freezes,
            intents: &self.intents,
            requests: &self.requests,
            request_times: &self.requests,
            added: &self.added,
            ledger: self.rules.ledger(),
            security: &self.security,
            packages: &self.packages,
            profiles: &self.profiles,
            staging: &self.staging,
            repositories: &self.repositories,
            values,
        };
        writing.serialize(serializer)
    }
}

fn objects<S: Serializer>(
    objects: &DenseMap<Uid, Arc<Object>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    // Without the length, the encoder would buffer the whole list.
    let mut list = serializer.serialize_seq(Some(objects.len()))?;
    objects.values().try_for_each(|object| list.serialize_element(object))?;
    list.end()
}

fn values<K, V: Serialize, S: Serializer>(
    map: &BTreeMap<K, V>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(map.values())
}

fn answers<S: Serializer>(requests: &Requests, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(requests.kept().map(|kept| (&kept.request, &kept.outcome)))
}

fn times<S: Serializer>(requests: &Requests, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(requests.kept().map(|kept| kept.at))
}

impl TryFrom<Stored> for Store {
    type Error = String;
    fn try_from(mut stored: Stored) -> Result<Self, String> {
        if stored.format != FORMAT {
            let format = stored.format;
            return Err(format!(
                "the snapshot has format {format}, this release reads {FORMAT}; \
                 use the release that wrote it"
            ));
        }
        let catalog = compile(&stored.manifests).map_err(|it| format!("the snapshot's {it}"))?;
        for (index, path, value) in stored.values.uses() {
            let object = stored.objects.get_mut(index).ok_or("the snapshot lacks an object")?;
            Arc::make_mut(object).cfg.put(path, Some(value));
        }
        let owned = stored.objects.iter().filter_map(|object| Some((object.owner?, object.uid)));
        let owned = owned.collect();
        let times = stored.request_times.into_iter().chain(std::iter::repeat(None));
        let requests = stored.requests.into_iter().zip(times);
        let requests =
            requests.map(|((request, outcome), at)| CachedOutcome { request, outcome, at });
        let mut store = Self {
            cluster: stored.cluster,
            epoch: stored.epoch,
            shares_revisions: stored.shares_revisions,
            first_ordinal: stored.first_ordinal,
            level: stored.level,
            revision: stored.revision,
            sequence: stored.sequence,
            keys: stored.objects.iter().map(|object| (&object.key, object.uid)).collect(),
            objects: stored.objects.into_iter().map(|object| (object.uid, object)).collect(),
            manifests: by(stored.manifests, |manifest| manifest.module.clone()).into(),
            catalog,
            freezes: stored.freezes,
            intents: by(stored.intents, |intent| intent.attempt.clone()).into(),
            requests: requests.collect(),
            added: stored.added,
            owned,
            rules: Arc::default(),
            security: stored.security,
            packages: stored.packages.into(),
            profiles: stored.profiles.into(),
            staging: stored.staging.into(),
            repositories: stored.repositories.into(),
            view: None,
        };
        store.restore_policies(stored.ledger);
        store.index_profiles();
        Ok(store)
    }
}

fn by<K: Ord, V>(values: Vec<V>, key: impl Fn(&V) -> K) -> BTreeMap<K, V> {
    values.into_iter().map(|value| (key(&value), value)).collect()
}
