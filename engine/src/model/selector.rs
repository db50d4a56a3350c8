//! Selectors choose objects by their labels: `rack=r1,role!=gw`.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::model::{id::Name, object::Labels};

/// Most requirements of one selector.
pub const REQUIREMENTS_MAX: usize = 16;

/// A text is not a selector.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct InvalidSelector {
    part: String,
}

impl fmt::Display for InvalidSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = &self.part;
        write!(
            f,
            "{part:?} is not part of a selector: write label=value, label!=value, label or !label"
        )?;
        if set_parts(part).is_some() {
            f.write_str("; label in (a,b) needs its `)`, and works only in commands and queries")?;
        }
        Ok(())
    }
}

/// A conjunction of requirements on labels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Selector(Vec<Requirement>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Requirement {
    Is(Name, String),
    IsNot(Name, String),
    Has(Name),
    HasNot(Name),
    In(Name, Vec<String>),
}

impl Selector {
    /// Reads one that may also have `label in (a,b)` and `label notin (a,b)`. Earlier releases
    /// cannot read those, so a selector with [sets](Self::has_sets) is never stored.
    pub fn with_sets(text: &str) -> Result<Self, InvalidSelector> {
        let (mut requirements, mut rest) = (Vec::new(), Some(text));
        while let Some(text) = rest {
            let invalid = || InvalidSelector { part: text.trim().to_owned() };
            if let Some((name, is_in, list)) = set_parts(text) {
                let (list, after) = list.split_once(')').ok_or_else(invalid)?;
                let values: Vec<String> = list.split(',').map(|it| it.trim().to_owned()).collect();
                rest = after.trim_start().strip_prefix(',');
                // An unset shell variable must not choose everything.
                if values.iter().any(String::is_empty) || rest.is_none() && !after.trim().is_empty()
                {
                    return Err(invalid());
                }
                if is_in {
                    requirements.push(Requirement::In(name, values));
                } else {
                    requirements
                        .extend(values.into_iter().map(|it| Requirement::IsNot(name.clone(), it)));
                }
            } else {
                let (part, after) = text.split_once(',').unzip();
                requirements.push(requirement(part.unwrap_or(text).trim())?);
                rest = after;
            }
        }
        if requirements.len() > REQUIREMENTS_MAX {
            return Err(InvalidSelector { part: text.to_owned() });
        }
        Ok(Self(requirements))
    }

    /// Whether it has `label in (a,b)`.
    pub fn has_sets(&self) -> bool {
        self.0.iter().any(|it| matches!(it, Requirement::In(..)))
    }

    /// Whether it has all the requirements of another, and so matches nothing that the other does
    /// not.
    pub fn implies(&self, other: &Self) -> bool {
        other.0.iter().all(|requirement| self.0.contains(requirement))
    }

    /// The label of each requirement, with the value that it is compared to.
    pub fn terms(&self) -> impl Iterator<Item = (&Name, Option<&str>)> {
        self.0.iter().map(|requirement| match requirement {
            Requirement::Is(name, value) | Requirement::IsNot(name, value) => {
                (name, Some(value.as_str()))
            }
            Requirement::Has(name) | Requirement::HasNot(name) | Requirement::In(name, _) => {
                (name, None)
            }
        })
    }

    /// Refuses requirements that are joined by something other than a comma, as in `role=a rack=b`.
    /// Parsing accepts them as one value, because stored selectors must still load.
    pub fn check_separators(&self) -> Result<(), String> {
        let is_separator = |c: char| c.is_whitespace() || ";&|".contains(c);
        let is_joined = |value: &str| {
            let mut rest = value.split(is_separator).skip(1);
            rest.any(|word| word.contains('=') || word.starts_with('!'))
        };
        if self.terms().filter_map(|(_, value)| value).any(is_joined) {
            let text = self.to_string();
            return Err(format!(
                "{text:?} is not a selector: separate requirements with commas, as in role=a,rack=b"
            ));
        }
        Ok(())
    }

    /// Whether labels meet every requirement. A label that is absent differs from every value.
    pub fn matches(&self, labels: &Labels) -> bool {
        self.0.iter().all(|requirement| match requirement {
            Requirement::Is(name, value) => labels.get(name) == Some(value),
            Requirement::IsNot(name, value) => labels.get(name) != Some(value),
            Requirement::Has(name) => labels.contains_key(name),
            Requirement::HasNot(name) => !labels.contains_key(name),
            Requirement::In(name, values) => labels.get(name).is_some_and(|it| values.contains(it)),
        })
    }
}

impl FromStr for Selector {
    type Err = InvalidSelector;
    fn from_str(text: &str) -> Result<Self, InvalidSelector> {
        let requirements = text.split(',').map(|part| requirement(part.trim()));
        let requirements: Vec<Requirement> = requirements.collect::<Result<_, _>>()?;
        if requirements.len() > REQUIREMENTS_MAX {
            return Err(InvalidSelector { part: text.to_owned() });
        }
        Ok(Self(requirements))
    }
}

