//! The book in `docs/`, and the README: whatever a page has its reader type is typed here, from top
//! to bottom, by a shell in an empty folder, and what is printed is held against what the page
//! shows (`loose.rs` tells what may differ). A page that drifts from the program fails.
//!
//! In a page, a block that begins with ```` ```sh ```` is commands that must succeed, and a block
//! without a word is a transcript: `$ ` begins what is typed, what is printed follows, then perhaps
//! `exit: 3` where it ends with another code than 0. A command that goes on (`kraken up`, or one
//! with a line `^C`) is left running, or interrupted there. A block that begins with
//! ```` ```sh,form ```` is commands that take hours or other machines: that such verbs and options
//! exist is held, and they are run with small numbers, unless `form.rs` names the test that has
//! those machines and types them, or a reason against it.

mod form;
mod loose;
mod page;
mod rack;
mod terminal;

use std::{fs, path::Path, time::Instant};

use anyhow::{Context as _, Result, ensure};
use kraken_testkit::{measured, needs, tool};

use self::{
    page::{Step, steps},
    terminal::Terminal,
};
use crate::KRAKEN;

/// Pages that have their reader type something.
const READ: [&str; 34] = [
    "docs/git.md",
    "README.md",
    "docs/access.md",
    "docs/applications.md",
    "docs/backup.md",
    "docs/benchmarks.md",
    "docs/cli.md",
    "docs/concepts.md",
    "docs/configuration.md",
    "docs/declarations.md",
    "docs/first-module.md",
    "docs/groups.md",
    "docs/http.md",
    "docs/import.md",
    "docs/kadende.md",
    "docs/modules.md",
    "docs/modules/exec.md",
    "docs/modules/file.md",
    "docs/modules/host.md",
    "docs/modules/power.md",
    "docs/modules/service.md",
    "docs/modules/sim.md",
    "docs/old.md",
    "docs/operations.md",
    "docs/policies.md",
    "docs/protocol.md",
    "docs/rollouts.md",
    "docs/secrets.md",
    "docs/security.md",
    "docs/shipping.md",
    "docs/simulation.md",
    "docs/singletons.md",
    "docs/site.md",
    "docs/tutorial.md",
];

/// The text of a page.
fn text(page: &str) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(page);
    fs::read_to_string(&path).with_context(|| format!("cannot read {page}"))
}

/// The one block `sh,form` of a page in `docs/` that has a text.
pub(crate) fn block(page: &str, has: &str) -> Result<String> {
    let steps = steps(&text(&format!("docs/{page}.md"))?)?;
    let mut found = steps.into_iter().filter_map(|step| match step {
        Step::Form { text, .. } => text.contains(has).then_some(text),
        Step::Script { .. } | Step::Typed(_) => None,
    });
    let only = found.next().filter(|_| found.next().is_none());
    only.with_context(|| format!("not one block of {page} has {has:?}"))
}

/// Reads pages at one desk, one after the other; returns all that was printed.
async fn read(terminal: &mut Terminal, pages: &[&str]) -> Result<String> {
    let mut printed = String::new();
    for page in pages {
        let since = Instant::now();
        printed += &terminal.read(&text(page)?).await.with_context(|| (*page).to_owned())?;
        measured(format!("{page}, each command"), since.elapsed());
    }
    Ok(printed)
}

