//! The schema of one kind: which paths exist, what they may hold, what depends on what.
//!
//! From it follow three pure functions that everything else relies on: what a Cfg asks for
//! ([`Schema::goal`]), what an observation makes unknown ([`Schema::forgotten_by`]), and what a
//! reader must not show ([`Schema::is_hidden`]).

mod digests;
#[cfg(test)]
mod tests;
mod types;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use self::digests::digest;
pub use self::digests::digest_of;
use super::workload::nested_path;
use crate::model::{
    dsc::Dsc,
    id::Name,
    inherit,
    manifest::{SeenBy, SetBy, Type},
    mutation::Lane,
    nearest::nearest,
    path::{Bindings, Path, Pattern},
    program::{HOST_MODULE, module_at},
    resource::{self, ResourceType},
    state::State,
    value::Value,
};

/// The rules of one kind's paths.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Schema {
    /// By first segment; `*` never leads.
    rules: BTreeMap<String, Vec<PathRule>>,
    /// Where the rule of a path is found without trying each.
    tree: Tree,
    /// The first segments of all paths on which others depend: of other paths nothing has to be
    /// looked up when they change.
    causes: BTreeSet<String>,
    /// Its kind, if that is one of [`workload`](super::workload).
    pub(crate) workload: Option<Name>,
    /// The first segments of the paths in `kraken.site` extensions.
    pub(crate) site: BTreeSet<String>,
    /// The types of resources, by name.
    pub(crate) types: BTreeMap<String, Arc<ResourceType>>,
}

/// The segments of patterns, each with what may follow it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Tree {
    /// The rule of the pattern that ends here, by its place under its first segment.
    rule: Option<usize>,
    named: BTreeMap<String, Tree>,
    star: Option<Box<Tree>>,
}

/// What the schema says of one pattern of paths.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent properties")]
pub struct PathRule {
    /// The paths.
    pub pattern: Pattern,
    /// The module that declares them.
    pub module: Name,
    /// The type of their values.
    pub value_type: Type,
    /// The unit of their numbers.
    pub unit: Option<String>,
    /// One sentence for people.
    pub doc: String,
    /// What is missing where no module changes them, and what to do.
    pub remedy: Option<String>,
    /// Whether writing them needs the permission `run`.
    pub is_code: bool,
    /// Who sets them in Cfg.
    pub set_by: SetBy,
    /// Who sees them in Dsc.
    pub seen_by: SeenBy,
    /// After how many milliseconds an observation is stale.
    pub ttl_ms: Option<u64>,
    /// Conditions while which a value is known.
    pub known_while: Vec<Condition>,
    /// The value that means "not there".
    pub absent: Option<Value>,
    /// Cfg patterns of which the wanted value is the digest.
    pub digest_of: Vec<Pattern>,
    /// How often they may come back to a value before they are quarantined.
    pub flaps_max: Option<u32>,
    /// Whether some module discovers them; else Cfg speaks for them.
    pub discovered: bool,
    /// The lane from which mutations change them, if any do.
    pub changed_from: Option<Lane>,
    /// Whether the quorum's lane may have something to do for what is asked here: it changes the
    /// paths, or others on which they rest.
    pub concerns_quorum: bool,
    /// Whether the host of an object must know them for its own lane: it changes them, or what it
    /// changes rests on them.
    pub concerns_host: bool,
}

/// A condition of `known_while`: the path holds one of these values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    /// The path; stars are bound as in the rule.
    pub pattern: Pattern,
    /// The values that keep the condition true.
    pub allowed: BTreeSet<Value>,
}

/// What a Cfg asks for: the wanted value of each path that can be compared with what is seen.
pub type Goal = BTreeMap<Path, Value>;

/// The Cfg paths that one digest is made of, in order.
type Inputs<'a> = Vec<(&'a Path, &'a Value)>;

impl Schema {
    /// The resource type of a path.
    pub fn resource_type(&self, path: &str) -> Option<&Arc<ResourceType>> {
        self.types.get(resource::type_name(path))
    }

