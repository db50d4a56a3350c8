//! Which values a type takes, and what is said of the others.

use crate::model::{manifest::Type, nearest::nearest_or_longer, share::Share, value::Value};

impl Type {
    /// The value that a text means that somebody typed for such a path: `1` is a text where a text
    /// is asked for. What cannot be such a value stays the text, which [`check`](Self::check) then
    /// refuses.
    pub fn read(&self, text: &str) -> Value {
        let read = Value::from_text(text);
        match (self, &read) {
            (Self::Bool, Value::Bool(_))
            | (Self::Int { .. }, Value::Int(_))
            | (Self::Float, Value::Int(_) | Value::Float(_))
            | (Self::Share, _) => read,
            (
                Self::Bool
                | Self::Int { .. }
                | Self::Float
                | Self::Text
                | Self::Texts
                | Self::Enum(_),
                _,
            ) => text.into(),
        }
    }

    /// Checks a value; the error says what would be right.
    pub fn check(&self, value: &Value) -> Result<(), String> {
        self.check_typed(value, None)
    }

    /// The same of a value that somebody typed otherwise than it is shown.
    pub fn check_typed(&self, value: &Value, typed: Option<&str>) -> Result<(), String> {
        if self.takes(value) {
            return Ok(());
        }
        let shown = typed.map_or_else(|| value.to_string(), str::to_owned);
        Err(self.wrong(value, &shown))
    }

    fn takes(&self, value: &Value) -> bool {
        match (self, value) {
            (Self::Bool, Value::Bool(_))
            | (Self::Float, Value::Int(_) | Value::Float(_))
            | (Self::Text, Value::Str(_) | Value::Data(_)) => true,
            (Self::Int { min, max }, Value::Int(number)) => (min..=max).contains(&number),
            (Self::Enum(allowed), Value::Str(text)) => {
                allowed.iter().any(|value| value.as_str() == &**text)
            }
            (Self::Texts, Value::List(items)) => items.iter().all(|item| item.as_str().is_some()),
            (Self::Share, value) => Share::of_value(value).is_ok(),
            (
                Self::Bool
                | Self::Int { .. }
                | Self::Float
                | Self::Text
                | Self::Enum(_)
                | Self::Texts,
                _,
            ) => false,
        }
    }

    /// What is wrong with a value that is not taken, and what would be right.
    fn wrong(&self, value: &Value, shown: &str) -> String {
        let is_quoted = value.as_str().is_some_and(|text| self.takes(&Value::from_text(text)));
        if is_quoted {
            return format!("{shown:?} is a string; leave the quotes out");
        }
        match (self, value) {
            (Self::Bool, _) => format!("{shown} is neither true nor false"),
            (Self::Int { min, max }, _) => {
                format!("{shown} is not a whole number from {min} to {max}")
            }
            (Self::Float, _) => format!("{shown} is not a number"),
            (Self::Text, Value::List(_)) => format!("{shown} is a list, not a string"),
            (Self::Text, _) => format!("{shown} is not a string; put it in quotes"),
            (Self::Enum(allowed), Value::Str(_) | Value::List(_)) => {
                let (known, hint) = (allowed.join(", "), suggest(allowed, value));
                format!("{shown} is not one of {known}{hint}")
            }
            (Self::Enum(allowed), _) if allowed.iter().any(|text| text == shown) => {
                format!("{shown} is not a string; put it in quotes")
            }
            (Self::Enum(allowed), _) => format!("{shown} is not one of {}", allowed.join(", ")),
            (Self::Texts, Value::List(_)) => {
                format!("{shown} is not a list of strings; put each in quotes")
            }
            (Self::Texts, _) => format!("{shown} is not a list of strings; write it as [a, b]"),
            (Self::Share, _) => {
                format!("{shown} is neither a count such as 2 nor a share such as 10%")
            }
        }
    }
}

/// " (did you mean X?)" where one of the allowed texts is close to what was given.
fn suggest(allowed: &[String], given: &Value) -> String {
    let allowed: Vec<&str> = allowed.iter().map(String::as_str).collect();
    let near = given.as_str().and_then(|given| nearest_or_longer(given, &allowed));
    near.map_or_else(String::new, |near| format!(" (did you mean {near}?)"))
}
