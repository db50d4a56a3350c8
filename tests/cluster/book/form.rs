//! Commands that a page only names, or that take hours or other machines: that there are such
//! programs, verbs and options, which is found out without running them. Where nothing speaks
//! against it, they are run with small numbers besides.

use std::{fs, path::Path, process::Command};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Parser as _;
use regex::Regex;

use crate::{KRAKEN, edge, kube, quorum};

/// Blocks that need machines: a text in each, and the test that has those and types it.
const TYPED: [(&str, &str); 34] = [
    ("examples/slurm", SLURM),
    ("image exec compute", "examples/slurm/check"),
    ("kraken rollback", SLURM),
    ("--bridge --uefi", MACHINES),
    ("--sort port", RACK),
    ("--unknown 1", MACHINES),
    ("apply -f c1.yaml", RACK),
    ("cluster confirm", MANUAL),
    ("cluster recover", MANUAL),
    ("cluster remove", MANUAL),
    ("console q1", MACHINES),
    ("debug bundle", RACK),
    ("enable --now kraken-agent", MANUAL),
    ("enable --now kraken-server", MANUAL),
    ("image add demo", RACK),
    ("image add web", RACK),
    ("kraken app generate", "tests/cluster/predecessors/generators.sh"),
    ("kraken import krake", "tests/cluster/predecessors/krake.sh"),
    ("rok kube app create", "tests/cluster/predecessors/krake.sh"),
    ("kraken kube create", "tests/cluster/predecessors/kube.sh"),
    ("kraken kube register", "tests/cluster/predecessors/kube.sh"),
    ("issuer set", "tests/cluster/security/people.rs"),
    ("kraken doctor", MANUAL),
    ("kraken setup", MANUAL),
    ("kraken man", MANUAL),
    ("kraken upgrade", MANUAL),
    ("packaging/build arm64", "packaging/test"),
    ("packaging/build deb", "packaging/test"),
    ("packaging/build static", "packaging/test"),
    ("pdu=r1a", MACHINES),
    ("security enable", MANUAL),
    ("sed -i -e", MANUAL),
    ("kraken agent pause", MANUAL),
    ("systemctl restart", MANUAL),
];
const MACHINES: &str = "tests/cluster/machines.rs";
const MANUAL: &str = "packaging/manual";
const SLURM: &str = "tests/cluster/slurm/example.sh";
const RACK: &str = "tests/cluster/book/rack.rs";
/// Why no test types a block that has a line which begins like this.
const NOT_RUN: [(&str, &str); 22] = [
    ("benches/images/", "it needs nginx and wrk, or a quarter of an hour"),
    (".ci/run", "it runs this test"),
    ("KRAKEN_ROLLOUT_SEEDS", "it takes minutes; the tests run 300 seeds"),
    ("PROPTEST_CASES", "it takes a quarter of an hour; the tests run 256 cases"),
    ("apt-get", "it changes the machine"),
    ("benches/site/run.py", "tests/cluster/bench.rs runs it in small"),
    ("cargo bench --bench edge", "tests/cluster/bench.rs runs it in small"),
    ("cargo bench --bench quorum", "tests/cluster/bench.rs runs it in small"),
    ("cargo bench --bench kube", "tests/cluster/bench.rs runs it in small"),
    ("cargo bench --bench reaction", "tests/cluster/bench.rs runs it once"),
    ("cargo build", "whoever runs the tests has done it"),
    ("cargo run --release -p kraken-testkit --bin kraken-keep", "it needs an earlier release"),
    ("cargo run --release -p kraken-testkit --bin kraken-worlds", "tests/sim runs worlds"),
    ("cargo test", "it runs this test"),
    ("git clone", "whoever runs the tests has done it"),
    ("kraken bench groups", "tests/golden/bench.rs runs it in small"),
    ("kraken bench module", "tests/cluster/programs.rs runs it"),
    ("kraken up --machines", "tests/cluster/machines.rs starts it on other ports"),
    ("target/mdbook/bin/mdbook", ".ci/run builds the book"),
    ("target/release/kraken-load", "tests/cluster/fanout.rs runs it in small"),
    ("target/release/kraken-page", "tests/cluster/page.rs opens the page"),
    ("target/release/kraken-torture", "tests/cluster/writes.rs runs it in small"),
];
/// The largest number in a command that a test runs.
const SMALL: u64 = 20;
/// Programs whose options are not checked.
const FOREIGN: [&str; 30] = [
    "benches/images/serve",
    "benches/images/switch",
    "cd",
    "ctl",
    "chmod",
    "chown",
    "find",
    "mkdir",
    "rok",
    "examples/slurm/enter",
    "examples/slurm/up",
    ".ci/run",
    "apt-get",
    "benches/site/run.py",
    "echo",
    "export",
    "git",
    "head",
    "install",
    "kill",
    "mv",
    "packaging/build",
    "perf",
    "seq",
    "sleep",
    "source",
    "strip",
    "sed",
    "systemctl",
    "target/mdbook/bin/mdbook",
];
/// Words that stand for a number.
const NUMBERS: [&str; 3] = ["FROM", "REVISION", "TO"];
/// What cargo does without a program of ours.
const OF_CARGO: [&str; 4] = ["build", "doc", "install", "test"];