/// Of a text that begins with `label in (` or `label notin (`: the label, whether it is `in`, and
/// the rest.
fn set_parts(text: &str) -> Option<(Name, bool, &str)> {
    let (head, rest) = text.split_once('(')?;
    let (name, operator) = head.trim().split_once(char::is_whitespace)?;
    let is_in = [("in", true), ("notin", false)].into_iter().find(|it| it.0 == operator.trim())?.1;
    Some((Name::new(name).ok()?, is_in, rest))
}

fn requirement(part: &str) -> Result<Requirement, InvalidSelector> {
    let name =
        |text: &str| Name::new(text.trim()).map_err(|_| InvalidSelector { part: part.to_owned() });
    if let Some((label, value)) = part.split_once("!=") {
        Ok(Requirement::IsNot(name(label)?, value.trim().to_owned()))
    } else if let Some((label, value)) = part.split_once('=') {
        let value = value.strip_prefix('=').unwrap_or(value);
        Ok(Requirement::Is(name(label)?, value.trim().to_owned()))
    } else if let Some(label) = part.strip_prefix('!') {
        Ok(Requirement::HasNot(name(label)?))
    } else {
        Ok(Requirement::Has(name(part)?))
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, requirement) in self.0.iter().enumerate() {
            if index > 0 {
                f.write_str(",")?;
            }
            match requirement {
                Requirement::Is(name, value) => write!(f, "{name}={value}")?,
                Requirement::IsNot(name, value) => write!(f, "{name}!={value}")?,
                Requirement::Has(name) => write!(f, "{name}")?,
                Requirement::HasNot(name) => write!(f, "!{name}")?,
                Requirement::In(name, values) => write!(f, "{name} in ({})", values.join(","))?,
            }
        }
        Ok(())
    }
}

impl TryFrom<String> for Selector {
    type Error = InvalidSelector;
    fn try_from(text: String) -> Result<Self, InvalidSelector> {
        text.parse()
    }
}

impl From<Selector> for String {
    fn from(selector: Selector) -> Self {
        selector.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_selects_what_it_says() {
        let labels: Labels = [("rack", "r1"), ("role", "web")]
            .map(|(k, v)| (Name::new(k).unwrap(), v.into()))
            .into();
        for (text, expected) in [
            ("rack=r1", true),
            ("rack==r1", true),
            ("rack=r2", false),
            ("rack=r1,role!=gw", true),
            ("rack!=r1", false),
            ("zone!=z1", true),
            ("rack", true),
            ("!rack", false),
            ("!zone, role=web", true),
        ] {
            let selector: Selector = text.parse().unwrap();
            assert_eq!(selector.matches(&labels), expected, "{text}");
            assert_eq!(selector.to_string().parse::<Selector>().unwrap(), selector);
        }
    }

    #[test]
    fn requirements_without_a_comma_load_but_fail_the_check() {
        let passes = |text: &str| text.parse::<Selector>().unwrap().check_separators().is_ok();
        for text in ["a=b c=d", "a!=b\tc=d", "a=b !c", "a=b;c=d", "a=b&&c=d", "a=b or a = c"] {
            assert!(!passes(text), "{text}");
        }
        for text in ["a=b, c=d", "a = b", "room=hall 2", "team=r&d", "key=YQ==", "a="] {
            assert!(passes(text), "{text}");
        }
    }

    #[test]
    fn sets_select_any_of_their_values_and_are_never_read_from_storage() {
        let labels: Labels = [(Name::constant("rack"), "r1".to_owned())].into();
        for (text, expected) in [
            ("rack in (r1,r2)", Some(true)),
            ("rack in(r2 , r3)", Some(false)),
            ("!zone, rack  in (r1) ,rack", Some(true)),
            ("rack notin (r1,r2)", Some(false)),
            ("zone notin (z1),rack in (r1)", Some(true)),
            ("rack in (r1", None),
            ("rack notin ()", None),
            ("rack in (r1) zone", None),
            ("rack in (r1),", None),
        ] {
            let read = Selector::with_sets(text).ok();
            assert_eq!(read.as_ref().map(|it| it.matches(&labels)), expected, "{text}");
            assert!(read.is_none_or(|it| Selector::with_sets(&it.to_string()) == Ok(it)), "{text}");
            assert!(text.parse::<Selector>().is_err(), "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn sets_do_not_change_how_other_selectors_are_read(
            text in "([ab=!,() é]| in | notin ){0,12}",
        ) {
            let with_sets = Selector::with_sets(&text);
            if let Ok(plain) = text.parse::<Selector>() {
                proptest::prop_assert_eq!(with_sets, Ok(plain));
            }
        }
    }

    #[test]
    fn nonsense_is_refused() {
        for text in ["", "=x", "a=b,,c=d", "a b=c", "!"] {
            assert!(text.parse::<Selector>().is_err(), "{text}");
        }
    }
}
