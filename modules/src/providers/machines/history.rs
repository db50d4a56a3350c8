//! The resources that a machine has had. A listing that omits one does not erase this.
//!
//! It is kept in Dsc for a node that takes over, and on disk for this node after a restart.

use std::{fs, io, path::Path};

use kraken_actors::module::ObjectView;
use kraken_engine::model::{
    id::Uid,
    value::Value,
    workload::{LISTED_WITH, RESOURCE_ID, RESOURCE_IDS},
};
use kraken_os::atomic_file;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// Stands for the id of a resource whose creation was accepted, and that no listing has shown.
const UNLISTED: &str = "unlisted-";
/// Stands for the id that a machine had before a restore, since a backup does not hold it.
const FORGOTTEN: &str = "before-restore-";
/// Ids that are remembered of one machine: the first and the latest ones.
const IDS_MAX: usize = 16;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct History {
    /// The resource that should exist.
    pub(super) current: Option<String>,
    /// All that may have served, the oldest first.
    pub(super) ids: Vec<String>,
    /// The [credentials](super::session::Listing::credentials) with which the latest one was
    /// created or listed, unless it is known to be gone.
    #[serde(default, rename = "listedWith", skip_serializing_if = "Option::is_none")]
    pub(super) credentials: Option<u16>,
}

impl History {
    /// Merges the file with Dsc. A damaged file is moved aside if Dsc has the history too.
    /// Otherwise the history is unknown, which is an error, and the file stays.
    pub(super) fn load(view: &ObjectView, file: &Path) -> io::Result<Self> {
        let reported = view.dsc.get(RESOURCE_IDS).and_then(Value::as_list).unwrap_or_default();
        let Self { current, ids, credentials } =
            match fs::read(file).map(|it| serde_json::from_slice(&it)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Self::default(),
                Ok(Err(error)) if !reported.is_empty() => {
                    let aside = file.with_extension("unreadable");
                    fs::rename(file, &aside)?;
                    let kept = aside.display();
                    tracing::warn!(%error, %kept, "restored a machine's damaged history from Dsc");
                    Self::default()
                }
                stored => stored??,
            };
        let stored = current.as_deref();
        let current = view.dsc.get(RESOURCE_ID).and_then(Value::as_str);
        // A node that has no file may have reported first after a restore.
        let current = current.filter(|it| !is_forgotten(it) || stored.is_none()).or(stored);
        let listed_with = view.dsc.get(LISTED_WITH).and_then(|it| it.as_str()?.parse().ok());
        let credentials = listed_with.or(credentials.filter(|_| current == stored));
        let mut history =
            Self { current: current.map(str::to_owned), ids: Vec::new(), credentials };
        let reported = reported.iter().filter_map(Value::as_str);
        for id in reported.chain(ids.iter().map(String::as_str)).chain(current) {
            history.add(id);
        }
        Ok(history)
    }

    /// The history of a machine whose resource a restore has forgotten. The placeholder names the
    /// epoch, so that a `recreate` from the backup does not match it.
    pub(super) fn forgotten(epoch: &Value, credentials: Option<u16>) -> Self {
        let id = format!("{FORGOTTEN}{epoch}");
        Self { current: Some(id.clone()), ids: vec![id], credentials }
    }

    pub(super) fn save(&self, file: &Path) -> io::Result<()> {
        let bytes = serde_json::to_vec(self)?;
        // A restart would otherwise wait for the disk once for every machine.
        if fs::read(file).is_ok_and(|stored| stored == bytes) {
            return Ok(());
        }
        atomic_file::rewrite(file, &bytes).map(drop)
    }

    /// The position of a resource in the order of service.
    pub(super) fn rank(&self, id: &str) -> Option<usize> {
        self.ids.iter().position(|known| known == id)
    }

    /// Whether neither a resource nor the credentials for one are known.
    pub(super) fn is_blank(&self) -> bool {
        self.credentials.is_none() && self.ids.iter().all(|it| is_forgotten(it))
    }

    /// Whether the machine has had a resource whose id is unknown. Any listed one may be that.
    pub(super) fn lacks_original(&self) -> bool {
        self.ids.iter().any(|it| is_forgotten(it))
    }

    /// Whether a resource may have served, and so may hold data.
    pub(super) fn may_have_served(&self, id: &str) -> bool {
        self.rank(id).is_some() || self.lacks_original()
    }

