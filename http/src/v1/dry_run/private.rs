//! Keeps the declared content of private files out of plans, which often end up in the log of a CI
//! job.

use kraken_engine::{
    explain::change::ObjectChange,
    model::{expression::INCLUDES, state::State},
};
use kraken_os::private::is_private;
use kraken_types::view::ChangeView;

/// Whether a path holds the content of a file that is declared with a private mode.
pub(super) fn is_content(cfg: &State, path: &str) -> bool {
    let mode = || {
        let (start, rest) = path.split_once("/files/")?;
        let mut parts = rest.split('/');
        let (name, key) = (parts.next()?, parts.next()?);
        let mode = cfg.text(&format!("{start}/files/{name}/mode"));
        mode.filter(|_| ["content", "base64", "template", INCLUDES].contains(&key))
    };
    // An expression may give any mode.
    mode().is_some_and(|it| u32::from_str_radix(it, 8).ok().is_none_or(is_private))
}

/// The same before or after a change.
pub(super) fn is_hidden(change: &ObjectChange, path: &str) -> bool {
    change.before.iter().chain([&change.object]).any(|it| is_content(&it.cfg, path))
}

/// Hides both values of such a path.
pub(super) fn hide(change: &ObjectChange, mut view: ChangeView) -> ChangeView {
    if is_hidden(change, &view.path) {
        for value in [&mut view.from, &mut view.to].into_iter().filter(|it| !it.is_null()) {
            *value = "(private)".into();
        }
    }
    view
}
