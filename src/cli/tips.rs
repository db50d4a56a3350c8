//! What to type in place of a command or option that users know from other programs.

use clap::{
    Error,
    builder::StyledStr,
    error::{ContextKind, ContextValue},
};

const PLAN: &str = "to see what would change without changing it, add --plan";

/// The command, its wrong word, and the tip. `*` stands for any word, and "" for no command.
const TIPS: [(&str, &str, &str); 15] = [
    ("", "status", "use `kraken get nodes`, `kraken cluster status` or `kraken agent status`"),
    ("", "version", "use `kraken --version`; `kraken doctor` compares it with the members"),
    ("", "exec", "to run a command on nodes: kraken run n1 -- uptime"),
    ("", "ssh", "to run a command on nodes: kraken run n1 -- uptime"),
    ("", "explain", "`kraken why n1` explains a node; `kraken schema` prints all settings"),
    ("", "drain", "to drain a node of a batch scheduler: kraken set n1 drainState=DRAINED"),
    ("apply", "--dry-run", PLAN),
    ("apply", "--check", PLAN),
    ("set", "--dry-run", PLAN),
    ("delete", "--dry-run", PLAN),
    ("rollback", "--dry-run", PLAN),
    (
        "diff",
        "-f",
        "diff compares revisions; to compare a file with the fleet: kraken plan -f FILE",
    ),
    ("diff", "<FROM>", "diff takes revisions, which `kraken history` lists"),
    (
        "rollback",
        "<TO>",
        "the revision comes first, as in `kraken rollback 40 n1`; `kraken history n1` lists them",
    ),
    (
        "secret",
        "*",
        "`secret set` reads the value from standard input: kraken secret set db < FILE",
    ),
];

/// Adds the tip for a mistake, and removes clap's advice to pass an unknown option as a value.
pub(super) fn add(mut error: Error, typed: &[String]) -> Error {
    let is_escape = |it: &ContextValue| it.to_string().contains("as a value, use");
    if error.get(ContextKind::Suggested).is_some_and(is_escape)
        && !typed.iter().any(|it| it == "run")
    {
        error.remove(ContextKind::Suggested);
    }
    let text = |kind| error.get(kind).map(ToString::to_string);
    let (command, argument) = (text(ContextKind::InvalidSubcommand), text(ContextKind::InvalidArg));
    let is_stray = error.kind() == clap::error::ErrorKind::UnknownArgument;
    let has = |word: &str| typed.iter().any(|it| it == word);
    let fits = |(of, wrong, _): &&(&str, &str, &str)| match (*of, *wrong) {
        ("", wrong) => {
            command.as_deref() == Some(wrong) && typed.first().is_some_and(|it| it == wrong)
        }
        (of, "*") => {
            has(of)
                && has("set")
                && is_stray
                && argument.as_ref().is_some_and(|it| !it.starts_with('-'))
        }
        (of, wrong) => has(of) && argument.as_deref() == Some(wrong),
    };
    if let Some((.., tip)) = TIPS.iter().find(fits) {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(*tip)]));
    }
    error
}
