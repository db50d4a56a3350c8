//! Checks the rules for resources on any type, on the real system. It changes the sample instance,
//! and removes it at the end.
//!
//! All comparisons use the output of the author's own command, and not the module's `observe`.

mod node;

use serde::Deserialize;
use serde_json::Value as Json;

use self::node::{Node, Write};
use super::{ResourceType, Values};
use crate::module::Factory;

/// What an author supplies.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Samples {
    /// The key of the instance, which must not exist.
    pub name: String,
    /// Two sets of settings with the same keys and identity. Equal values are always declared.
    pub samples: [Values; 2],
    /// A shell command that prints the instance with the system's own tools. `$DATA` is the
    /// module's folder.
    pub show: String,
    /// Whether instances exist only through Kraken, as services do, so that none can be taken over.
    #[serde(default)]
    pub created_only: bool,
    /// Whether instances act only when a resource that they follow changes, as hooks do.
    #[serde(default)]
    pub refresh_only: bool,
}

/// Runs all checks, calls `passed` with the name of each, and returns the first broken rule.
pub async fn check(
    factory: Factory,
    config: Json,
    samples: &Samples,
    mut passed: impl FnMut(&str),
) -> Result<(), String> {
    let of = ResourceType::of_manifest(factory.manifest())
        .ok_or("the module declares no resource type")?;
    if !samples.samples[0].keys().eq(samples.samples[1].keys()) {
        return Err("the two samples need the same keys".to_owned());
    }
    let mut trial =
        Trial { node: Node::start(factory, config, of, samples).await?, samples: &samples.samples };
    if samples.refresh_only {
        let rule = "act once after a change, and never otherwise";
        Box::pin(trial.refreshes()).await.map_err(|why| format!("{rule}: {why}"))?;
        passed(rule);
        return Ok(());
    }
    // A command that has run cannot be made absent.
    let is_removable = !(samples.created_only && trial.node.of.irreversible);
    if is_removable && !trial.node.preview(Write::Set(&trial.absent())).await?.is_equal() {
        return Err(format!(
            "{} exists already; choose a name that is safe to remove",
            samples.name
        ));
    }
    let all = async {
        let mut done = |rule: &str, result: Result<(), String>| {
            result.map(|()| passed(rule)).map_err(|why| format!("{rule}: {why}"))
        };
        done("create, undo and leave", Box::pin(trial.creates()).await)?;
        if samples.created_only {
            return done("observe, change and undo", Box::pin(trial.changes()).await);
        }
        for keys in trial.subsets() {
            let rule = format!("take over [{}], repair, rename and undo", keys.join(", "));
            done(&rule, Box::pin(trial.takes_over(&keys)).await)?;
        }
        done("leave what existed; remove it and undo that", Box::pin(trial.removes()).await)
    };
    let result = all.await;
    result.and(if samples.created_only {
        trial.node.write(Write::Leave).await
    } else {
        trial.node.by_hand(&trial.absent()).await
    })
}

struct Trial<'a> {
    node: Node,
    samples: &'a [Values; 2],
}

fn with(values: &Values, key: &str, value: &str) -> Values {
    values.clone().into_iter().chain([(key.to_owned(), value.into())]).collect()
}

