//! Reads one line of an `authorized_keys` file: options, the key's type, the key and a comment.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ipnet::IpNet;

/// The options of OpenSSH 10 that `no-` can precede, and the other flags.
const SWITCHES: &str = "agent-forwarding port-forwarding pty touch-required user-rc \
    verify-required x11-forwarding";
const FLAGS: &str = "cert-authority restrict";

pub(super) fn is_comment(line: &[u8]) -> bool {
    line.trim_ascii().first().is_none_or(|first| *first == b'#')
}

/// Splits at the separators that are outside quotes.
fn split(text: &[u8], is_separator: fn(&u8) -> bool) -> impl Iterator<Item = &[u8]> {
    let (mut is_quoted, mut previous) = (false, 0);
    text.split(move |byte| {
        is_quoted ^= *byte == b'"' && previous != b'\\';
        previous = *byte;
        is_separator(byte) && !is_quoted
    })
}

fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    split(line, u8::is_ascii_whitespace).filter(|it| !it.is_empty() && !is_comment(line))
}

/// The public key of a line, without its options and its comment.
pub(super) fn public_key(line: &[u8]) -> Option<&[u8]> {
    words(line).find(|word| word.starts_with(b"AAAA"))
}

/// What people call the key of a line: its comment, or else its last characters. It is quoted,
/// because its user has chosen it.
pub(super) fn name(line: &str) -> String {
    let mut rest = words(line.as_bytes()).skip_while(|it| !it.starts_with(b"AAAA"));
    let key = rest.next().unwrap_or_default();
    let comment = rest.collect::<Vec<_>>().join(&b' ');
    let end = || [b"..", &key[key.len().saturating_sub(12)..]].concat();
    let name = if comment.is_empty() { end() } else { comment };
    format!("{:?}", format!("{:.60}", String::from_utf8_lossy(&name)))
}

/// Whether a line has a forced command, or trusts certificates, which may have one.
pub(super) fn may_force_command(line: &str) -> bool {
    let before = words(line.as_bytes()).take_while(|it| !it.starts_with(b"AAAA"));
    let options = before.flat_map(|it| split(it, |byte| *byte == b','));
    options
        .map(<[u8]>::to_ascii_lowercase)
        .any(|it| it.starts_with(b"command=") || it == b"cert-authority")
}

/// The type that a key names inside, if the key is whole: several fields, each with its length.
fn inner_type(line: &str) -> Option<String> {
    let key = STANDARD.decode(public_key(line.as_bytes())?).ok()?;
    let (mut rest, mut fields) = (&key[..], Vec::new());
    while let Some((length, tail)) = rest.split_first_chunk() {
        let (field, next) = tail.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        fields.push(field);
        rest = next;
    }
    (fields.len() > 1 && rest.is_empty()).then(|| String::from_utf8_lossy(fields[0]).into_owned())
}

pub(super) fn is_whole(line: &str) -> bool {
    inner_type(line).is_some()
}

/// Whether the key of a line begins as a real one, with the name of its type, but is not whole.
fn is_truncated(line: &str) -> bool {
    let start = public_key(line.as_bytes()).and_then(|it| STANDARD.decode(it.get(..12)?).ok());
    start.is_some_and(|it| matches!(it.get(4..7), Some(b"ssh" | b"ecd" | b"sk-")))
        && !is_whole(line)
}

/// Whether a pattern of `from` is a network whose address has host bits, or whose mask is too long.
fn is_invalid_network(pattern: &str) -> bool {
    let Some((address, length)) = pattern.trim_start_matches('!').split_once('/') else {
        return false;
    };
    let (Ok(address), Ok(length)) = (address.parse(), length.parse::<u32>()) else { return false };
    let network = u8::try_from(length).ok().and_then(|it| IpNet::new(address, it).ok());
    network.is_none_or(|it| it.network() != address)
}