    /// All resource types.
    pub fn resource_types(&self) -> impl Iterator<Item = &Arc<ResourceType>> {
        self.types.values()
    }

    /// Whether a node is in observe mode. A user's module may have a path of the same name.
    pub fn is_observing(&self, cfg: &State) -> bool {
        let is_ours = |rule: &PathRule| rule.module.as_str() == inherit::MODULE;
        cfg.text(inherit::MODE) == Some(inherit::OBSERVE)
            && self.rule_at(&Path::constant(inherit::MODE)).is_some_and(is_ours)
    }

    /// Whether this is the schema of the built-in kind `profile`.
    pub fn is_profile(&self) -> bool {
        self.site.contains("priority")
    }

    /// Whether a `kraken.site` extension has paths below this first segment.
    pub fn is_built_in(&self, top: &str) -> bool {
        self.site.contains(top)
    }

    /// Whether its objects inherit from profiles.
    pub fn inherits(&self) -> bool {
        self.site.contains("effective")
    }

    /// Whether a path is a template variable. Those have any name and type.
    pub fn is_variable(&self, path: &Path) -> bool {
        head(path.as_str()) == "vars"
            && self.site.contains("files")
            && !self.rules.contains_key("vars")
    }

    /// Whether it is of a kind of groups and applications.
    pub fn is_workload(&self) -> bool {
        self.workload.is_some()
    }

    /// Whether a module decides a path.
    pub fn is_decision(&self, path: &Path) -> bool {
        self.rule_at(path).is_some_and(|rule| matches!(rule.set_by, SetBy::Module(_)))
    }

    /// Whether it is a decision that people may send back as they have read it.
    pub fn is_derived(&self, path: &Path) -> bool {
        (self.is_workload() || module_at(path, "program").is_some()) && self.is_decision(path)
    }

    /// What a path of a template is in the objects that are made of it.
    pub fn nested(&self, path: &Path) -> Option<Path> {
        if self.is_profile() {
            return inherit::node_path(path);
        }
        nested_path(self.workload.as_ref()?.as_str(), path)
    }

    /// Adds a rule. The caller has checked that no other rule matches the same paths.
    pub(crate) fn insert(&mut self, rule: PathRule) {
        let causes = rule.known_while.iter().map(|c| head(c.pattern.as_str()).to_owned());
        self.causes.extend(causes);
        let head = head(rule.pattern.as_str()).to_owned();
        let rules = self.rules.entry(head).or_default();
        let mut tree = &mut self.tree;
        for segment in rule.pattern.as_str()[1..].split('/') {
            tree = match segment {
                "*" => tree.star.get_or_insert_default(),
                _ => tree.named.entry(segment.to_owned()).or_default(),
            };
        }
        tree.rule = Some(rules.len());
        rules.push(rule);
    }

    /// All rules, in order of first segment.
    pub fn rules(&self) -> impl Iterator<Item = &PathRule> {
        self.rules.values().flatten()
    }

    /// The rules with the same first segment as a path or a pattern.
    pub(crate) fn rules_beside(&self, path: &str) -> &[PathRule] {
        self.rules.get(head(path)).map_or_default(Vec::as_slice)
    }

    pub(crate) fn rules_mut(&mut self) -> impl Iterator<Item = &mut PathRule> {
        self.rules.values_mut().flatten()
    }

    /// The rule of a path and what its stars stand for there.
    pub fn rule(&self, path: &Path) -> Option<(&PathRule, Bindings)> {
        let rule = self.rule_at(path)?;
        Some((rule, rule.pattern.matches(path)?))
    }

    /// The rule of a path, for those who need not know what its stars stand for.
    pub fn rule_at(&self, path: &Path) -> Option<&PathRule> {
        let rules = self.rules.get(head(path.as_str()))?;
        rules.get(self.tree.find(Some(&path.as_str()[1..]))?)
    }

