//! The one way to skip a test that needs root or a tool. Rust's test harness has no skip at run
//! time and counts such a test as passed, so its name is printed here.

use std::{
    env,
    fmt::Display,
    io::{self, Write as _},
    thread,
};

use anyhow::{Result, ensure};

/// Returns `is_present`. If it is false, the calling test is reported as skipped, or fails with
/// `KRAKEN_REQUIRE=all`.
pub fn needs(what: impl Display, is_present: bool) -> Result<bool> {
    if !is_present {
        let is_required = env::var("KRAKEN_REQUIRE").is_ok_and(|required| required == "all");
        ensure!(!is_required, "KRAKEN_REQUIRE=all, and this needs {what}");
        report("skipped", format_args!("needs {what}"));
    }
    Ok(is_present)
}

/// Prints `LABEL: TEST: TEXT`, also if the harness captures the output of the test.
pub fn report(label: &str, text: impl Display) {
    let line = format!("{label}: {}: {text}\n", thread::current().name().unwrap_or("unnamed"));
    drop(io::stderr().write_all(line.as_bytes()));
}

/// Whether the tests run as root.
pub fn is_root() -> bool {
    nix::unistd::Uid::effective().is_root()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_missing_tool_skips_by_name_or_fails() -> Result<()> {
        const NAME: &str = "tests::a_missing_tool_skips_by_name_or_fails";
        if env::var_os("IS_CHILD").is_some() {
            return needs("a tool", false).map(drop);
        }
        for (required, passes) in [("", true), ("all", false)] {
            let mut child = Command::new(env::current_exe()?);
            let output = child
                .args([NAME, "--test-threads=1"])
                .envs([("IS_CHILD", ""), ("KRAKEN_REQUIRE", required)])
                .output()?;
            let is_skipped = String::from_utf8(output.stderr)?
                .contains(&format!("skipped: {NAME}: needs a tool"));
            assert_eq!((output.status.success(), is_skipped), (passes, passes));
        }
        Ok(())
    }
}
