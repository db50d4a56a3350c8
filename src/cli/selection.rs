//! How commands name objects: `KIND NAME`, `KIND/NAME`, `KIND/NAMESPACE/NAME`, `-k`, `-n` and `-l`.

mod grammar;

use kraken_client::Client;
use kraken_engine::model::{id::Name, manifest::NODE_KIND, selector::Selector};

pub(crate) use self::grammar::Word;
use super::complete;
use crate::{
    exit::Failure,
    remote::{
        fleet,
        kinds::Kinds,
        nodes::Nodes,
        objects::{self, Objects},
    },
};

/// The options that choose objects of any kind.
#[derive(Debug, clap::Args)]
pub(crate) struct Scope {
    /// The kind of the objects [default: node]
    #[arg(short, long, add = complete::kinds())]
    kind: Option<String>,
    /// Their namespace [default: default, and all namespaces in lists]
    #[arg(short, long)]
    namespace: Option<Name>,
    /// Choose by labels instead of names, such as rack=r1,role!=gw
    #[arg(short = 'l', long, value_parser = read_selector)]
    selector: Option<Selector>,
}

/// The arguments that choose nodes.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeArgs {
    /// The nodes: n1, node/n1, 'n[1-64,70]' or @rack=r1
    #[arg(add = complete::nodes())]
    nodes: Vec<Nodes>,
    #[command(flatten)]
    labels: NodeLabels,
}

/// The option that chooses nodes by their labels.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeLabels {
    /// Choose nodes by labels instead of names, such as rack=r1,role!=gw
    #[arg(short = 'l', long, value_parser = read_selector)]
    selector: Option<Selector>,
}

/// Objects of one kind.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Selection {
    pub(crate) kind: String,
    /// `None` if the command line names no objects.
    pub(crate) objects: Option<Objects>,
}

/// An unset shell variable must not choose everything.
fn read_selector(text: &str) -> Result<Selector, String> {
    if text.trim().is_empty() {
        return Err("it is empty; write label=value".to_owned());
    }
    Selector::with_sets(text).map_err(|error| error.to_string())
}

/// Reads the name of a `kind`, bare or as `-o name` prints it.
pub(crate) fn name_of<T: std::str::FromStr>(
    kind: &'static str,
) -> impl Fn(&str) -> Result<T, T::Err> + Clone {
    move |text| text.strip_prefix(kind).and_then(|it| it.strip_prefix('/')).unwrap_or(text).parse()
}

impl Scope {
    /// For a command that takes objects of one kind only.
    pub(crate) fn of_kind(kind: &str, namespace: Option<Name>) -> Self {
        Self { kind: Some(kind.to_owned()), namespace, selector: None }
    }

    /// Whether a kind was given with `-k`.
    pub(crate) fn has_kind(&self) -> bool {
        self.kind.is_some()
    }

    /// Whether `-l` was given.
    pub(crate) fn has_selector(&self) -> bool {
        self.selector.is_some()
    }

    /// The objects to list. Without a name or `-n`, those of all namespaces.
    pub(crate) async fn list(&self, client: &Client, words: &[Word]) -> Result<Selection, Failure> {
        self.select(client, words, &self.kinds(client, words).await?).await
    }

    async fn select(
        &self,
        client: &Client,
        words: &[Word],
        kinds: &Kinds,
    ) -> Result<Selection, Failure> {
        let kind_first = match self.possible_kind(words) {
            Some(_) if self.has_selector() => true,
            // `kraken wait task n1` is about two nodes if one is called `task`.
            Some(word) if kinds.find(word.as_str()).is_some() => {
                !objects::is_any(client, NODE_KIND, &Nodes::Names(vec![word.clone()])).await?
            }
            Some(_) | None => false,
        };
        grammar::parse(self, words, kind_first, kinds)
    }

    /// The same for `kraken get`, where a first word without a slash is always the kind.
    pub(crate) async fn list_of_kind(
        &self,
        client: &Client,
        words: &[Word],
    ) -> Result<Selection, Failure> {
        let first = words.first().and_then(Word::bare).filter(|_| !self.has_kind());
        let kinds = match first {
            Some(kind) if fleet::kind(kind.as_str()) == NODE_KIND => Kinds::default(),
            Some(_) => Kinds::fetch(client).await?,
            None => self.kinds(client, words).await?,
        };
        grammar::parse(self, words, first.is_some(), &kinds)
    }

