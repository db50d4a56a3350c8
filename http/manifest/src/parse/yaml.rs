//! Reads YAML, of which JSON is one form, as trees. What would be lost on the way is a fault: a key
//! that stands twice, a tag that nobody here knows.

use std::{borrow::Cow, collections::BTreeMap};

use granit_parser::{Event, Marker, Parser, ScalarStyle, Tag, options};
use kraken_engine::model::{
    footprint::{EXPANDED_BYTES_MAX, Footprint as _},
    template::has_markup,
    value::STRING_BYTES_MAX,
};
use kraken_types::problem::{FAULTS_MAX, Fault};
use serde::de::IgnoredAny;

use super::{
    Place,
    syntax::{self, Kind},
    tree::{Key, Node, Scalar, Tree},
};

/// Most nodes of the trees of one body: keys, values, lists and mappings, each as often as aliases
/// repeat it.
pub(crate) const NODES_MAX: usize = 2_000_000;
/// Deepest nesting of one body.
pub(crate) const DEPTH_MAX: usize = 64;
/// Takes over what it stands before, in YAML 1.1.
const MERGE: &str = "<<";

/// What differs between kinds of files.
#[derive(Default)]
pub(crate) enum Dialect<'a> {
    #[default]
    Manifest,
    /// As a manifest, but anchors and aliases may copy only so many bytes.
    Limited(usize),
    /// Keys may repeat, `!unsafe` quotes templates, and the function gives the text that replaces a
    /// `!vault` value, from its key and its line.
    Ansible(&'a mut dyn FnMut(&str, u64) -> String),
}

/// Reads a body of any number of documents.
pub(crate) fn read(text: &str) -> Result<Vec<Tree>, Vec<Fault>> {
    read_as(text, Dialect::Manifest)
}

pub(crate) fn read_as(text: &str, dialect: Dialect<'_>) -> Result<Vec<Tree>, Vec<Fault>> {
    let mut reader = Reader { dialect, ..Reader::default() };
    for (start, piece) in pieces(text) {
        if let Err(fault) = reader.read(start, &piece) {
            reader.faults.push(*fault);
        }
        if reader.faults.len() >= FAULTS_MAX || reader.is_broken {
            break;
        }
    }
    reader.faults.truncate(FAULTS_MAX);
    if reader.faults.is_empty() { Ok(reader.documents) } else { Err(reader.faults) }
}

/// The parts of a body that are read one by one, with where they begin. Programs write documents of
/// JSON one after another, with nothing between them.
fn pieces(text: &str) -> Vec<(Place, Cow<'_, str>)> {
    let mut start = Place { line: 1, column: 1 };
    let mut pieces = Vec::new();
    if text.trim_start().starts_with(['{', '[']) {
        let mut documents = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
        let mut from = 0;
        while let Some(Ok(IgnoredAny)) = documents.next() {
            let piece = &text[from..documents.byte_offset()];
            pieces.push((start, syntax::printable(piece)));
            from += piece.len();
            start = start.after(piece);
        }
        if !text[from..].trim().is_empty() {
            pieces.clear();
        }
    }
    if pieces.is_empty() {
        pieces.push((Place { line: 1, column: 1 }, text.into()));
    }
    pieces
}

/// Puts trees together, and gathers what is wrong.
#[derive(Default)]
struct Reader<'a> {
    dialect: Dialect<'a>,
    documents: Vec<Tree>,
    /// How many manifests the documents before hold.
    before: usize,
    /// The lists and mappings in which reading is, outermost first.
    open: Vec<Open>,
    /// What aliases of the document stand for.
    anchors: BTreeMap<usize, Anchored>,
    nodes: usize,
    /// The bytes that anchors and aliases have copied.
    copied: usize,
    faults: Vec<Fault>,
    /// Whether what follows cannot be told.
    is_broken: bool,
}

/// A list or a mapping that has begun.
struct Open {
    place: Place,
    anchor: usize,
    /// How many nodes there were before it.
    before: usize,
    holds: Holds,
    is_unsafe: bool,
}

enum Holds {
    List(Vec<Tree>),
    Map(Entries),
}

#[derive(Default)]
struct Entries {
    entries: Vec<(Key, Tree)>,
    /// What `<<` takes over.
    merged: Vec<Tree>,
    /// The key whose value comes next; nothing where a key comes next.
    key: Option<Waiting>,
}

enum Waiting {
    Key(Key),
    Merge,
}

