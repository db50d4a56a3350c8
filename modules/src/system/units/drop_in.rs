//! Reads the settings in the text of a drop-in.

/// Each setting with its value, in order. A line that ends with a backslash continues on the next.
pub(super) fn assignments(text: &str) -> Vec<(String, String)> {
    let lines = text.lines().map(str::trim).filter(|it| !it.starts_with(['#', ';']));
    let joined = lines.collect::<Vec<_>>().join("\n").replace("\\\n", " ");
    let mut is_ignored = false;
    let is_read = |line: &&str| {
        is_ignored = if line.starts_with('[') { line.starts_with("[X-") } else { is_ignored };
        !is_ignored
    };
    let settings = joined.lines().filter(is_read).filter_map(|it| it.split_once('='));
    settings.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned())).collect()
}

/// The words that a drop-in gives to some settings with lists.
pub(super) fn words(text: &str, keys: &[&str]) -> Vec<String> {
    let settings = assignments(text);
    let lists = settings.iter().filter(|it| keys.contains(&it.0.as_str()));
    let all = lists.flat_map(|it| it.1.trim_start_matches('~').split_whitespace());
    all.map(|it| it.trim_matches(['"', '\'', '\\']).to_owned())
        .filter(|it| !it.is_empty())
        .collect()
}

/// The program of a command, and whether it runs as root whatever `User` says.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Program(pub(super) String, pub(super) bool);

/// The programs of the commands that must succeed, except those with specifiers or escapes.
pub(super) fn programs(text: &str) -> Vec<Program> {
    let mut all: Vec<(String, String)> = Vec::new();
    for (key, value) in assignments(text) {
        if value.is_empty() {
            all.retain(|it| it.0 != key);
        } else if key.starts_with("Exec") && !key.contains("Path") {
            // Only a bare semicolon separates commands, and unquoting would hide the difference.
            let words =
                shlex::split(&value.replace('\\', "%").replace("\";\"", "%").replace("';'", "%"));
            let commands = words.iter().flat_map(|it| it.split(|word| word == ";"));
            all.extend(commands.filter_map(|it| Some((key.clone(), it.first()?.clone()))));
        }
    }
    let program = |(_, word): (String, String)| {
        let name = word.trim_start_matches(['@', ':', '+', '!']);
        let is_privileged = word[..word.len() - name.len()].contains(['+', '!']);
        (!name.starts_with(['-', '|']) && !name.contains('%'))
            .then(|| Program(name.to_owned(), is_privileged))
    };
    all.into_iter().filter_map(program).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_a_list_may_be_quoted_and_continue_on_later_lines() {
        let text = "[Service]\r\nA = ~one \\\r\n# none\n  \"two\"\nB=other\n;A=none\nA=\nA=three\\";
        assert_eq!(words(text, &["A"]), ["one", "two", "three"]);
    }

    #[test]
    fn a_program_counts_unless_it_may_fail_or_is_cleared() {
        let text = "ExecStart=/old\nExecStart=\nExecStart=+@/a b\nExecStop=@-/optional\n\
            ExecReload=kill \\\n -HUP\nExecStartPre=\"/my tool\" x\nExecStopPost=%h/x\n\
            ExecSearchPath=/opt\nExecPaths=/usr\nExecStop=/b \\; /c ';' /d ; /e\n[X-Notes]\nExecStop=/f";
        let all: Vec<_> = programs(text).into_iter().map(|it| it.0).collect();
        assert_eq!(all, ["/a", "kill", "/my tool", "/b", "/e"]);
    }

    proptest::proptest! {
        #[test]
        fn no_word_is_empty_or_has_a_space(text in "(A=|[ ~'#a\\\\\n]){0,40}") {
            assert!(words(&text, &["A"]).iter().all(|it| it.split_whitespace().eq([&**it])));
        }

        #[test]
        fn no_program_has_a_specifier(text in "(ExecStop=|[ @'\"é#a\\\\\n]){0,40}") {
            assert!(programs(&text).iter().all(|it| !it.0.contains(['%', '\\'])));
        }
    }
}
