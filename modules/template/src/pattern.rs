//! The patterns of settings, against which both manifests and the results of expressions are held.

use regex::bytes::{Regex, RegexBuilder};

/// The largest compiled pattern of a setting, in bytes.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// Compiles a pattern. Its classes, such as `\w`, are those of ASCII.
pub fn compile(pattern: &str) -> Result<Regex, String> {
    let compiled = RegexBuilder::new(&format!("^(?:{pattern})$"))
        .unicode(false)
        .size_limit(PATTERN_BYTES_MAX)
        .build();
    compiled.map_err(|error| format!("{pattern:?} is not a regular expression: {error}"))
}

/// Refuses the first string that does not match a pattern as a whole.
pub fn check<'a>(pattern: &str, mut texts: impl Iterator<Item = &'a str>) -> Result<(), String> {
    let compiled = compile(pattern)?;
    let wrong = texts.find(|it| !compiled.is_match(it.as_bytes()));
    wrong.map_or(Ok(()), |text| Err(format!("{text:?} does not match {pattern}")))
}