#[tokio::test(flavor = "multi_thread")]
async fn readme_does_what_it_says() -> Result<()> {
    read(&mut Terminal::set(true)?, &["README.md"]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn tutorial_does_what_it_says() -> Result<()> {
    read(&mut Terminal::set(true)?, &["docs/tutorial.md"]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn verbs_do_what_their_page_says() -> Result<()> {
    read(&mut Terminal::set(true)?, &["docs/cli.md"]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn operations_do_what_they_say() -> Result<()> {
    let said = read(&mut Terminal::set(false)?, &["docs/operations.md", "docs/backup.md"]).await?;
    for told in ["led by m2", "a quorum is restored from monday.backup", "continues in epoch"] {
        ensure!(said.contains(told), "nothing said {told:?}: {said}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_without_a_fleet_do_what_they_say() -> Result<()> {
    let pages = ["docs/concepts.md", "docs/configuration.md", "docs/simulation.md"];
    read(&mut Terminal::set(false)?, &pages).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_is_managed_as_its_pages_say() -> Result<()> {
    read(
        &mut Terminal::set(true)?,
        &["docs/site.md", "docs/rollouts.md", "docs/import.md", "docs/kadende.md"],
    )
    .await
    .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_is_kept_in_git_as_its_page_says() -> Result<()> {
    let said = read(&mut Terminal::set(true)?, &["docs/git.md"]).await?;
    ensure!(said.contains("git config@") && said.contains(": ticket 42"), "{said}");
    Ok(())
}

/// Pages that one fleet will do for.
#[tokio::test(flavor = "multi_thread")]
async fn pages_of_a_small_fleet_do_what_they_say() -> Result<()> {
    let mut terminal = Terminal::set(true)?;
    read(&mut terminal, &["docs/policies.md", "docs/declarations.md", "docs/singletons.md"])
        .await?;
    if needs("curl", tool::has("curl"))? {
        read(&mut terminal, &["docs/http.md", "docs/old.md"]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fleet_is_secured_as_its_pages_say() -> Result<()> {
    let pages = ["docs/security.md", "docs/access.md", "docs/secrets.md"];
    read(&mut Terminal::set(true)?, &pages).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long benchmarks"]
async fn measurements_run_in_small() -> Result<()> {
    read(&mut Terminal::set(false)?, &["docs/benchmarks.md"]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn built_in_modules_do_what_their_pages_say() -> Result<()> {
    let has = |tool: &str| needs(tool, tool::has(tool));
    let mut terminal = Terminal::set(true)?;
    read(&mut terminal, &["docs/modules/file.md", "docs/modules/exec.md"]).await?;
    read(&mut terminal, &["docs/modules/host.md", "docs/modules/sim.md"]).await?;
    if has("python3")? && has("curl")? {
        read(&mut terminal, &["docs/modules/service.md"]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_is_switched_as_its_page_says() -> Result<()> {
    read(&mut Terminal::set(false)?, &["docs/modules/power.md"]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn modules_are_written_as_their_page_says() -> Result<()> {
    let lamp = Path::new(KRAKEN).with_file_name("examples/lamp");
    if !needs("the example lamp (cargo build --example lamp)", lamp.is_file())? {
        return Ok(());
    }
    read(&mut Terminal::set(true)?, &["docs/modules.md"]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_are_written_and_shipped_as_their_pages_say() -> Result<()> {
    if needs("python3", tool::has("python3"))? {
        read(&mut Terminal::set(true)?, &["docs/first-module.md"]).await?;
        read(&mut Terminal::set(true)?, &["docs/shipping.md", "docs/protocol.md"]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn work_is_run_as_its_pages_say() -> Result<()> {
    read(&mut Terminal::set(true)?, &["docs/groups.md", "docs/applications.md"]).await.map(drop)
}

/// A word that is another one, in a sentence of the program or in what is typed, is found.
#[tokio::test(flavor = "multi_thread")]
async fn page_that_drifts_is_found() -> Result<()> {
    let page =
        "```\n$ kraken context use nowhere\n..\nexit: 2\n$ echo so || kraken why n1\nso\n```\n";
    Terminal::set(false)?.read(page).await?;
    for (word, other) in [("\nso\n", "\nno\n"), ("exit: 2\n", ""), ("..", "so")] {
        let drifted = page.replacen(word, other, 1);
        ensure!(Terminal::set(false)?.read(&drifted).await.is_err(), "{drifted}");
    }
    Ok(())
}

/// All pages that people read, by their paths from the root.
fn pages() -> Result<Vec<String>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut pages = vec!["README.md".to_owned(), "CONTRIBUTING.md".to_owned()];
    for folder in ["docs", "docs/modules"] {
        for entry in fs::read_dir(root.join(folder))? {
            let name = entry?.file_name().into_string().ok().context("a name that is no text")?;
            if Path::new(&name).extension().is_some_and(|extension| extension == "md") {
                pages.push(format!("{folder}/{name}"));
            }
        }
    }
    Ok(pages)
}

#[test]
fn commands_that_are_named_are_there() -> Result<()> {
    let (mut wrong, mut count) = (Vec::new(), 0);
    for page in pages()? {
        let text = text(&page)?;
        let forms = steps(&text).with_context(|| page.clone())?.into_iter();
        let forms = forms.flat_map(|step| match step {
            Step::Form { line, text } => {
                (line + 1..).zip(text.lines().map(str::to_owned)).collect::<Vec<_>>()
            }
            Step::Script { .. } | Step::Typed(_) => Vec::new(),
        });
        let forms = forms.filter(|(_, command)| !command.is_empty());
        for (line, command) in forms.chain(form::named(&text)) {
            count += 1;
            let held = form::hold(&command);
            wrong.extend(held.err().map(|error| format!("{page}:{line}: {error:#}")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(count > 50, "{count} commands");
    Ok(())
}

#[test]
fn each_page_with_commands_is_read() -> Result<()> {
    for page in pages()? {
        let is_read = READ.contains(&page.as_str());
        let has_commands = steps(&text(&page)?)?.iter().any(|step| match step {
            Step::Form { text, .. } => form::small(text).is_some(),
            Step::Script { .. } | Step::Typed(_) => true,
        });
        assert_eq!(is_read, has_commands, "{page}: a test in tests/cluster/book.rs reads it");
    }
    Ok(())
}
