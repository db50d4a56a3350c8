//! Finds the variables of a task's `environment`, which may be computed as a whole.

use std::collections::BTreeSet;

use super::Walk;
use crate::ansible::{task::Context, variables::braces, yaml::Yaml};

impl Walk<'_> {
    /// A map of all variables; null if there are none.
    pub(super) fn environment(&mut self, context: &Context) -> Result<Yaml, String> {
        let mut all = Yaml::default();
        for written in &context.environments {
            if written.is_map() {
                written.entries().for_each(|(name, it)| all.set(name, it.clone()));
                continue;
            }
            for name in self.names(written)? {
                let [map, key] =
                    [written, &name.as_str().into()].map(|it| self.play.expression(it));
                all.set(name, braces(&format!("{map}[{key}] | string")).into());
            }
        }
        Ok(all)
    }

    /// The keys of a computed map, if all samples have the same.
    fn names(&self, written: &Yaml) -> Result<Vec<String>, String> {
        let reads = self.reads(written.strings().into_iter().map(str::to_owned).collect())?;
        let keys = |map: Yaml| map.entries().map(|it| it.0.to_owned()).collect();
        let samples = self.samples(&reads);
        let maps = samples.iter().map(|it| it.evaluate(written).ok().filter(Yaml::is_map));
        let mut found: BTreeSet<Option<Vec<String>>> = maps.map(|it| it.map(keys)).collect();
        let names = found.pop_first().flatten().filter(|_| found.is_empty());
        names.ok_or_else(|| "its environment differs by host; write it as a map".to_owned())
    }
}
