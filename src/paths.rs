//! Paths as people write them where no shell has read them before, in a file, in a variable, behind
//! an `=`; and the texts that they lead to.

use std::{
    env,
    ffi::OsStr,
    fs,
    io::{self, Read as _},
    path::{Component, Path, PathBuf},
};

use anyhow::Context as _;
use kraken_os::text;
use nix::unistd::{Uid, User};

use crate::exit::{Exit, Failure};

/// Reads a file that a person has named; a mistake in it is theirs.
pub(crate) fn text(file: &Path) -> Result<String, Failure> {
    let shown = file.display();
    let bytes = fs::read(file).with_context(|| format!("cannot read {shown}"));
    let text = bytes.and_then(|bytes| text::read(&bytes).with_context(|| shown.to_string()));
    text.map_err(|error| Failure::from(error).exiting(Exit::Usage))
}

/// A path as it is meant: what begins with `~/` lies below the home folder. The error says what
/// would be right. A path that is there is taken as it is, whatever it is called.
pub(crate) fn written(path: impl AsRef<Path>) -> Result<PathBuf, String> {
    read(path.as_ref(), home)
}

fn read(path: &Path, home: impl Fn() -> Option<PathBuf>) -> Result<PathBuf, String> {
    if path.as_os_str().is_empty() {
        return Err("it is empty; write a path".to_owned());
    }
    // Only an unusual path is looked up, as a network file system may not answer.
    match expand(path, home) {
        Ok(meant) if meant == path => Ok(meant),
        _ if path.exists() => Ok(path.to_owned()),
        meant => meant,
    }
}

fn expand(path: &Path, home: impl Fn() -> Option<PathBuf>) -> Result<PathBuf, String> {
    let text = path.to_string_lossy();
    if text.contains(char::is_control) || text.trim() != text {
        let why = "starts or ends with a space, or has a control character";
        return Err(format!("{text:?} {why}; write the path without it"));
    }
    let is_variable = |part: &&str| {
        let name = part.strip_prefix('$').map(|name| name.trim_start_matches('{'));
        name.is_some_and(|name| name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_'))
    };
    if let Some(variable) = text.split('/').find(is_variable) {
        return Err(format!(
            "{variable} is not expanded here; write the whole path, or ~/ for the home folder"
        ));
    }
    let mut parts = path.components();
    match parts.next() {
        Some(Component::Normal(first)) if first == OsStr::new("~") => {
            let home = home().ok_or("cannot expand ~; set HOME, or write the whole path")?;
            Ok(home.join(parts.as_path()))
        }
        Some(Component::Normal(first)) if first.as_encoded_bytes().starts_with(b"~") => {
            let name = first.to_string_lossy();
            Err(format!("{name} is not expanded here; write the whole path, or ./{name}"))
        }
        _ => Ok(path.to_owned()),
    }
}

/// The home folder: as `HOME` says, else that of the user.
fn home() -> Option<PathBuf> {
    let said = env::var_os("HOME").map(PathBuf::from).filter(|home| home.is_absolute());
    said.or_else(|| Some(User::from_uid(Uid::current()).ok()??.dir))
}

/// Standard input as text.
pub(crate) fn input() -> Result<String, Failure> {
    let mut bytes = Vec::new();
    std::io::stdin().lock().read_to_end(&mut bytes).context("cannot read standard input")?;
    text::read(&bytes).map_err(|error| Failure::usage(error).within("standard input"))
}

/// The bytes of a file, or of standard input for `-`.
pub(crate) fn bytes(file: &Path) -> Result<Vec<u8>, Failure> {
    const BYTES_MAX: u64 = 64 << 20;
    let read = || {
        let input: Box<dyn io::Read> = if file.as_os_str() == "-" {
            Box::new(io::stdin())
        } else {
            Box::new(fs::File::open(file)?)
        };
        let mut bytes = Vec::new();
        input.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
        anyhow::ensure!(
            bytes.len() as u64 <= BYTES_MAX,
            "it has more than {} MiB",
            BYTES_MAX >> 20
        );
        Ok(bytes)
    };
    Ok(read().with_context(|| format!("cannot read {}", file.display()))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_where_it_is_meant() {
        let home = || Some(PathBuf::from("/home/ann"));
        for (text, expected) in [
            ("/var/lib/kraken", Ok("/var/lib/kraken")),
            ("data", Ok("data")),
            ("../a b/$/c~", Ok("../a b/$/c~")),
            ("~", Ok("/home/ann")),
            ("~/kraken", Ok("/home/ann/kraken")),
            ("~//kraken/", Ok("/home/ann/kraken/")),
            ("./~/kraken", Ok("./~/kraken")),
            ("", Err("it is empty")),
            ("~bob/kraken", Err("~bob is not expanded here; write the whole path, or ./~bob")),
            ("$HOME/kraken", Err("$HOME is not expanded here; write the whole path, or ~/")),
            ("/srv/${NAME}/kraken", Err("${NAME} is not expanded here")),
            (
                "/srv/kraken\r",
                Err("\"/srv/kraken\\r\" starts or ends with a space, or has a control"),
            ),
            ("/srv/kraken ", Err("\"/srv/kraken \" starts or ends with a space")),
        ] {
            match (read(Path::new(text), home), expected) {
                (Ok(path), Ok(expected)) => assert_eq!(path, Path::new(expected), "{text}"),
                (Err(why), Err(expected)) => assert!(why.starts_with(expected), "{text}: {why}"),
                (read, expected) => panic!("{text}: {read:?}, not {expected:?}"),
            }
        }
        let why = read(Path::new("~/kraken"), || None).unwrap_err();
        assert!(why.contains("set HOME"), "{why}");
    }

    #[test]
    fn a_file_that_is_no_text_is_told_with_line_and_column() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("state.yaml");
        fs::write(&file, b"a: b\n# K\xF6ln\n").unwrap();
        let failure = text(&file).unwrap_err();
        assert_eq!(failure.exit(), Exit::Usage);
        let words = failure.words().unwrap();
        assert!(words.contains("state.yaml: line 2, column 4: the byte 0xF6"), "{words}");
    }

    #[test]
    fn what_is_there_is_taken_as_it_is() {
        let folder = tempfile::tempdir().unwrap();
        let odd = folder.path().join("$HOME ");
        assert!(read(&odd, || None).is_err());
        fs::create_dir(&odd).unwrap();
        assert_eq!(read(&odd, || None), Ok(odd));
    }
}