/// The commands of a block with small numbers and without what may be left out, unless something
/// speaks against running them.
pub(super) fn small(block: &str) -> Option<String> {
    let is_run = |line: &str| !NOT_RUN.iter().any(|(begins, _)| line.starts_with(begins));
    let optional = Regex::new(r" \[-[^\]]*\]").ok()?;
    let is_typed = TYPED.iter().any(|(text, _)| block.contains(text));
    (!is_typed && block.lines().all(is_run)).then(|| {
        let lines = block.lines().map(|line| {
            let quick =
                if line.starts_with("kraken bench plan") { " --quick --objects 100" } else { "" };
            let words = optional.replace_all(line, "").into_owned();
            let words = words.split(' ').map(|word| match word.parse::<u64>() {
                Ok(number) => number.min(SMALL).to_string(),
                Err(_) => word.to_owned(),
            });
            words.collect::<Vec<String>>().join(" ") + quick + "\n"
        });
        lines.collect()
    })
}

/// Holds one line, which may be several commands; in square brackets stands what may be left out,
/// and after `#` a word to the reader.
pub(super) fn hold(line: &str) -> Result<()> {
    let line = line.split(" #").next().unwrap_or_default();
    for command in line.split([';', '|', '&', '>']) {
        let words = command.split_whitespace().map(|word| word.trim_start_matches('['));
        let words =
            words.map(|word| if word.contains('[') { word } else { word.trim_end_matches(']') });
        let words = words.map(|word| if NUMBERS.contains(&word) { "1" } else { word });
        let words =
            words.filter(|word| !matches!(*word, "..." | ".." | "time" | "until" | "do" | "done"));
        let words = words.skip_while(|word| word.contains('=') && !word.starts_with('-'));
        let words: Vec<&str> = words.collect();
        one(&words).with_context(|| format!("there is no `{command}`"))?;
    }
    Ok(())
}

fn one(words: &[&str]) -> Result<()> {
    match words {
        [] | ["cargo", "bench", "--bench", "reaction"] => Ok(()),
        // What a command writes to.
        [file] if file.starts_with('/') || *file == "nodes.yaml" => Ok(()),
        ["kraken", args @ ..] | ["cargo", "run", "--", args @ ..] => verb(args),
        ["cargo", "bench", "--bench", "quorum", "--", args @ ..] => {
            quorum::Args::try_parse_from(["quorum"].iter().chain(args))
                .map(drop)
                .map_err(Into::into)
        }
        ["cargo", "bench", "--bench", "edge", "--", args @ ..] => {
            edge::Args::try_parse_from(["edge"].iter().chain(args)).map(drop).map_err(Into::into)
        }
        ["cargo", "bench", "--bench", "kube", "--", args @ ..] => {
            kube::Args::try_parse_from(["kube"].iter().chain(args)).map(drop).map_err(Into::into)
        }
        ["cargo", "run", "--release", "-p", "kraken-testkit", "--bin", name, "--", args @ ..] => {
            of_kit(name, args)
        }
        ["cargo", first, ..] if OF_CARGO.contains(first) => Ok(()),
        [first, ..] if FOREIGN.contains(first) => Ok(()),
        [first, args @ ..] => {
            let name = first.strip_prefix("target/release/");
            of_kit(name.with_context(|| format!("nobody knows {first}"))?, args)
        }
    }
}

