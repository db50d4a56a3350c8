//! Finds two resources that would undo each other's edits of a file.
//!
//! A template is rendered only for its own resource, and each module has a thread of its own. So
//! each resource leaves its claim here whenever it is observed.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use kraken_actors::module::resource::{Instance, Values};
use kraken_engine::model::{resource, state::State};

use super::{document::Document, part::Part};

/// Up to this many claims on a file are all tried on its real content.
const FEW_CLAIMS: usize = 32;

/// Makes the edit of one resource. A file that it refuses stays as it is.
type Editor = Box<dyn Fn(&mut Document) + Send>;

struct Claim {
    /// The resource's Cfg at that time.
    cfg: State,
    settings: Values,
    editor: Editor,
}

/// By file, and by the prefix of the resource.
static CLAIMS: Mutex<BTreeMap<PathBuf, BTreeMap<String, Claim>>> = Mutex::new(BTreeMap::new());

/// Whether two edits, made in either order, leave a file that neither of them changes again.
fn agree(one: &Editor, other: &Editor, file: &Document) -> bool {
    [(one, other), (other, one)].into_iter().any(|(first, second)| {
        let mut both = file.clone();
        first(&mut both);
        second(&mut both);
        let mut again = both.clone();
        first(&mut again);
        again == both
    })
}

fn is_active(cfg: &State, prefix: &str) -> bool {
    resource::is_enforced(cfg, prefix) && !resource::is_leaving(cfg, prefix)
}

/// Records what a resource wants of a file.
pub(super) fn record<P: Part>(instance: &Instance, file: &Path) -> Result<(), String> {
    let (prefix, cfg) = (instance.prefix(), instance.node.cfg.section(instance.prefix()));
    let mut all = CLAIMS.lock().unwrap_or_else(PoisonError::into_inner);
    let claims = all.entry(file.to_owned()).or_default();
    if claims.get(prefix).is_some_and(|it| it.cfg == cfg && it.settings == instance.settings) {
        return Ok(());
    }
    let part = P::of(instance)?;
    let content = instance.text(P::CONTENT).filter(|_| instance.is_present).map(str::to_owned);
    let editor = Box::new(move |file: &mut Document| drop(part.edit(file, content.as_deref())));
    claims.insert(prefix.to_owned(), Claim { cfg, settings: instance.settings.clone(), editor });
    Ok(())
}

/// Whether each other resource with the same `path` has recorded its claim.
pub(super) fn are_complete(instance: &Instance, file: &Path) -> bool {
    let cfg = &instance.node.cfg;
    let all = CLAIMS.lock().unwrap_or_else(PoisonError::into_inner);
    let is_recorded = |other: &str| all.get(file).is_some_and(|it| it.contains_key(other));
    resource::edits(cfg)
        .filter(|it| Some(it.1) == instance.text("path"))
        .all(|(other, _)| is_recorded(other) || !is_active(cfg, other))
}

/// Refuses to change a file if another resource would change it back.
pub(super) fn check(instance: &Instance, path: &Path, file: &Document) -> Result<(), String> {
    let (cfg, prefix) = (&instance.node.cfg, instance.prefix());
    let mut all = CLAIMS.lock().unwrap_or_else(PoisonError::into_inner);
    let Some(claims) = all.get_mut(path).filter(|_| is_active(cfg, prefix)) else { return Ok(()) };
    claims.retain(|other, _| resource::exists(cfg, other));
    let Some(own) = claims.get(prefix) else { return Ok(()) };
    // Among many, an empty file rules out nearly all quickly.
    let (is_crowded, empty) = (claims.len() > FEW_CLAIMS, Document::default());
    let rival = claims.iter().find(|(other, it)| {
        *other != prefix
            && !(is_crowded && agree(&own.editor, &it.editor, &empty))
            && !agree(&own.editor, &it.editor, file)
            && is_active(cfg, other)
            && it.cfg == cfg.section(other)
    });
    rival.map_or(Ok(()), |(other, _)| {
        Err(format!(
            "it and {} would undo each other's changes of {}; make them one resource, or narrow \
             their match",
            other.trim_matches('/'),
            path.display()
        ))
    })
}