impl Trial<'_> {
    fn absent(&self) -> Values {
        let mut values = self.samples[0].clone();
        values.retain(|key, value| {
            self.samples[1].get(key) == Some(value)
                || self.node.of.setting_at(key).is_some_and(|it| it.identity || it.parameter)
        });
        with(&values, "state", &self.node.of.states[1])
    }

    /// Each differing setting alone, and all of them.
    fn subsets(&self) -> Vec<Vec<String>> {
        let [first, second] = self.samples;
        let all: Vec<String> =
            first.keys().filter(|it| first.get(*it) != second.get(*it)).cloned().collect();
        let mut subsets: Vec<_> =
            all.iter().map(|it| vec![it.clone()]).chain([all.clone()]).collect();
        subsets.dedup();
        subsets
    }

    async fn creates(&mut self) -> Result<(), String> {
        let (node, first) = (&mut self.node, &self.samples[0]);
        let nothing = node.show().await?;
        node.write(Write::Set(first)).await?;
        let created = node.show().await?;
        if created == nothing {
            return Err(format!("show prints the same before and after creating it: {created:?}"));
        }
        if node.of.irreversible {
            return node.write(Write::Leave).await;
        }
        node.write(Write::Undo(None)).await?;
        node.expect(&nothing, "after the undo").await?;
        node.write(Write::Set(&with(first, "onLeave", "REMOVE"))).await?;
        node.write(Write::Leave).await?;
        // What is removed may leave traces, such as a kernel's value.
        let absent = self.absent();
        let rest = self.node.preview(Write::Set(&absent)).await?;
        if rest.is_equal() {
            Ok(())
        } else {
            Err(format!("after leaving, {}", rest.differences.join("; ")))
        }
    }

    async fn refreshes(&mut self) -> Result<(), String> {
        let node = &mut self.node;
        for values in self.samples {
            let before = node.show().await?;
            node.write(Write::Set(values)).await?;
            node.expect(&before, "after declaring it").await?;
            node.notify()?;
            node.write(Write::Observe(values)).await?;
            node.expect(&before, "in observe mode").await?;
            node.write(Write::Set(values)).await?;
            if node.show().await? == before {
                return Err(format!("show prints the same before and after a change: {before:?}"));
            }
        }
        let last = node.show().await?;
        node.write(Write::Undo(None)).await?;
        node.expect(&last, "after the undo").await
    }

    async fn changes(&mut self) -> Result<(), String> {
        let (node, [first, second]) = (&mut self.node, self.samples);
        node.write(Write::Set(first)).await?;
        let original = node.show().await?;
        node.write(Write::Observe(second)).await?;
        node.expect(&original, "in observe mode").await?;
        node.write(Write::Set(second)).await?;
        if node.show().await? == original {
            return Err(format!("show prints the same for both samples: {original:?}"));
        }
        node.write(Write::Undo(Some(first))).await?;
        if node.of.irreversible { Ok(()) } else { node.expect(&original, "after the undo").await }
    }

    async fn takes_over(&mut self, keys: &[String]) -> Result<(), String> {
        let (node, [first, second]) = (&mut self.node, self.samples);
        let changed = second
            .iter()
            .filter(|it| keys.contains(it.0))
            .map(|(key, it)| (key.clone(), it.clone()));
        let mut declared: Values = first.clone().into_iter().chain(changed).collect();
        node.by_hand(&declared).await?;
        let expected = node.show().await?;
        node.by_hand(first).await?;
        let original = node.show().await?;
        if expected == original && !keys.is_empty() {
            return Err(format!("show prints the same for both samples: {original:?}"));
        }
        let of = node.of.clone();
        declared.retain(|key, _| {
            keys.contains(key)
                || first.get(key) == second.get(key)
                || of.setting_at(key).is_some_and(|it| it.identity || it.required || it.parameter)
        });

        node.write(Write::Observe(&declared)).await?;
        node.expect(&original, "in observe mode").await?;
        node.write(Write::Set(&declared)).await?;
        node.expect(&expected, "with the other settings undeclared").await?;
        node.by_hand(first).await?;
        node.converge().await?;
        node.expect(&expected, "after repairing drift").await?;
        node.write(Write::Rename(&declared)).await?;
        node.expect(&expected, "after renaming its key").await?;
        node.write(Write::Undo(None)).await?;
        let is_final = of.irreversible
            || keys.iter().any(|it| of.setting_at(it).is_some_and(|it| it.irreversible));
        if is_final { Ok(()) } else { node.expect(&original, "after the undo").await }
    }

    async fn removes(&mut self) -> Result<(), String> {
        // A setting that cannot be restored may come back with its latest value.
        let (absent, second) = (self.absent(), &self.samples[1]);
        let node = &mut self.node;
        if node.of.irreversible {
            return Ok(());
        }
        node.by_hand(second).await?;
        let original = node.show().await?;
        node.write(Write::Set(&with(second, "onLeave", "REMOVE"))).await?;
        node.write(Write::Leave).await?;
        node.expect(&original, "after leaving").await?;
        for write in [Write::Set(&absent), Write::Observe(&absent), Write::Undo(None)] {
            node.write(write).await?;
        }
        node.expect(&original, "after an undo in observe mode").await?;
        for earlier in [None, Some(second)] {
            node.write(Write::Set(&absent)).await?;
            node.write(Write::Undo(earlier)).await?;
            node.expect(&original, "after undoing its removal").await?;
        }
        Ok(())
    }
}
