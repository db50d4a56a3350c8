//! What a place must be like, in the words of Krake.

use std::{cmp::Ordering, str::FromStr};

use crate::model::{id::Name, object::Labels};

/// `location in (DE, SK)`. A missing label meets none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OfLabel {
    label: Name,
    values: Vec<String>,
    is_among: bool,
}

/// `load < 0.8`, of the value as it was measured.
#[derive(Debug, Clone, PartialEq)]
pub struct OfMetric {
    /// The metric.
    pub metric: Name,
    allowed: &'static [Ordering],
    bound: f64,
}

const LESS: Ordering = Ordering::Less;
const EQUAL: Ordering = Ordering::Equal;
const GREATER: Ordering = Ordering::Greater;
/// No spelling comes after one that it begins with.
const COMPARISONS: [(&[&str], &[Ordering]); 6] = [
    (&["<=", "=<", "lte ", "less than or equal "], &[LESS, EQUAL]),
    (&[">=", "=>", "gte ", "greater than or equal "], &[GREATER, EQUAL]),
    (&["<", "lt ", "less than "], &[LESS]),
    (&[">", "gt ", "greater than "], &[GREATER]),
    (&["!=", "is not "], &[LESS, GREATER]),
    (&["==", "=", "is "], &[EQUAL]),
];

/// The name at the beginning, and the rest.
fn subject(text: &str) -> Option<(Name, &str)> {
    let text = text.trim();
    let (name, rest) = text.split_at(text.find([' ', '=', '!', '<', '>'])?);
    Some((Name::new(name).ok()?, rest.trim_start()))
}

fn comparison(text: &str) -> Option<(&'static [Ordering], &str)> {
    COMPARISONS.iter().find_map(|(spellings, allowed)| {
        Some((*allowed, spellings.iter().find_map(|it| text.strip_prefix(it))?.trim()))
    })
}

impl OfLabel {
    fn read(text: &str) -> Option<Self> {
        let (label, rest) = subject(text)?;
        let (is_among, values) = match comparison(rest) {
            Some(([EQUAL], value)) => (true, vec![value]),
            Some(([LESS, GREATER], value)) => (false, vec![value]),
            Some(_) => return None,
            None => {
                let list =
                    rest.strip_prefix("not ").unwrap_or(rest).trim_start().strip_prefix("in")?;
                let list = list.trim_start().strip_prefix('(')?.strip_suffix(')')?;
                (!rest.starts_with("not "), list.split_terminator(',').map(str::trim).collect())
            }
        };
        let is_word = |value: &&str| {
            !value.is_empty() && !value.contains([' ', ',', '=', '(', ')', '"', '\''])
        };
        (!values.is_empty() && values.iter().all(is_word)).then(|| Self {
            label,
            values: values.into_iter().map(str::to_owned).collect(),
            is_among,
        })
    }

    /// Whether labels meet it.
    pub fn holds(&self, labels: &Labels) -> bool {
        labels.get(&self.label).is_some_and(|value| self.values.contains(value) == self.is_among)
    }
}

impl OfMetric {
    /// Whether a value meets it.
    pub fn holds(&self, value: f64) -> bool {
        value.partial_cmp(&self.bound).is_some_and(|order| self.allowed.contains(&order))
    }
}

impl FromStr for OfLabel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::read(text).ok_or_else(|| {
            format!(r#"{text:?} is no constraint: write "rack = r1", or "rack not in (r1, r2)""#)
        })
    }
}

impl FromStr for OfMetric {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let read = subject(text).and_then(|(metric, rest)| {
            let (allowed, bound) = comparison(rest)?;
            Some(Self {
                metric,
                allowed,
                bound: bound.parse().ok().filter(|it: &f64| it.is_finite())?,
            })
        });
        read.ok_or_else(|| format!(r#"{text:?} is no constraint: write "load < 0.8""#))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_of_a_label_means_what_it_says() {
        let holds = |text: &str| {
            text.parse::<OfLabel>()
                .ok()
                .map(|it| it.holds(&[(Name::constant("at"), "DE".to_owned())].into()))
        };
        for (texts, expected) in [
            (
                "at=DE|at == DE|at is DE|at in (SK, DE)|at in(DE,)|at != SK|at not in (SK)",
                Some(true),
            ),
            ("at = SK|at is not DE|at not in (DE, SK)|other != DE|other not in (DE)", Some(false)),
            ("at|at =|at < 3|at in DE|at in (DE|at in ()|at=DE,b=c|at is  not DE|= DE", None),
        ] {
            texts.split('|').for_each(|text| assert_eq!(holds(text), expected, "{text}"));
        }
    }

    #[test]
    fn each_spelling_of_a_comparison_means_what_it_says() {
        for (spellings, allowed) in COMPARISONS {
            for spelling in spellings {
                let read: OfMetric = format!("load {spelling}2").parse().unwrap();
                assert_eq!(
                    [1.0, 2.0, 3.0].map(|it| read.holds(it)),
                    [LESS, EQUAL, GREATER].map(|it| allowed.contains(&it))
                );
            }
        }
        assert!(
            ["load < much", "load < NaN", "load 3"]
                .iter()
                .all(|it| it.parse::<OfMetric>().is_err())
        );
    }
}