    /// Whether `test` accepts a rule of the paths with this first segment.
    pub fn has_rule_below(&self, head: &str, test: impl Fn(&PathRule) -> bool) -> bool {
        self.rules.get(head).is_some_and(|it| it.iter().any(test))
    }

    /// Checks that a user may set a path to a value; the error says what would be right.
    pub fn check_set(&self, path: &Path, value: &Value) -> Result<(), String> {
        self.check_typed(path, value, None)
    }

    /// The same of a value that somebody typed otherwise than it is shown: `0644`, `1e3`.
    pub fn check_typed(
        &self,
        path: &Path,
        value: &Value,
        typed: Option<&str>,
    ) -> Result<(), String> {
        // The store holds that against the kind that it is for.
        let Some(rule) = self.rule_at(path) else {
            if self.is_variable(path) && path.parent().is_some() {
                return Ok(());
            }
            return self.nested(path).map(drop).ok_or_else(|| self.unknown_path(path));
        };
        match &rule.set_by {
            SetBy::User => rule.value_type.check_typed(value, typed),
            // A node that is read and written back has these; they stay what they are.
            SetBy::Module(module) if module == HOST_MODULE || self.is_workload() => Ok(()),
            SetBy::Module(module) => Err(format!("it is decided by module {module}, not set")),
            SetBy::Nobody => Err("it is only discovered and cannot be set".to_owned()),
        }
    }

    /// Says what may have been meant, or else what could be set instead.
    fn unknown_path(&self, path: &Path) -> String {
        let settable = |rule: &&PathRule| matches!(rule.set_by, SetBy::User);
        // As it stands in a manifest, or with the dots that other programs have.
        let below = path.as_str().strip_prefix("/cfg").unwrap_or(path.as_str());
        let mut written =
            [below.to_owned(), below.replace('.', "/")].into_iter().flat_map(Path::new);
        let is_known = |path: &Path| self.rule_at(path).as_ref().is_some_and(settable);
        if let Some(meant) = written.find(is_known) {
            return format!("no extension declares this path (did you mean {meant}?)");
        }
        let rules = self.rules.values().flatten().filter(settable);
        let near: Vec<String> = rules.map(|rule| rule.like(path)).collect();
        if let Some(near) = nearest(path.as_str(), near.iter().map(String::as_str)) {
            return format!("no extension declares this path (did you mean {near}?)");
        }
        let here = self.rules.get(head(path.as_str())).into_iter().flatten().filter(settable);
        let mut known: Vec<&str> = here.map(|rule| rule.pattern.as_str()).collect();
        if known.is_empty() {
            let roots = self.rules.iter().filter(|(_, rules)| rules.iter().any(|r| settable(&r)));
            known = roots.map(|(root, _)| root.as_str()).collect();
        }
        known.extend(self.is_profile().then_some("node"));
        format!("no extension declares this path; what can be set here: {}", known.join(", "))
    }

    /// What a Cfg asks for. Paths that nothing discovers and nothing changes are inputs, not goals.
    /// What is known only while something holds is not asked for where that is asked not to hold: a
    /// machine that is to be off need not run anything.
    /// A prototype, and a resource that is only observed, have no goal.
    /// While an object is being deleted the goal is that every absent value be seen.
    pub fn goal(&self, cfg: &State, deleting: bool) -> Goal {
        let mut goal = Goal::new();
        let mut digested: BTreeMap<(&Pattern, Bindings), Inputs<'_>> = BTreeMap::new();
        let (mut is_conditional, mut observed) = (false, BTreeSet::new());
        for (path, value) in cfg.iter() {
            observed.extend(path.as_str().strip_suffix(resource::OBSERVED));
            observed.extend(path.as_str().strip_suffix(super::expression::PROTOTYPE));
            if let Some(rule) = self.rule_at(path).filter(|rule| rule.is_goal()) {
                is_conditional |= !rule.known_while.is_empty();
                let value = if deleting { rule.absent.as_ref() } else { Some(value) };
                goal.extend(value.map(|value| (path.clone(), value.clone())));
            }
            for rule in self.digests_of(path) {
                for mut bindings in rule.digest_of.iter().filter_map(|input| input.matches(path)) {
                    bindings.truncate(rule.pattern.stars());
                    let inputs = digested.entry((&rule.pattern, bindings)).or_default();
                    if inputs.last().is_none_or(|(last, _)| *last != path) {
                        inputs.push((path, value));
                    }
                }
            }
        }
        if !deleting {
            if is_conditional {
                self.suspend(&mut goal);
            }
            self.add_digests(digested, &mut goal);
            // Nobody has asked a machine that is to be off for the programs of its fleet.
            if cfg.get("/physState").and_then(Value::as_str) == Some("POWER_OFF") {
                goal.retain(|path, _| {
                    module_at(path, "program").or(module_at(path, "configured")).is_none()
                });
            }
        }
        if !observed.is_empty() {
            goal.retain(|path, _| {
                resource::split(path.as_str()).is_none_or(|it| !observed.contains(it.0))
            });
        }
        goal
    }

