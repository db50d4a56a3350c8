//! Turns the words and options of a command line into a selection, without any request.

use std::str::FromStr;

use kraken_engine::model::{id::Name, manifest::NODE_KIND};

use super::{Scope, Selection};
use crate::{
    exit::Failure,
    remote::{
        kinds::Kinds,
        nodes::{Nodes, NotNodes},
        objects::Objects,
    },
};

/// Names or a selector, after at most a kind and a namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Word {
    prefixes: Vec<Name>,
    which: Nodes,
}

impl FromStr for Word {
    type Err = String;

    fn from_str(mut text: &str) -> Result<Self, String> {
        let mut prefixes = Vec::new();
        // The value of a label may hold a slash.
        while let Some((prefix, rest)) = text.split_once('/').filter(|_| !text.starts_with('@')) {
            if prefixes.len() == 2 {
                return Err("write NAME, KIND/NAME or KIND/NAMESPACE/NAME".to_owned());
            }
            prefixes.push(Name::new(prefix).map_err(|error| error.to_string())?);
            text = rest;
        }
        Ok(Self { prefixes, which: text.parse().map_err(|error: NotNodes| error.to_string())? })
    }
}

impl Word {
    /// The word, if it is one name without a slash.
    pub(crate) fn bare(&self) -> Option<&Name> {
        match (self.prefixes.as_slice(), &self.which) {
            ([], Nodes::Names(names)) if names.len() == 1 => names.first(),
            _ => None,
        }
    }

    /// The namespace, if there is one, and the name of a single object of a namespaced kind.
    pub(crate) fn single(&self, kind: &str) -> Result<(Option<&Name>, &Name), Failure> {
        let namespace = match self.prefixes.as_slice() {
            [first, rest @ ..] if first.as_str() == kind => Some(rest.first()),
            [] | [_] => Some(self.prefixes.first()),
            _ => None,
        };
        match (namespace, &self.which) {
            (Some(namespace), Nodes::Names(names)) if names.len() == 1 => {
                Ok((namespace, &names[0]))
            }
            _ => {
                Err(Failure::usage(format!("write NAME, NAMESPACE/NAME or {kind}/NAMESPACE/NAME")))
            }
        }
    }

    /// The part before the first slash.
    pub(crate) fn prefix(&self) -> Option<&str> {
        self.prefixes.first().map(Name::as_str)
    }

    /// The word's kind and namespace. If the command line gives the kind elsewhere, a single prefix
    /// is the namespace, except where it repeats a kind that has none.
    fn place<'a>(
        &'a self,
        given: Option<&'a str>,
        kinds: &'a Kinds,
    ) -> (&'a str, Option<&'a Name>) {
        match (self.prefixes.as_slice(), given) {
            ([], _) => (given.unwrap_or(NODE_KIND), None),
            ([first], Some(kind)) => {
                let repeats = kinds.is_namespaced(kind) == Some(false)
                    && kinds.find(first.as_str()) == Some(kind);
                (kind, (!repeats).then_some(first))
            }
            ([kind, rest @ ..], _) => (kinds.resolve(kind.as_str()), rest.first()),
        }
    }
}

