//! Scalars without quotes as YAML 1.1 has them, which Ansible reads.

use serde_json::Value as Json;

/// Whether YAML 1.1 gives a type to a scalar that is a string in YAML 1.2: a number in base 60 such
/// as `12:30`, one with underscores, or a date with a time.
pub(crate) fn may_be_typed(text: &str) -> bool {
    text.trim_start_matches(['+', '-']).starts_with(|c: char| c.is_ascii_digit())
        && (is_timestamp(text) || text.chars().all(|c| c.is_ascii_digit() || "+-:._".contains(c)))
        && text.contains([':', '_'])
}

fn is_timestamp(text: &str) -> bool {
    let shape = text.bytes().map(|it| if it.is_ascii_digit() { b'0' } else { it });
    let shape: Vec<u8> = shape.take(19).collect();
    [b"0000-00-00T00:00:00", b"0000-00-00 00:00:00"].iter().any(|it| shape == **it)
}

fn is_digits(text: &str, radix: u32) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_digit(radix) || c == '_')
}

/// The digits and the radix of a whole number without a sign.
fn whole(text: &str) -> Option<(&str, u32)> {
    let forms = [("0x", 16), ("0b", 2), ("0", 8), ("", 10)];
    let (digits, radix) =
        forms.into_iter().find_map(|it| Some((text.strip_prefix(it.0)?, it.1)))?;
    let (digits, radix) = if text == "0" { (text, 10) } else { (digits, radix) };
    (is_digits(digits, radix) && !text.starts_with('_')).then_some((digits, radix))
}

fn sexagesimal(text: &str) -> Option<i64> {
    let (first, rest) = text.split_once(':').filter(|it| !it.0.starts_with(['0', '_']))?;
    let first: i64 = is_digits(first, 10).then(|| first.replace('_', "").parse().ok())??;
    rest.split(':').try_fold(first, |sum, part| {
        let part: i64 = (part.len() <= 2 && is_digits(part, 10)).then(|| part.parse().ok())??;
        sum.checked_mul(60)?.checked_add(Some(part).filter(|it| *it < 60)?)
    })
}

/// A float has a point, and its exponent has a sign.
fn is_float(text: &str, has_sign: bool) -> bool {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "+0"));
    let Some((whole, fraction)) = number.split_once('.') else { return false };
    let is_number = match (whole, fraction) {
        ("", _) => !has_sign && is_digits(fraction, 10),
        _ => is_digits(whole, 10) && (fraction.is_empty() || is_digits(fraction, 10)),
    };
    is_number && exponent.strip_prefix(['+', '-']).is_some_and(|it| is_digits(it, 10))
}

/// What Ansible reads for a scalar without quotes.
pub(crate) fn read(text: &str) -> Result<Json, String> {
    let refused = || format!("Kraken cannot hold {text} as Ansible reads it; put it in quotes");
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let sign = if text.starts_with('-') { -1 } else { 1 };
    Ok(match text {
        "true" | "True" | "TRUE" => true.into(),
        "false" | "False" | "FALSE" => false.into(),
        _ if text.len() > 1 && super::foreign::boolean(text).is_some() => {
            super::foreign::boolean(text).into()
        }
        _ if is_timestamp(text) => return Err(refused()),
        _ if is_float(digits, digits != text) => {
            let number = text.replace('_', "").parse().ok().and_then(serde_json::Number::from_f64);
            number.ok_or_else(refused)?.into()
        }
        _ => match (whole(digits), sexagesimal(digits)) {
            (Some((digits, radix)), _) => {
                let number = i64::from_str_radix(&digits.replace('_', ""), radix);
                (sign * number.map_err(|_| refused())?).into()
            }
            (None, Some(number)) => (sign * number).into(),
            (None, None) => text.into(),
        },
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn scalars_have_the_types_that_ansible_gives_them() {
        for (text, expected) in [
            ("no", json!(false)),
            ("On", json!(true)),
            ("y", json!("y")),
            ("0", json!(0)),
            ("0644", json!(420)),
            ("08", json!("08")),
            ("0o17", json!("0o17")),
            ("-0x1F", json!(-31)),
            ("1_000", json!(1000)),
            ("1.10", json!(1.1)),
            (".5", json!(0.5)),
            ("1e3", json!("1e3")),
            ("1.0e+3", json!(1000.0)),
            ("12:30", json!(750)),
            ("80:80", json!("80:80")),
            ("08:30", json!("08:30")),
            ("10.0.0.1:80", json!("10.0.0.1:80")),
        ] {
            assert_eq!(read(text), Ok(expected), "{text}");
        }
        assert!(read("2024-01-01T10:00:00Z").is_err() && read("99999999999999999999").is_err());
    }
}