    /// Takes from a goal what cannot be known where the rest of it holds.
    fn suspend(&self, goal: &mut Goal) {
        let mut suspended = BTreeSet::new();
        loop {
            let is_moot = |path: &&Path| {
                self.known_while(path).any(|(cause, allowed)| {
                    suspended.contains(&cause)
                        || goal.get(&cause).is_some_and(|wanted| !allowed.contains(wanted))
                })
            };
            let moot: Vec<Path> = goal.keys().filter(is_moot).cloned().collect();
            if moot.is_empty() {
                return;
            }
            goal.retain(|path, _| !moot.contains(path));
            suspended.extend(moot);
        }
    }

    /// The values at which an object is absent, of all paths that have one and hold no stars.
    pub fn absent(&self) -> Goal {
        let left = self.rules().filter_map(|rule| {
            let path = rule.pattern.bind(&Bindings::new())?;
            Some((path, rule.absent.clone()?))
        });
        left.collect()
    }

    /// The rules of the goals that depend on a Cfg path: its own, and the digests that include it.
    pub(crate) fn goals_of<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a PathRule> {
        let includes =
            |rule: &&PathRule| rule.digest_of.iter().any(|it| it.matches(path).is_some());
        self.rule_at(path)
            .filter(|it| it.is_goal())
            .into_iter()
            .chain(self.digests_of(path).filter(includes))
    }