/// What an alias stands for.
struct Anchored {
    node: Node,
    nodes: usize,
    depth: usize,
}

type Step<T> = Result<T, Box<Fault>>;

impl Reader<'_> {
    fn read(&mut self, start: Place, text: &str) -> Step<()> {
        let options = options! { emit_comments: false };
        for next in Parser::new_from_str_with_options(text, options) {
            let (event, span) = next.map_err(|error| {
                self.is_broken = true;
                let place = start.then(error.marker());
                let mut lines = text.lines().take(error.marker().line()).zip(start.line..);
                let found = lines.find_map(|(text, line)| Some((line, syntax::foreign(text)?)));
                let found = found.map(|(line, what)| format!("; see line {line}: {what}"));
                let cause = syntax::cause(error.kind());
                Box::new(self.fault(place, cause + &found.unwrap_or_default()))
            })?;
            let place = start.then(&span.start);
            match event {
                Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                    let is_empty = span.is_empty() && style.is_plain();
                    let text = if is_empty { "" } else { &*text };
                    self.scalar(text, (style, tag.as_deref()), anchor, place)?;
                }
                Event::SequenceStart { anchor_id: anchor, tag, .. } => {
                    self.begin(Kind::List, tag.as_deref(), anchor, place)?;
                }
                Event::MappingStart { anchor_id: anchor, tag, .. } => {
                    self.begin(Kind::Map, tag.as_deref(), anchor, place)?;
                }
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.end()?,
                Event::Alias { anchor_id: anchor, .. } => self.alias(anchor, place)?,
                Event::DocumentEnd { .. } => self.end_document(),
                // What else there is holds nothing.
                _ => {}
            }
            if self.faults.len() >= FAULTS_MAX {
                break;
            }
        }
        Ok(())
    }

    /// The number of the manifest in which reading is.
    fn document(&self) -> usize {
        let inside = match self.open.first().map(|open| &open.holds) {
            Some(Holds::List(items)) => items.len(),
            Some(Holds::Map(_)) | None => 0,
        };
        self.before + inside + 1
    }

    fn fault(&self, place: Place, why: impl ToString) -> Fault {
        Fault {
            document: Some(self.document()),
            line: Some(place.line),
            column: Some(place.column),
            ..Fault::new(why)
        }
    }

    /// Ends reading: there is too much.
    fn too_much(&mut self, place: Place, why: impl ToString) -> Step<()> {
        self.is_broken = true;
        Err(Box::new(self.fault(place, why)))
    }

    /// Where reading is, in keys.
    fn path(&self) -> Vec<String> {
        let outer = self.open.iter().enumerate().filter_map(|(depth, open)| match &open.holds {
            Holds::Map(Entries { key: Some(Waiting::Key(key)), .. }) => Some(key.text.clone()),
            Holds::List(items) if depth > 0 => Some(items.len().to_string()),
            Holds::List(_) | Holds::Map(_) => None,
        });
        outer.collect()
    }

    fn fault_at_key(&self, place: Place, key: Option<&str>, why: impl ToString) -> Fault {
        let keys: Vec<String> = self.path().into_iter().chain(key.map(str::to_owned)).collect();
        let key = Fault::at(keys.join("."), "").key.filter(|_| !keys.is_empty());
        Fault { key, ..self.fault(place, why) }
    }

    fn count(&mut self, nodes: usize, place: Place) -> Step<()> {
        self.nodes += nodes;
        if self.nodes > NODES_MAX {
            let why =
                format!("the document is too large: the limit is {NODES_MAX} keys and values");
            return self.too_much(place, why);
        }
        Ok(())
    }

    fn count_copy(&mut self, bytes: usize, place: Place) -> Step<()> {
        self.copied += bytes;
        let limit = if let Dialect::Limited(it) = self.dialect { it } else { EXPANDED_BYTES_MAX };
        if self.copied > limit {
            let why = format!("aliases expand beyond {limit} bytes; split the file");
            return self.too_much(place, why);
        }
        Ok(())
    }

    fn check_depth(&mut self, more: usize, place: Place) -> Step<()> {
        if self.open.len() + more > DEPTH_MAX {
            let why = format!("it is nested deeper than {DEPTH_MAX} levels");
            return self.too_much(place, why);
        }
        Ok(())
    }

    fn is_ansible(&self) -> bool {
        matches!(self.dialect, Dialect::Ansible(_))
    }

    /// Whether a node has Ansible's tag `!unsafe`, or lies within one that has.
    fn is_unsafe(&self, tag: Option<&Tag>) -> bool {
        self.is_ansible()
            && (self.open.last().is_some_and(|it| it.is_unsafe)
                || tag.is_some_and(|it| it.original() == "!unsafe"))
    }

    fn scalar(
        &mut self,
        text: &str,
        (style, tag): (ScalarStyle, Option<&Tag>),
        anchor: usize,
        place: Place,
    ) -> Step<()> {
        self.count(1, place)?;
        let is_plain = style.is_plain();
        if let Some(Holds::Map(map @ Entries { key: None, .. })) =
            self.open.last_mut().map(|open| &mut open.holds)
            && is_plain
            && text == MERGE
        {
            map.key = Some(Waiting::Merge);
            return Ok(());
        }
        let string = |text: &str| Ok(Node::Scalar(Scalar::text(text)));
        let is_unsafe = self.is_unsafe(tag);
        let read = match (&mut self.dialect, tag) {
            (Dialect::Ansible(vault), Some(tag)) if tag.original() == "!vault" => {
                let key = self.open.iter().rev().find_map(|open| match &open.holds {
                    Holds::Map(Entries { key: Some(Waiting::Key(key)), .. }) => Some(&*key.text),
                    Holds::List(_) | Holds::Map(_) => None,
                });
                string(&vault(key.unwrap_or("vault"), place.line))
            }
            _ if is_unsafe && has_markup(text) => string(&text.replace('{', "{{ '{' }}")),
            (Dialect::Ansible(_), _) => syntax::of_ansible(tag, text, is_plain),
            (_, Some(tag)) => syntax::tagged(tag, text),
            (_, None) if is_plain => Ok(syntax::plain(text)),
            (_, None) => string(text),
        };
        let node = read.unwrap_or_else(|why| {
            self.faults.push(self.fault_at_key(place, None, why));
            Node::Null
        });
        if text.len() > STRING_BYTES_MAX && !self.is_ansible() {
            let why = format!("a string is limited to {STRING_BYTES_MAX} bytes");
            self.faults.push(self.fault_at_key(place, None, why));
        }
        self.put(Tree { node, place }, anchor, 1)
    }

    fn begin(&mut self, kind: Kind, tag: Option<&Tag>, anchor: usize, place: Place) -> Step<()> {
        let checked = tag.filter(|_| !self.is_ansible());
        if let Some(why) = checked.and_then(|tag| syntax::check_tag(tag, kind)) {
            self.faults.push(self.fault_at_key(place, None, why));
        }
        self.check_depth(1, place)?;
        let before = self.nodes;
        self.count(1, place)?;
        let holds = match kind {
            Kind::List => Holds::List(Vec::new()),
            Kind::Map => Holds::Map(Entries::default()),
        };
        self.open.push(Open { place, anchor, before, holds, is_unsafe: self.is_unsafe(tag) });
        Ok(())
    }

    fn end(&mut self) -> Step<()> {
        let Some(Open { place, anchor, before, holds, .. }) = self.open.pop() else {
            return Ok(());
        };
        let node = match holds {
            Holds::List(items) => Node::List(items),
            Holds::Map(map) => Node::Map(self.entries(map)),
        };
        self.put(Tree { node, place }, anchor, self.nodes - before)
    }

    /// Holds the keys of a mapping against each other, and takes over what it merges: what stands
    /// in the mapping itself goes first.
    fn entries(&mut self, map: Entries) -> Vec<(Key, Tree)> {
        let Entries { mut entries, mut merged, .. } = map;
        if self.is_ansible() {
            // As with any key that repeats, the last `<<` wins.
            merged.reverse();
        }
        let mut keys: Vec<&Key> = entries.iter().map(|(key, _)| key).collect();
        keys.sort_by(|one, other| one.text.cmp(&other.text));
        for pair in keys.windows(2) {
            if let [first, second] = pair
                && first.text == second.text
                && !self.is_ansible()
                && self.faults.len() < FAULTS_MAX
            {
                let why = format!("this key appears twice, first in line {}", first.place.line);
                self.faults.push(self.fault_at_key(second.place, Some(&second.text), why));
            }
        }
        for tree in merged {
            let (place, sources) = match tree.node {
                Node::List(items) => (tree.place, items),
                node => (tree.place, vec![Tree { node, place: tree.place }]),
            };
            for source in sources {
                let Node::Map(taken) = source.node else {
                    let why = "`<<` takes a mapping, or a list of them";
                    self.faults.push(self.fault_at_key(place, None, why));
                    return entries;
                };
                entries = with_merged(entries, taken);
            }
        }
        entries
    }

    fn alias(&mut self, anchor: usize, place: Place) -> Step<()> {
        let Some(Anchored { node, nodes, depth }) = self.anchors.get(&anchor) else {
            return self.too_much(place, "this alias refers to a value that contains it");
        };
        let (bytes, nodes, depth) = (node.footprint(), *nodes, *depth);
        // Counted before it is copied.
        self.count(nodes, place)?;
        self.count_copy(bytes, place)?;
        self.check_depth(depth, place)?;
        if let Some(Anchored { node, .. }) = self.anchors.get(&anchor) {
            let node = node.clone();
            self.put(Tree { node, place }, 0, nodes)?;
        }
        Ok(())
    }

    /// Puts a node where it belongs, and keeps a copy if it has an anchor.
    fn put(&mut self, tree: Tree, anchor: usize, nodes: usize) -> Step<()> {
        if anchor != 0 {
            self.count_copy(tree.node.footprint(), tree.place)?;
            let (node, depth) = (tree.node.clone(), depth(&tree));
            self.anchors.insert(anchor, Anchored { node, nodes, depth });
        }
        self.attach(tree);
        Ok(())
    }

    fn attach(&mut self, tree: Tree) {
        let Some(open) = self.open.last_mut() else { return self.documents.push(tree) };
        match &mut open.holds {
            Holds::List(items) => items.push(tree),
            Holds::Map(map) => match map.key.take() {
                Some(Waiting::Key(key)) => map.entries.push((key, tree)),
                Some(Waiting::Merge) => map.merged.push(tree),
                None => {
                    let key = self.key(&tree);
                    if let Some(Open { holds: Holds::Map(map), .. }) = self.open.last_mut() {
                        map.key = Some(Waiting::Key(key));
                    }
                }
            },
        }
    }

    fn key(&mut self, tree: &Tree) -> Key {
        let why = match &tree.node {
            Node::Scalar(_) | Node::Null => None,
            Node::Empty => Some("a key is missing before the colon"),
            Node::List(_) | Node::Map(_) => {
                Some("a key must be a string; a string that begins with { or [ goes in quotes")
            }
        };
        if let Some(why) = why {
            self.faults.push(self.fault_at_key(tree.place, None, why));
        }
        let text = tree.text().unwrap_or(if why.is_none() { "null" } else { "" }).to_owned();
        let is_typed = matches!(&tree.node, Node::Scalar(it) if it.typed.is_some());
        Key { text, place: tree.place, is_typed }
    }

    fn end_document(&mut self) {
        self.anchors.clear();
        self.before += match self.documents.last().map(|tree| &tree.node) {
            Some(Node::List(items)) => items.len(),
            Some(Node::Empty | Node::Null | Node::Scalar(_) | Node::Map(_)) | None => 1,
        };
    }
}

