//! Asks apt what a change of packages would do.

use std::{collections::BTreeMap, time::Duration};

use kraken_actors::module::resource::{Instance, Result};
use tokio::time::timeout;

use super::{Packages, declared::bare, has_journal, simulate};
use crate::system::name;

/// How long a plan waits for apt.
const PREVIEW_TIMEOUT: Duration = Duration::from_secs(4);

/// Names the other packages that the output of `apt-get --simulate` installs or upgrades.
fn dependencies(plan: &str, packages: &[&Instance]) -> Option<String> {
    let installed = plan.lines().filter_map(|it| it.strip_prefix("Inst ")?.split(' ').next());
    let mut others: Vec<&str> = installed.collect();
    others.retain(|it| packages.iter().all(|own| bare(name(own)) != bare(it)));
    let noun = if others.len() == 1 { "package" } else { "packages" };
    (!others.is_empty()).then(|| {
        format!("apt also installs or upgrades {} {noun}: {:.300}", others.len(), others.join(", "))
    })
}

impl Packages {
    /// All of `packages` are to be installed, or all removed.
    async fn plan(&self, packages: &[&Instance]) -> Result<String> {
        let (command, words) = if packages.iter().all(|it| it.is_present) {
            let Some(words) = self.words(packages).await? else { return Ok(String::new()) };
            (&["install", "--allow-downgrades"][..], words)
        } else {
            (&["remove"][..], packages.iter().map(|it| name(it).to_owned()).collect())
        };
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        simulate(&[command, &words].concat(), packages, 2 * PREVIEW_TIMEOUT).await
    }

    /// Halves a transaction that fails, as a change does.
    pub(super) async fn preview_apt(&self, all: &[Instance]) -> BTreeMap<String, String> {
        let (wanted, unwanted): (Vec<_>, Vec<_>) = all.iter().partition(|it| it.is_present);
        let (mut groups, mut remarks) = (vec![&unwanted[..], &wanted[..]], BTreeMap::new());
        let ask = async {
            let mut removed = Vec::<String>::new();
            while let Some(group) = groups.last().copied() {
                // An installation may have taken the place of a package.
                let is_done =
                    group.iter().all(|it| removed.iter().any(|gone| gone == bare(name(it))));
                let result = if is_done { Ok(String::new()) } else { self.plan(group).await };
                groups.pop();
                let remark = match result {
                    Ok(plan) => {
                        let lines = plan.lines().filter_map(|it| it.strip_prefix("Remv "));
                        removed.extend(
                            lines.filter_map(|it| Some(bare(it.split(' ').next()?).to_owned())),
                        );
                        dependencies(&plan, group)
                    }
                    // apt does not see what an interrupted dpkg has unpacked.
                    Err(_) if has_journal() => Some(
                        "dpkg was interrupted or is at work, so the result is unknown".to_owned(),
                    ),
                    Err(why) if group.len() == 1 => {
                        Some(format!("with the present package index, this fails: {why}"))
                    }
                    Err(_) => {
                        groups.extend(group.chunks(group.len().div_ceil(2)));
                        None
                    }
                };
                remarks.extend(remark.map(|it| (group[0].name.clone(), it)));
            }
        };
        drop(timeout(PREVIEW_TIMEOUT, ask).await);
        let late = groups.into_iter().flatten();
        remarks
            .extend(late.map(|it| (it.name.clone(), "apt had no time to check this".to_owned())));
        remarks
    }
}