    /// The rules of which a Cfg path may be an input.
    fn digests_of<'a>(&'a self, path: &Path) -> impl Iterator<Item = &'a PathRule> {
        let rules = self.rules.get(head(path.as_str())).into_iter().flatten();
        rules.filter(|rule| !rule.digest_of.is_empty())
    }

    fn add_digests(&self, digested: BTreeMap<(&Pattern, Bindings), Inputs<'_>>, goal: &mut Goal) {
        for ((pattern, bindings), inputs) in digested {
            let Some(path) = pattern.bind(&bindings) else { continue };
            let Some(rule) = self.rule_at(&path) else { continue };
            let contradicted = rule.known_while.iter().any(|condition| {
                let path = condition.pattern.bind(&bindings);
                let wanted = path.and_then(|path| goal.get(&path));
                wanted.is_none_or(|wanted| !condition.allowed.contains(wanted))
            });
            if !contradicted {
                goal.insert(path, digest(&inputs));
            }
        }
    }

    /// The paths of `dsc` that an observation of `path` makes unknown: those whose condition the
    /// value makes false, and in turn those that depend on them. `path` itself is not among them.
    pub fn forgotten_by(&self, dsc: &Dsc, path: &Path, value: Option<&Value>) -> BTreeSet<Path> {
        let mut forgotten = BTreeSet::new();
        if !self.causes.contains(head(path.as_str())) {
            return forgotten;
        }
        let mut frontier = vec![(path.clone(), value.cloned())];
        while let Some((cause, value)) = frontier.pop() {
            for dependent in self.made_unknown(dsc, &cause, value.as_ref()) {
                if dependent != *path && forgotten.insert(dependent.clone()) {
                    frontier.push((dependent, None));
                }
            }
        }
        forgotten
    }

    /// The known paths of which `cause` holding `value` makes a condition false.
    fn made_unknown(&self, dsc: &Dsc, cause: &Path, value: Option<&Value>) -> Vec<Path> {
        let mut paths = Vec::new();
        for rule in self.rules() {
            for condition in &rule.known_while {
                if head(condition.pattern.as_str()) != head(cause.as_str()) {
                    continue;
                }
                if value.is_some_and(|value| condition.allowed.contains(value)) {
                    continue;
                }
                let Some(bindings) = condition.pattern.matches(cause) else { continue };
                if bindings.len() == rule.pattern.stars() {
                    paths.extend(rule.pattern.bind(&bindings));
                } else {
                    let depends = |path: &&Path| {
                        rule.pattern.matches(path).is_some_and(|all| all.starts_with(&bindings))
                    };
                    paths.extend(dsc.iter().map(|(path, _)| path).filter(depends).cloned());
                }
            }
        }
        paths.retain(|path| dsc.value(path.as_str()).is_some());
        paths
    }

    /// Whether a reader must not show what is held at `path`: a condition of it was seen, and does
    /// not hold now. A condition of which nothing was ever seen hides nothing.
    pub fn is_hidden(&self, dsc: &Dsc, path: &Path) -> bool {
        let Some(rule) = self.rule_at(path) else { return false };
        // Every read comes here, so unlike `known_while` this interns no paths.
        rule.known_while.iter().any(|condition| {
            let stars = rule.pattern.segments().zip(path.segments()).filter(|it| it.0 == "*");
            let cause = condition.pattern.fill(stars.map(|it| it.1));
            cause.and_then(|it| dsc.get(&it)).is_some_and(|seen| {
                !seen.value.as_ref().is_some_and(|it| condition.allowed.contains(it))
            })
        })
    }

    /// The conditions under which `path` is known: other paths, each with the values it must have.
    pub(crate) fn known_while(
        &self,
        path: &Path,
    ) -> impl Iterator<Item = (Path, &BTreeSet<Value>)> {
        let rule = self.rule_at(path).filter(|rule| !rule.known_while.is_empty());
        let bound = rule.and_then(|rule| Some((rule, rule.pattern.matches(path)?)));
        bound.into_iter().flat_map(|(rule, bindings)| {
            rule.known_while.iter().filter_map(move |condition| {
                Some((condition.pattern.bind(&bindings)?, &condition.allowed))
            })
        })
    }
}

impl Tree {
    /// The rule of the path with these segments; `None` is past the last one.
    fn find(&self, rest: Option<&str>) -> Option<usize> {
        let Some(rest) = rest else { return self.rule };
        let (segment, after) = super::path::split_first(rest);
        let named = self.named.get(segment).and_then(|tree| tree.find(after));
        named.or_else(|| self.star.as_ref()?.find(after))
    }
}

impl PathRule {
    /// Whether a Cfg value of the path is something to reach, not only an input.
    pub fn is_goal(&self) -> bool {
        self.discovered || self.changed_from.is_some()
    }

    /// Whether it is something to reach that no module changes: it is so by itself, or not at all.
    pub fn is_left_alone(&self) -> bool {
        self.discovered && self.changed_from.is_none() && self.set_by == SetBy::User
    }

    /// The pattern with the segments of a path in the place of its stars.
    fn like(&self, path: &Path) -> String {
        let own = self.pattern.as_str().split('/').skip(1);
        let theirs = path.segments().map(Some).chain(std::iter::repeat(None));
        let segments = own.zip(theirs).map(|(own, theirs)| match (own, theirs) {
            ("*", Some(theirs)) => format!("/{theirs}"),
            _ => format!("/{own}"),
        });
        segments.collect()
    }
}

fn head(path: &str) -> &str {
    super::path::split_first(&path[1..]).0
}