/// The entries of a mapping with those that `<<` merges. Their keys come first, as in Ansible.
fn with_merged(own: Vec<(Key, Tree)>, mut merged: Vec<(Key, Tree)>) -> Vec<(Key, Tree)> {
    let places: BTreeMap<String, usize> =
        merged.iter().enumerate().map(|(index, it)| (it.0.text.clone(), index)).collect();
    for entry in own {
        match places.get(&entry.0.text) {
            Some(index) => merged[*index] = entry,
            None => merged.push(entry),
        }
    }
    merged
}

fn depth(tree: &Tree) -> usize {
    match &tree.node {
        Node::Empty | Node::Null | Node::Scalar(_) => 0,
        Node::List(items) => 1 + items.iter().map(depth).max().unwrap_or_default(),
        Node::Map(entries) => {
            1 + entries.iter().map(|(_, tree)| depth(tree)).max().unwrap_or_default()
        }
    }
}

impl Place {
    /// A place in a text that begins here.
    fn then(self, mark: &Marker) -> Self {
        let (line, column) = (mark.line() as u64, mark.col() as u64);
        let column = if line == 1 { self.column + column } else { column + 1 };
        Self { line: self.line + line.saturating_sub(1), column }
    }

    /// Where a text ends that begins here.
    fn after(self, text: &str) -> Self {
        let last = text.rsplit('\n').next().unwrap_or_default();
        let column = last.chars().count() as u64;
        match text.matches('\n').count() as u64 {
            0 => Self { column: self.column + column, ..self },
            lines => Self { line: self.line + lines, column: column + 1 },
        }
    }
}
