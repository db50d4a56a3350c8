//! Turns `set_fact`, `assert` and `fail` into variables. A node evaluates those when they are read,
//! so their inputs must keep the values that they have now.

use super::{Walk, place};
use crate::ansible::{
    task::{Context, Task},
    variables::{Level, braces, earlier_value, expression, grouped},
    yaml::Yaml,
};

/// The operands of a condition that has only `and` at its top.
fn operands(condition: &str) -> Vec<String> {
    let is_whole = |it: &&str| {
        let count = |c| it.matches(c).count();
        count('(') == count(')')
            && count('[') == count(']')
            && count('\'') % 2 + count('"') % 2 == 0
    };
    let parts: Vec<&str> = condition.split(" and ").map(str::trim).collect();
    let has_others = condition.split_whitespace().any(|it| matches!(it, "or" | "if"));
    let parts = if parts.iter().all(is_whole) && !has_others { parts } else { vec![condition] };
    parts.into_iter().map(str::to_owned).collect()
}

/// An expression with another in place of a variable. Strings, fields and the names of arguments
/// stay.
fn replaced(code: &str, name: &str, by: &str) -> String {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let (mut out, mut done) = (String::new(), 0);
    for (at, _) in code.match_indices(name) {
        let (before, after) = (&code[..at], &code[at + name.len()..]);
        let quote = before.chars().fold(None, |open, c| match open {
            None if matches!(c, '"' | '\'') => Some(c),
            _ => open.filter(|it| *it != c),
        });
        let is_argument = after.starts_with('=') && !after.starts_with("==");
        let is_part = before.ends_with(|c| is_word(c) || c == '.') || after.starts_with(is_word);
        if quote.is_none() && !is_argument && !is_part {
            out.extend([&code[done..at], by]);
            done = at + name.len();
        }
    }
    out + &code[done..]
}

impl Walk<'_> {
    pub(super) fn set_facts(&mut self, task: &Task, context: &Context) {
        let here = place(context, &task.written);
        for (name, value) in task.args.entries().filter(|it| it.0 != "cacheable") {
            if Yaml::from(name).is_template() {
                if self.spread(task, context).is_none() {
                    self.lose_variables(context, &task.written, "the name of one is computed");
                }
            } else if let Err(why) = self.set_fact(name, value, context) {
                self.leave(context, &task.written, format!("set_fact of {name}: {why}"));
                self.set_unknown(name, format!("is set at {here}"));
            }
        }
    }

    /// Has all later resources fail, and so change nothing, on a node where Ansible would stop.
    pub(super) fn guard(&mut self, task: &Task, context: &Context) -> Result<(), String> {
        context.obstacle.clone().map_or(Ok(()), Err)?;
        if context.items.is_some() || task.ignores_errors() {
            return Err("it has a loop, or its errors are ignored".to_owned());
        }
        let claims = task.args.get("that").map_or(&[][..], Yaml::listed).iter();
        let claims = claims.map(|it| it.literal().map(grouped)).collect::<Option<Vec<_>>>();
        let claims = claims.ok_or("what it asserts is computed")?;
        let mut fails = context.conditions.clone();
        fails.extend((!claims.is_empty()).then(|| format!("not ({})", claims.join(" and "))));
        let reads = self.reads(fails.iter().map(|it| braces(it)).collect())?;
        self.play.check(&reads, self.earlier)?;
        let results: Vec<_> = self.samples(&reads).iter().map(|it| it.holds(&fails)).collect();
        if !results.iter().any(Result::is_ok) {
            return results.into_iter().try_for_each(|it| it.map(drop));
        }
        self.play.read.extend(reads.versions);
        let fails = self.play.condition(&fails).unwrap_or_else(|| "true".to_owned());
        let hint = format!("the check at {} fails", place(context, &task.written));
        let hint = self.play.expression(&hint.into());
        let guard = self
            .play
            .helper("check", braces(&format!("undef({hint}) if {fails} else true")).into());
        self.play.guards.push(guard);
        Ok(())
    }

    /// Makes each entry of a map a variable, unless that is defined. Roles do so to choose their
    /// defaults by distribution.
    fn spread(&mut self, task: &Task, context: &Context) -> Option<()> {
        let bare = |text: &str| text.replace([' ', '"', '\''], "");
        let (name, value) = task.args.entries().next()?;
        let guard = bare(task.written.get("when")?.as_str()?);
        let is_idiom = [bare(name), bare(value.as_str()?)] == ["{{item.key}}", "{{item.value}}"]
            && guard.starts_with("notlookup(")
            && guard.ends_with("varnames,^+item.key+$)");
        let map = expression(task.written.get("with_dict")?).filter(|_| is_idiom)?;
        let mut version = self.play.variables.version(&map);
        let is_known = version.iter().all(|it| it.value.as_ref().is_ok_and(Yaml::is_map));
        (is_known && !version.is_empty() && context.obstacle.is_none()).then_some(())?;
        // The definition that wins hides all entries of the others.
        let mut outer = context.conditions.split_last()?.1.to_vec();
        while let Some(it) = version.pop() {
            let own: Vec<String> = outer.iter().cloned().chain(it.condition.clone()).collect();
            let condition = self.play.condition(&own);
            self.define(&it.value.ok()?, Level::Fallback, condition.as_deref(), None);
            outer.extend(it.condition.map(|it| format!("not {it}")));
        }
        Some(())
    }

    fn set_fact(&mut self, name: &str, value: &Yaml, context: &Context) -> Result<(), String> {
        context.obstacle.clone().map_or(Ok(()), Err)?;
        if context.items.is_some() {
            return Err("it is set in a loop".to_owned());
        }
        let undefined = ["{} is not defined", "not {} is defined", "{} is undefined"]
            .map(|it| it.replace("{}", name));
        let all = context.conditions.iter().flat_map(|it| operands(it));
        let (guard, conditions): (Vec<_>, Vec<_>) = all.partition(|it| undefined.contains(it));
        let code = expression(value);
        let with = |by: &str| {
            let changed = code
                .as_ref()
                .map(|it| replaced(it, name, by))
                .filter(|it| Some(it) != code.as_ref());
            let conditions: Vec<String> =
                conditions.iter().map(|it| replaced(it, name, by)).collect();
            (changed.map_or_else(|| value.clone(), |it| braces(&it).into()), conditions)
        };
        let (other, others) = with("none");
        let templates = other.strings().into_iter().map(str::to_owned);
        let reads = self.reads(templates.chain(others.iter().map(|it| braces(it))).collect())?;
        let reads_itself = other != *value || others != conditions;
        if reads.versions.contains_key(name) || reads_itself && !guard.is_empty() {
            return Err("it is computed from its earlier value".to_owned());
        }
        self.play.check(&reads, self.earlier)?;
        self.play.read.extend(reads.versions);
        let (value, mut conditions) =
            with(&earlier_value(name, &self.play.variables.version(name)));
        // With a condition, it keeps the definitions that it reads.
        conditions.extend((reads_itself && conditions.is_empty()).then(|| "true".to_owned()));
        let level = if guard.is_empty() { Level::Fact } else { Level::Fallback };
        let condition = self.play.condition(&conditions);
        self.define(&Yaml::map([(name, value)]), level, condition.as_deref(), None);
        Ok(())
    }
}