/// With `kind_first`, the first word is the kind of the others.
pub(super) fn parse(
    scope: &Scope,
    words: &[Word],
    kind_first: bool,
    kinds: &Kinds,
) -> Result<Selection, Failure> {
    let (given, words) = match words {
        [first, rest @ ..] if kind_first => (first.bare().map(Name::as_str), rest),
        _ => (scope.kind.as_deref(), words),
    };
    let given = given.map(|kind| kinds.resolve(kind));
    let places: Vec<_> = words.iter().map(|word| word.place(given, kinds)).collect();
    let kind = given.or(places.first().map(|place| place.0)).unwrap_or(NODE_KIND);
    if let Some((other, _)) = places.iter().find(|place| place.0 != kind) {
        return Err(Failure::usage(format!(
            "one command takes objects of one kind, but these are of {kind} and {other}"
        )));
    }
    let namespaced = kinds.is_namespaced(kind);
    if scope.namespace.is_some() && namespaced == Some(false) {
        return Err(Failure::usage(format!("the kind {kind} has no namespaces; leave out -n")));
    }
    let default = Name::constant("default");
    let mut namespaces = words.iter().zip(&places).map(|(word, (_, own))| {
        let has_default = namespaced == Some(true) && word.which.named().is_some();
        own.or(scope.namespace.as_ref()).or(has_default.then_some(&default))
    });
    let namespace = scope.namespace.as_ref().or_else(|| namespaces.next().flatten());
    if namespaces.any(|other| other != namespace) {
        return Err(Failure::usage("one command takes objects of one namespace"));
    }
    let selector = scope.selector.clone().map(Nodes::Selector);
    let which = Nodes::together(words.iter().map(|word| &word.which).chain(&selector))?;
    Ok(Selection { kind: kind.to_owned(), objects: Objects::new(namespace.cloned(), which) })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        words: Vec<Word>,
        #[command(flatten)]
        scope: Scope,
    }

    fn read(line: &str) -> Result<String, String> {
        let declared = [("group", true), ("application", true), ("policy", false), ("bus", false)];
        let kinds = Kinds::with(declared.map(|(kind, namespaced)| (kind.to_owned(), namespaced)));
        let words = ["kraken"].into_iter().chain(line.split(' '));
        let Line { words, scope } = Line::try_parse_from(words).map_err(|it| it.to_string())?;
        let kind_first =
            scope.possible_kind(&words).is_some_and(|word| kinds.find(word.as_str()).is_some());
        let Selection { kind, objects } =
            parse(&scope, &words, kind_first, &kinds).map_err(|it| it.words().unwrap())?;
        Ok(format!("{kind} {}", objects.map_or_default(|it| it.to_string())))
    }

    #[test]
    fn every_spelling_names_the_same_objects() {
        for (expected, lines) in [
            ("node n[1-2]", "n1 n2|node n[1-2]|nodes n1 n2|node/n1 nodes/n2|-k node node/n1 n2"),
            ("node @a=b/c", "@a=b/c|-l a=b/c|nodes -l a=b/c|node/@a=b/c"),
            ("policy p", "policy p|policies p|policy/p|-k policy policy/p|policy policy/p"),
            ("bus b", "bus b|buses/b"),
            ("group default/web", "group web|groups/web|group/default/web|-k group web"),
            ("group default/w[1-2]", "group w1 default/w2|group/w1 group/default/w2"),
            ("group shop/web", "group shop/web|group web -n shop|group/shop/web -n shop"),
            ("group group/web", "-k group group/web|group/group/web"),
            ("group @a=b", "-k group @a=b|groups -l a=b"),
            ("group shop/@a=b", "-k group shop/@a=b|group -n shop -l a=b"),
            ("group shop/*", "-k groups -n shop"),
            ("application default/a", "app a|apps/a|applications a"),
            ("unknown x/y", "unknown/x/y|-k unknown x/y"),
        ] {
            for line in lines.split('|') {
                assert_eq!(read(line).as_deref(), Ok(expected), "{line}");
            }
        }
    }

    #[test]
    fn a_command_of_one_kind_takes_the_printed_name() {
        for (text, expected) in [
            ("a", Some("None a")),
            ("cluster/a", Some("None a")),
            ("shop/a", Some("Some(\"shop\") a")),
            ("cluster/shop/a", Some("Some(\"shop\") a")),
            ("group/shop/a", None),
            ("a[1-2]", None),
        ] {
            let word: Word = text.parse().unwrap();
            let read = word.single("cluster").ok();
            let read = read.map(|(of, name)| format!("{:?} {name}", of.map(Name::as_str)));
            assert_eq!(read.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn contradictions_are_refused() {
        for (line, cause) in [
            ("group/web n1", "one kind"),
            ("-k policy group/default/web", "one kind"),
            ("group shop/a b", "one namespace"),
            ("group shop/a -n lab", "one namespace"),
            ("n1 -n shop", "no namespaces"),
            ("group web -l a=b", "labels"),
            ("group --selector=", "empty"),
            ("a/b/c/d", "KIND/NAMESPACE/NAME"),
            ("group/", "invalid value"),
        ] {
            assert!(read(line).is_err_and(|it| it.contains(cause)), "{line}: {:?}", read(line));
        }
    }
}