/// Both are in lower case.
fn is_value(name: &str, value: &str) -> bool {
    match name {
        "command" | "permitlisten" | "principals" => true,
        "environment" => value.contains('='),
        "expiry-time" => {
            let digits = value.trim_end_matches('z').trim_end_matches("utc");
            [8, 12, 14].contains(&digits.len()) && digits.parse::<u64>().is_ok()
        }
        "from" => !value.split(',').any(is_invalid_network),
        "permitopen" => value.contains([':', '/']),
        "tunnel" => value.split(':').all(|it| it == "any" || it.parse::<u32>().is_ok()),
        _ => false,
    }
}

fn is_option(option: &str) -> bool {
    let has = |list: &str, name: &str| list.split(' ').any(|it| it == name);
    match option.split_once('=') {
        Some((name, value)) => value
            .strip_prefix('"')
            .and_then(|it| it.strip_suffix('"'))
            .is_some_and(|it| is_value(name, it)),
        None => has(FLAGS, option) || has(SWITCHES, option.strip_prefix("no-").unwrap_or(option)),
    }
}

/// Refuses a line that sshd would skip.
pub(in crate::system) fn check(line: &str) -> Result<(), String> {
    let before: Vec<_> = words(line.as_bytes()).take_while(|it| !it.starts_with(b"AAAA")).collect();
    let Some((written, options)) = before.split_last() else { return Ok(()) };
    let written = if written.starts_with(b"rsa-sha2-") { b"ssh-rsa" } else { *written };
    let all = || options.iter().flat_map(|it| split(it, |byte| *byte == b','));
    let unknown = all()
        .map(String::from_utf8_lossy)
        .find(|it| !it.is_empty() && !is_option(&it.to_lowercase()));
    let is_repeated = |name: &&str| all().filter(|it| it.starts_with(name.as_bytes())).count() > 1;
    let remedy = match (inner_type(line).filter(|it| it.as_bytes() != written), unknown) {
        _ if public_key(line.as_bytes()).is_none() => "close the quotes".to_owned(),
        _ if is_truncated(line) => "it is incomplete, so copy all of its .pub file".to_owned(),
        _ if options.len() > 1 => "separate the options with commas alone".to_owned(),
        _ if ["command=", "from=", "principals="].iter().any(is_repeated) => {
            "remove the repeated option".to_owned()
        }
        (Some(inner), _) => format!("write {inner} before this key"),
        (_, Some(option)) => format!("correct the option {option} as sshd(8) describes"),
        _ => return Ok(()),
    };
    Err(format!("sshd would ignore {line:?}; {remedy}"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn options_and_types_are_checked() {
        let key = format!("AAAAC3NzaC1lZDI1NTE5AAAAIA{}", "a".repeat(42));
        for (options, is_valid) in [
            ("", true),
            (r#"no-X11-forwarding,restrict,command="a, \"b\" AAAA",from="c""#, true),
            ("no-ptty", false),
            ("from=a", false),
            (r#"from="10.0.0.0/8,!::/0",expiry-time="20300101Z""#, true),
            (r#"from="10.0.0.1/8""#, false),
            (r#"from="10.0.0.0/33""#, false),
            (r#"from="::/300""#, false),
            (r#"expiry-time="2030-01-01""#, false),
            (r#"from="a",from="b""#, false),
            ("pty, restrict", false),
            ("command=\"a", false),
        ] {
            let result = check(&format!("{options} ssh-ed25519 {key} a comment"));
            assert_eq!(result.is_ok(), is_valid, "{options}");
        }
        assert!(check(&format!("ssh-rsa {key}")).unwrap_err().contains("write ssh-ed25519"));
    }

    proptest! {
        #[test]
        fn a_truncated_key_is_not_whole(key in "x AAAAC3NzaC1lZDI1NTE5AAAAIA[a-z]{42}") {
            for end in 0..=key.len() {
                prop_assert_eq!(is_whole(&key[..end]), end == key.len());
                prop_assert_eq!(is_truncated(&key[..end]), (14..key.len()).contains(&end));
            }
        }

        #[test]
        fn an_accepted_line_has_a_key(line in r#"x([ ",=\\]|AAAA|pty|\PC){0,20}"#) {
            prop_assert!(check(&line).is_err() || public_key(line.as_bytes()).is_some());
        }
    }
}
