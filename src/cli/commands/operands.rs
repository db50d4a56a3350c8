//! The operands of `kraken set` and `kraken label`: first the objects, then the changes.

use std::str::FromStr;

use kraken_client::Client;
use kraken_engine::model::manifest::NODE_KIND;

use crate::{
    cli::selection::{Scope, Word},
    exit::Failure,
    remote::{nodes::Nodes, objects::without_sets},
};

/// The objects to change.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Which {
    /// Nodes.
    Nodes(Nodes),
    /// One object of another kind, as `NAME` or `NAMESPACE/NAME`.
    Object { kind: String, name: String },
}

/// Reads the objects, and at least one change.
pub(super) async fn read<Change: FromStr<Err = String>>(
    scope: &Scope,
    (first, rest): (&String, &[String]),
    client: &Client,
) -> Result<(Which, Vec<Change>), Failure> {
    let operands: Vec<&String> = std::iter::once(first).chain(rest).collect();
    let (words, changes) = split(&operands, scope.has_selector());
    let (words, changes) = (parse_all::<Word>(words)?, parse_all(changes)?);
    let (kind, objects) = scope.objects(client, &words).await?;
    let which = match objects.which() {
        Some(nodes) if kind == NODE_KIND && objects.namespace().is_none() => {
            Which::Nodes(without_sets(client, nodes.clone()).await?)
        }
        _ => Which::Object { name: objects.only(client, &kind).await?, kind },
    };
    Ok((which, changes))
}

/// Splits before the first change. If there is none, the word after the objects is taken for one,
/// so that the error says how to write it.
fn split<T: AsRef<str>>(operands: &[T], has_selector: bool) -> (&[T], &[T]) {
    let is_change = |word: &str| {
        let is_selector = word.split('=').next().is_some_and(|before| before.contains('@'));
        !is_selector && (word.contains('=') || word.ends_with('-'))
    };
    let objects_min = usize::from(!has_selector);
    let mut places = objects_min..operands.len();
    let first = places.find(|at| operands.get(*at).is_some_and(|it| is_change(it.as_ref())));
    operands.split_at(first.unwrap_or(objects_min))
}

fn parse_all<T: FromStr<Err = String>>(words: &[&String]) -> Result<Vec<T>, Failure> {
    let parse = |word: &&String| {
        word.parse().map_err(|cause| Failure::usage(format!("invalid value '{word}': {cause}")))
    };
    words.iter().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_end_at_the_first_change() {
        for (line, has_selector, objects) in [
            ("n1 a=1 b-", false, 1),
            ("@a=b c=d@e", false, 1),
            ("group/@a=b size=1", false, 1),
            ("group web size=1", false, 2),
            ("nodes @a=b c-", false, 2),
            ("n1 motd hello", false, 1),
            ("a=1", true, 0),
            ("group size=1", true, 1),
        ] {
            let operands: Vec<&str> = line.split(' ').collect();
            assert_eq!(split(&operands, has_selector).0.len(), objects, "{line}");
        }
    }
}
