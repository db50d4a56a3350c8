//! The parameters and the blacklist of kernel modules, as modprobe(8) reads them.

use std::collections::{BTreeMap, BTreeSet};

use crate::image::drivers::plain;

#[derive(Debug, Default)]
pub(super) struct ModuleOptions {
    parameters: BTreeMap<String, Vec<String>>,
    blacklist: BTreeSet<String>,
}

impl ModuleOptions {
    /// Reads lines of modprobe.d(5), and then the kernel's command line.
    pub(super) fn parse(config: &str, cmdline: &str) -> Self {
        let mut all = Self::default();
        for line in config.replace("\\\n", " ").lines() {
            match line.split_whitespace().collect::<Vec<_>>().as_slice() {
                ["options", name, rest @ ..] => all.add(name, &rest.join(" ")),
                ["blacklist", name, ..] => all.blacklist.extend([plain(name)]),
                _ => {}
            }
        }
        for word in cmdline.split_whitespace() {
            if let Some(names) = word.strip_prefix("modprobe.blacklist=") {
                all.blacklist.extend(names.split(',').map(plain));
            } else if let Some((name, parameter)) = word.split_once('.') {
                all.add(name, parameter);
            }
        }
        all
    }

    fn add(&mut self, module: &str, parameter: &str) {
        self.parameters.entry(plain(module)).or_default().push(parameter.to_owned());
    }

    pub(super) fn of(&self, module: &str) -> String {
        self.parameters.get(module).map_or_default(|all| all.join(" "))
    }

    pub(super) fn is_blacklisted(&self, module: &str) -> bool {
        self.blacklist.contains(module)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_comes_last_and_hyphens_equal_underscores() {
        let config = "# options a_b no\noptions a-b x=1 \\\n y=2\nblacklist c-d\noptions\n";
        let options = ModuleOptions::parse(config, "a_b.x=3 ip=a_b.z modprobe.blacklist=e,f");
        assert_eq!(options.of("a_b"), "x=1 y=2 x=3");
        assert_eq!(["a_b", "c_d", "f"].map(|it| options.is_blacklisted(it)), [false, true, true]);
    }
}
