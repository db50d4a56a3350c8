//! Which lines of the log are written: a level, perhaps by target, as people write it.

use kraken_engine::model::nearest::nearest;
use tracing_subscriber::EnvFilter;

/// The levels, and what writes nothing.
const LEVELS: [&str; 6] = ["error", "warn", "info", "debug", "trace", "off"];
/// Other words for them.
const MEANT: [(&str, &str); 4] =
    [("err", "error"), ("warning", "warn"), ("information", "info"), ("informational", "info")];
/// Levels of other programs, with the one that comes nearest: they are refused, as it is another.
const FOREIGN: [(&str, &str); 13] = [
    ("emergency", "error"),
    ("alert", "error"),
    ("critical", "error"),
    ("crit", "error"),
    ("fatal", "error"),
    ("severe", "error"),
    ("notice", "info"),
    ("normal", "info"),
    ("default", "info"),
    ("verbose", "debug"),
    ("all", "trace"),
    ("none", "off"),
    ("quiet", "off"),
];
/// Targets of one word, which look like no others.
const TARGETS: [&str; 6] = ["kraken", "openraft", "hyper", "warp", "actix", "tokio"];
/// What would be right.
const RIGHT: &str =
    "write error, warn, info, debug or trace, perhaps by target: info,kraken_raft=debug";

/// A filter as the log takes it; the error says what is wrong and what would be right.
pub(crate) fn filter(text: &str) -> Result<String, String> {
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    let parts = parts.map(part).collect::<Result<Vec<Part>, String>>()?;
    let names_level = |part: &Part| !matches!(part, Part::Word(_));
    if !parts.iter().any(names_level) {
        // Where no level is named, nothing is written but of these.
        let strange = parts.iter().find(|part| !part.is_target());
        if let Some(word) = strange.map(Part::text).or(parts.is_empty().then_some(text)) {
            return Err(format!("{word:?} is not a log level; {RIGHT}"));
        }
    }
    let filter = parts.iter().map(Part::text).collect::<Vec<_>>().join(",");
    match EnvFilter::try_new(&filter) {
        Ok(_) => Ok(filter),
        Err(_) => Err(format!("{text:?} is not a log level; {RIGHT}")),
    }
}

/// What stands between two commas.
enum Part {
    /// A level, or a target or a span with one.
    Level(String),
    /// A target alone, of which everything is written.
    Word(String),
}

impl Part {
    fn text(&self) -> &str {
        let (Self::Level(text) | Self::Word(text)) = self;
        text
    }

    fn is_target(&self) -> bool {
        let text = self.text();
        text.contains('_') || text.contains("::") || TARGETS.contains(&text)
    }
}

fn part(text: &str) -> Result<Part, String> {
    // Spans have fields and values in words of their own.
    if text.contains('[') {
        return Ok(Part::Level(text.to_owned()));
    }
    if let Some((target, word)) = text.split_once('=') {
        // Without a word everything of a target is written, as without the `=`.
        let word = if word.trim().is_empty() { "trace" } else { word.trim() };
        let level = level(word).ok_or_else(|| no_level(word))?;
        return Ok(Part::Level(format!("{}={level}", target.trim())));
    }
    match level(text) {
        Some(level) => Ok(Part::Level(level)),
        None if TARGETS.contains(&text) || meant(text).is_none() => Ok(Part::Word(text.to_owned())),
        None => Err(no_level(text)),
    }
}

/// A level by its name, another word for it, or its number.
fn level(text: &str) -> Option<String> {
    let small = text.to_ascii_lowercase();
    let other = MEANT.iter().find(|(word, _)| *word == small).map(|(_, level)| *level);
    let is_level = LEVELS.contains(&small.as_str()) || matches!(small.as_bytes(), [b'0'..=b'5']);
    other.map(str::to_owned).or(is_level.then_some(small))
}

/// The level that may have been meant by a word that is none.
fn meant(text: &str) -> Option<&'static str> {
    let known = LEVELS.into_iter().map(|level| (level, level)).chain(MEANT).chain(FOREIGN);
    let near = nearest(text, known.clone().map(|(word, _)| word))?;
    known.into_iter().find(|(word, _)| *word == near).map(|(_, level)| level)
}

fn no_level(text: &str) -> String {
    let near = meant(text).map_or_default(|near| format!(" (did you mean {near}?)"));
    format!("{text:?} is not a log level{near}; {RIGHT}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_taken_as_they_are_meant() {
        for (text, expected) in [
            ("info", "info"),
            ("WARN", "warn"),
            ("warning", "warn"),
            ("err", "error"),
            ("off", "off"),
            ("3", "3"),
            (" info , kraken_raft = Warning ,", "info,kraken_raft=warn"),
            ("kraken=debug,warn", "kraken=debug,warn"),
            ("kraken_raft::log=trace", "kraken_raft::log=trace"),
            ("kraken_raft", "kraken_raft"),
            ("openraft", "openraft"),
            ("info,lamp", "info,lamp"),
            ("info,warp=off", "info,warp=off"),
            ("info,lamp=", "info,lamp=trace"),
            ("kraken[write{revision=7}]=debug", "kraken[write{revision=7}]=debug"),
        ] {
            assert_eq!(filter(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn what_is_no_level_is_refused_with_the_one_that_may_be_meant() {
        for (text, word, near) in [
            ("debugg", "debugg", Some("debug")),
            ("inof", "inof", Some("info")),
            ("verbose", "verbose", Some("debug")),
            ("VERBOSE", "VERBOSE", Some("debug")),
            ("notice", "notice", Some("info")),
            ("critical", "critical", Some("error")),
            ("info,verbos", "verbos", Some("debug")),
            ("kraken=debugg", "debugg", Some("debug")),
            ("kraken=loud", "loud", None),
            ("loud", "loud", None),
            ("lamp", "lamp", None),
            ("yes", "yes", None),
            ("", "", None),
            (",", ",", None),
            ("6", "6", None),
        ] {
            let near = near.map_or_default(|near| format!(" (did you mean {near}?)"));
            assert_eq!(
                filter(text),
                Err(format!("{word:?} is not a log level{near}; {RIGHT}")),
                "{text}"
            );
        }
        assert!(filter("kraken[write=debug").is_err());
    }
}