    /// The kind and the objects to act on, which must be named or chosen by labels.
    pub(crate) async fn objects(
        &self,
        client: &Client,
        words: &[Word],
    ) -> Result<(String, Objects), Failure> {
        let kinds = self.kinds(client, words).await?;
        let Selection { kind, objects } = self.select(client, words, &kinds).await?;
        let Some(mut objects) = objects.filter(|it| it.which().is_some()) else {
            return Err(Failure::usage(format!("name a {kind}, or choose by labels with -l")));
        };
        // As in kubectl, `-l` acts within one namespace.
        if self.has_selector() && kinds.is_namespaced(&kind) == Some(true) {
            objects.default_namespace();
        }
        Ok((kind, objects))
    }

    /// The kind and the name, as `NAME` or `NAMESPACE/NAME`, of exactly one object.
    pub(crate) async fn object(
        &self,
        client: &Client,
        words: &[Word],
    ) -> Result<(String, String), Failure> {
        let (kind, objects) = self.objects(client, words).await?;
        let name = objects.only(client, &kind).await?;
        Ok((kind, name))
    }

    /// Whether the command line says anything about particular objects.
    pub(crate) fn narrows(&self, words: &[Word]) -> bool {
        !words.is_empty() || self.has_selector() || self.namespace.is_some()
    }

    /// The first word, if it could be the kind of what follows.
    fn possible_kind<'a>(&self, words: &'a [Word]) -> Option<&'a Name> {
        let has_more = words.len() > 1 || self.has_selector();
        words.first()?.bare().filter(|_| has_more && !self.has_kind())
    }

    /// Commands about nodes need no request for the kinds.
    async fn kinds(&self, client: &Client, words: &[Word]) -> Result<Kinds, Failure> {
        let possible = self.possible_kind(words).map(Name::as_str);
        let prefixes = words.iter().filter_map(Word::prefix);
        let typed: Vec<&str> =
            self.kind.as_deref().into_iter().chain(possible).chain(prefixes).collect();
        if typed.into_iter().all(|kind| fleet::kind(kind) == NODE_KIND) {
            return Ok(Kinds::default());
        }
        Kinds::fetch(client).await
    }
}

impl NodeArgs {
    /// The nodes, if any were named.
    pub(crate) fn optional(&self) -> Result<Option<Nodes>, Failure> {
        self.labels.with(&self.nodes)
    }

    /// The nodes, which must be named.
    pub(crate) fn required(&self) -> Result<Nodes, Failure> {
        self.labels.required_with(&self.nodes)
    }
}

impl NodeLabels {
    fn with(&self, words: &[Nodes]) -> Result<Option<Nodes>, Failure> {
        let selector = self.selector.clone().map(Nodes::Selector);
        let words = match words {
            [first, rest @ ..] if !rest.is_empty() || selector.is_some() => {
                if fleet::kind(&first.to_string()) == NODE_KIND { rest } else { words }
            }
            _ => words,
        };
        Nodes::together(words.iter().chain(&selector))
    }

    /// The nodes of `words` or of `-l`, which must be named.
    pub(crate) fn required_with(&self, words: &[Nodes]) -> Result<Nodes, Failure> {
        self.with(words)?.ok_or_else(|| Failure::usage("name nodes, or choose by labels with -l"))
    }

    /// Splits operands into the nodes and the last word, such as the name of a service.
    pub(crate) fn before_last<'a>(
        &self,
        first: &'a String,
        rest: &'a [String],
    ) -> Result<(Nodes, &'a str), Failure> {
        let mut words: Vec<&String> = std::iter::once(first).chain(rest).collect();
        let last = words.pop().unwrap_or(first);
        let words: Result<Vec<Nodes>, _> = words.iter().map(|word| word.parse()).collect();
        Ok((self.required_with(&words.map_err(Failure::usage)?)?, last))
    }
}