/// The program reads what stands before `--help` as it would read it else.
fn verb(args: &[&str]) -> Result<()> {
    let mut command = Command::new(KRAKEN);
    // After `--`, the option would be an argument, and the command would run.
    let args = args.iter().take_while(|word| **word != "--");
    command.args(args.map(|word| word.trim_matches(['"', '\'']))).arg("--help");
    let output = command.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Programs of the test kit are not built with the tests: their options are looked up in their
/// source, where each is a field.
fn of_kit(name: &str, args: &[&str]) -> Result<()> {
    let file = format!("{}/tests/kit/src/bin/{name}.rs", env!("CARGO_MANIFEST_DIR"));
    let source = fs::read_to_string(Path::new(&file)).context(file)?;
    for option in args.iter().filter_map(|word| word.strip_prefix("--")) {
        let field = format!("    {}:", option.replace('-', "_"));
        if !source.contains(&field) {
            bail!("{name} has no --{option}");
        }
    }
    Ok(())
}

/// The commands that the sentences and tables of a page name: `kraken` and a verb between back
/// quotes, with the lines in which they stand.
pub(super) fn named(page: &str) -> Vec<(usize, String)> {
    let (mut named, mut in_code) = (Vec::new(), false);
    for (line, text) in (1..).zip(page.lines()) {
        in_code ^= text.trim_start().starts_with("```");
        if in_code {
            continue;
        }
        let spans = text.split('`').skip(1).step_by(2);
        let is_command = |span: &&str| {
            let verb = span.strip_prefix("kraken ").and_then(|rest| rest.chars().next());
            verb.is_some_and(|first| first.is_ascii_lowercase())
        };
        named.extend(spans.filter(is_command).map(|span| (line, span.replace("\\|", "|"))));
    }
    named
}

#[test]
fn the_tests_that_are_named_ask_for_their_blocks() -> Result<()> {
    for (text, test) in TYPED {
        ensure!(super::text(test)?.contains(text), "{test} does not type the block with {text:?}");
    }
    Ok(())
}

#[test]
fn what_is_not_there_is_found() -> Result<()> {
    for line in [
        "kraken sim --nodes 100 --faults fail=1",
        "kraken get nodes @rack=r1 -o wide",
        "cargo bench --bench quorum -- [--json] [--runs 5] [ROWS ..]   # a word",
        "target/release/kraken-load --leaves 1000 [--relays 4] --plots DIR",
        "time kraken plan -f a.yaml | head -1; kraken plan -f a.yaml > /dev/null",
    ] {
        hold(line)?;
    }
    for line in [
        "kraken conquer",
        "kraken sim --knots 100",
        "kraken sim --faults luck=1",
        "cargo bench --bench quorum -- --jason",
        "target/release/kraken-load --leafs 1000",
        "target/release/kraken-lode",
        "conquer",
    ] {
        assert!(hold(line).is_err(), "{line}");
    }
    let page = "see `kraken get` and `kraken`\n```\n`kraken no`\n```\n| `kraken why n1` |\n";
    let expected = [(1, "kraken get".to_owned()), (5, "kraken why n1".to_owned())];
    assert_eq!(named(page), expected);
    Ok(())
}

#[test]
fn a_command_is_run_in_small_unless_something_speaks_against_it() {
    let block = "kraken sim --nodes 100000 [--seed 7]   # hours\nkraken bench plan\n";
    let run = "kraken sim --nodes 20   # hours\nkraken bench plan --quick --objects 100\n";
    assert_eq!(small(block).as_deref(), Some(run));
    assert_eq!(small("kraken get nodes\ncargo build --release\n"), None);
}