    pub(super) fn add(&mut self, id: &str) {
        if self.rank(id).is_none() {
            self.ids.push(id.to_owned());
        }
        if self.ids.len() > IDS_MAX {
            self.ids.remove(1);
        }
    }

    /// Makes a listed resource the current one.
    pub(super) fn serve(&mut self, id: &str) {
        self.ids.retain(|it| !it.starts_with(UNLISTED));
        self.add(id);
        self.current = Some(id.to_owned());
    }

    /// Notes that the request with a client token has created a resource whose id is unknown.
    pub(super) fn note_unlisted(&mut self, token: Uid) {
        let id = format!("{UNLISTED}{:08x}", xxh3_64(&token.to_bytes()) >> 32);
        self.add(&id);
        (self.current, self.credentials) = (Some(id), None);
    }

    /// Whether that is the current one.
    pub(super) fn is_unlisted(&self) -> bool {
        self.current.as_ref().is_some_and(|it| it.starts_with(UNLISTED))
    }

    /// The id of the current resource, unless it is unknown.
    pub(super) fn current_id(&self) -> Option<&str> {
        self.current.as_deref().filter(|it| is_real(it))
    }

    /// The ids of the resource that should exist, and of the one that was created last.
    pub(super) fn latest(&self) -> Vec<String> {
        let mut ids: Vec<String> = self.current.iter().chain(self.ids.last()).cloned().collect();
        ids.retain(|it| is_real(it));
        ids.dedup();
        ids
    }

    /// The client token of the next creation. A cloud answers a used one with the old resource.
    pub(super) fn token(&self, machine: Uid) -> Uid {
        self.ids.last().map_or(machine, |last| {
            // The shift leaves the bits that make it a valid UUID.
            let hash = u128::from(xxh3_64(format!("{machine} {last}").as_bytes()) >> 2);
            Uid::from_bytes((u128::from_be_bytes(machine.to_bytes()) ^ hash).to_be_bytes())
        })
    }

    /// The values for Dsc. A node that knows nothing does not overwrite what another has reported.
    pub(super) fn values(&self) -> Vec<(&'static str, Option<Value>)> {
        if self.ids.is_empty() {
            return Vec::new();
        }
        vec![
            (RESOURCE_ID, self.current.as_deref().map(Into::into)),
            (RESOURCE_IDS, Some(self.ids.iter().cloned().map(Value::from).collect())),
            (LISTED_WITH, self.credentials.map(|it| it.to_string().into())),
        ]
    }
}

/// Whether an id stands for one that a restore has forgotten.
pub(super) fn is_forgotten(id: &str) -> bool {
    id.starts_with(FORGOTTEN)
}

/// Whether an id is the provider's, and no placeholder.
fn is_real(id: &str) -> bool {
    !is_forgotten(id) && !id.starts_with(UNLISTED)
}

#[cfg(test)]
mod tests {
    use kraken_actors::module::fake;

    use super::*;

    #[test]
    fn a_damaged_file_is_kept_and_only_dsc_can_replace_it() {
        let folder = tempfile::tempdir().unwrap();
        let (file, view) = (folder.path().join("a.history"), fake::object("machine", "a"));
        assert_eq!(History::load(&view, &file).unwrap(), History::default());
        let history = History {
            current: Some("z".into()),
            ids: vec!["y".into(), "z".into()],
            credentials: Some(7),
        };
        let reported = history
            .values()
            .into_iter()
            .fold(view.clone(), |view, (path, value)| fake::seen(&view, path, value.unwrap()));
        for damage in ["", "{", "{}"] {
            history.save(&file).unwrap();
            assert_eq!(History::load(&view, &file).unwrap(), history);
            fs::write(&file, damage).unwrap();
            assert!(History::load(&view, &file).is_err());
            assert_eq!(History::load(&reported, &file).unwrap(), history);
            assert_eq!(fs::read_to_string(file.with_extension("unreadable")).unwrap(), damage);
        }
    }

    #[test]
    fn each_creation_has_a_new_token_and_the_first_id_outlives_the_limit() {
        let (mut history, uid) = (History::default(), Uid::from_bytes([7; 16]));
        assert_eq!(history.token(uid), uid);
        for count in 1..=IDS_MAX + 1 {
            let token = history.token(uid);
            history.add(&count.to_string());
            assert_ne!(history.token(uid), token);
            assert_eq!((history.ids.len(), history.rank("1")), (count.min(IDS_MAX), Some(0)));
        }
    }
}
