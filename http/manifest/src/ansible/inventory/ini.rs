//! Reads an inventory in the INI format.

use std::rc::Rc;

use kraken_engine::model::nodeset::NODESET_NAMES_MAX;
use kraken_template::jinja::{self, Data, Scope};

use super::Inventory;
use crate::ansible::yaml::Yaml;

/// Has no variables.
struct Empty;

impl Scope for Empty {
    fn variable(&self, _: &str) -> Option<Data> {
        None
    }
}

/// A value is a literal of Python if it reads as one, and otherwise a string.
fn value(typed: &str) -> Yaml {
    let mut quote = None;
    let outside = typed.chars().filter(|c| {
        let was_inside = quote.is_some();
        if matches!(c, '"' | '\'') && quote.is_none_or(|it| it == *c) {
            quote = quote.xor(Some(*c));
        }
        !was_inside && quote.is_none()
    });
    let outside: String = outside.collect();
    let code = outside.split('#').next().unwrap_or_default();
    let typed_code = typed.strip_suffix(&outside[code.len()..]).unwrap_or(typed);
    let is_literal = |word: &str| {
        let digits = word.strip_prefix('-').unwrap_or(word);
        matches!(word, "" | "True" | "False" | "None")
            || digits.starts_with(|c: char| c.is_ascii_digit())
                && digits.matches('.').count() < 2
                && !digits.contains(['-', '+', '*', '/', '%', '~', '<', '>', '=', '|'])
    };
    let is_literal =
        code.split(|c: char| c.is_whitespace() || "[](){},:".contains(c)).all(is_literal);
    let read = is_literal.then(|| {
        let scope: Rc<dyn Scope> = Rc::new(Empty);
        // A list needs no brackets, and `1,2` is one.
        jinja::expression(&format!("({typed_code})"), &scope)
            .ok()
            .filter(|_| !typed_code.trim().is_empty())
    });
    read.flatten().map_or_else(|| typed.into(), |it| Yaml::of_data(&it))
}

/// The hosts of a name with ranges such as `[01:20]`, `[a:f]` or `[0:9:2]`.
pub(super) fn expand(pattern: &str) -> Result<Vec<String>, String> {
    let Some((head, rest)) = pattern.split_once('[') else { return Ok(vec![pattern.to_owned()]) };
    let invalid = || format!("{pattern} has an invalid range; write it as in web[01:20]");
    let (range, tail) = rest.split_once(']').ok_or_else(invalid)?;
    let (first, last, step) = match range.split(':').collect::<Vec<_>>()[..] {
        [first, last] => (first, last, 1),
        [first, last, step] => {
            (first, last, step.parse().ok().filter(|it| *it > 0).ok_or_else(invalid)?)
        }
        _ => return Err(invalid()),
    };
    let width = if first.starts_with('0') { first.len() } else { 0 };
    let parts: Vec<String> =
        if let (Ok(first), Ok(last)) = (first.parse::<u32>(), last.parse::<u32>()) {
            (first..=last)
                .step_by(step)
                .take(NODESET_NAMES_MAX + 1)
                .map(|it| format!("{it:0width$}"))
                .collect()
        } else {
            let [first, last] =
                [first, last].map(|it| it.parse().ok().filter(char::is_ascii_alphabetic));
            let (first, last) = first.zip(last).ok_or_else(invalid)?;
            (first..=last).step_by(step).map(String::from).collect()
        };
    let tails = expand(tail)?;
    if parts.is_empty() || parts.len() * tails.len() > NODESET_NAMES_MAX {
        return Err(format!("{pattern} must stand for 1 to {NODESET_NAMES_MAX} hosts"));
    }
    Ok(parts
        .iter()
        .flat_map(|part| tails.iter().map(move |it| format!("{head}{part}{it}")))
        .collect())
}

fn read_line(
    inventory: &mut Inventory,
    (group, section): (&str, &str),
    line: &str,
) -> Result<(), String> {
    // The line is not quoted in errors, as it may hold a password.
    let no_pair = || "expected a variable as NAME=VALUE".to_owned();
    if section == "vars" {
        let (name, typed) = line.split_once('=').ok_or_else(no_pair)?;
        inventory.set_variable(group, name.trim(), value(typed.trim()));
        return Ok(());
    }
    let words = shlex::split(line).ok_or("a quote is not closed")?;
    let Some((name, rest)) = words.split_first() else { return Ok(()) };
    if section == "children" {
        inventory.add_child(group, name);
        return Ok(());
    }
    let pairs = rest.iter().map(|it| it.split_once('=').map(|(name, typed)| (name, value(typed))));
    inventory.add_hosts(
        group,
        name,
        &Yaml::map(pairs.collect::<Option<Vec<_>>>().ok_or_else(no_pair)?),
    )
}

fn is_word(text: &str) -> bool {
    !text.contains([' ', '\t', '"', '\''])
}

/// An error has its line.
pub(super) fn read(inventory: &mut Inventory, text: &str) -> Result<(), (u64, String)> {
    let mut section = ("ungrouped", "hosts");
    // Ansible adds a child that has no section yet when that comes, which decides their order.
    let mut pending = Vec::<(&str, &str)>::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        let code = line.split('#').next().unwrap_or_default().trim_end();
        match code.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
            _ if code.is_empty() || line.starts_with(';') => {}
            Some(header) => {
                section = header.split_once(':').unwrap_or((header, "hosts"));
                if !matches!(section.1, "hosts" | "vars" | "children") {
                    return Err((number, format!("[{header}] must end in :vars or :children")));
                }
                inventory.group(section.0);
                let is_defined = |it: &mut (&str, &str)| it.1 == section.0 && section.1 != "vars";
                pending.extract_if(.., is_defined).for_each(|it| inventory.add_child(it.0, it.1));
            }
            None if section.1 == "children"
                && is_word(code)
                && !inventory.groups.contains_key(code) =>
            {
                pending.push((section.0, code));
            }
            None => read_line(inventory, section, line).map_err(|why| (number, why))?,
        }
    }
    for (group, child) in pending {
        inventory.add_child(group, child);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ansible::yaml::Kind;

    #[test]
    fn values_have_the_types_that_ansible_gives_them() {
        for (typed, expected) in [
            ("22", Kind::Int(22).into()),
            ("22 # ssh", Kind::Int(22).into()),
            ("True", Yaml::from(true)),
            ("'a b'", "a b".into()),
            ("['a', 'b']", Yaml::from_iter(["a", "b"])),
        ] {
            assert_eq!(value(typed), expected, "{typed}");
        }
        for typed in ["true", "no", "0644", "10.0.0.1", "2024-01-01", "1+1", "{{ a }}", "a # b", ""]
        {
            assert_eq!(value(typed), typed.into());
        }
    }
}
