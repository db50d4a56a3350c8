//! Arithmetic, comparisons and slices, as Python has them.

use std::cmp::Ordering;

use crate::{
    error::{Error, Result, fail, mistyped, unsupported},
    evaluator::format,
    value::{ITEMS_MAX, TEXT_BYTES_MAX, Value, check_size},
};

impl Value {
    pub(crate) fn equals(&self, other: &Self) -> Result<bool> {
        match (self.valid()?, other.valid()?) {
            (Self::Str(one), Self::Str(other)) => Ok(one == other),
            (Self::None, Self::None) | (Self::Omit, Self::Omit) | (Self::Blank, Self::Blank) => {
                Ok(true)
            }
            _ if self.is_number() && other.is_number() => Ok(self.order(other)?.is_eq()),
            (Self::List(_), Self::List(_))
            | (Self::Tuple(_), Self::Tuple(_))
            | (Self::Range(_), Self::Range(_)) => {
                Ok(self.length()? == other.length()? && self.first_difference(other)?.is_none())
            }
            (Self::Map(one), Self::Map(map)) => {
                if self.length()? != other.length()? {
                    return Ok(false);
                }
                for (key, value) in one.borrow().unordered()? {
                    if !map.borrow().get(key)?.map_or(Ok(false), |it| it.equals(value))? {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            (Self::Host(_) | Self::Object(_) | Self::Macro(..) | Self::Markup(_), _)
            | (_, Self::Host(_) | Self::Object(_) | Self::Macro(..) | Self::Markup(_)) => {
                unsupported(format!("comparing a {} and a {}", self.type_name(), other.type_name()))
            }
            (Self::Group(_), _) | (_, Self::Group(_)) => unsupported("comparing a group"),
            _ => Ok(false),
        }
    }

    fn first_difference(&self, other: &Self) -> Result<Option<(Self, Self)>> {
        for (one, other) in self.items()?.into_iter().zip(other.items()?) {
            if !one.equals(&other)? {
                return Ok(Some((one, other)));
            }
        }
        Ok(None)
    }

    pub(crate) fn order(&self, other: &Self) -> Result<Ordering> {
        match (self.valid()?, other.valid()?) {
            (Self::Str(one), Self::Str(other)) => Ok(one.cmp(other)),
            (Self::Int(one), Self::Int(other)) => Ok(one.cmp(other)),
            _ if self.is_number() && other.is_number() => {
                let order = self.as_float()?.partial_cmp(&other.as_float()?);
                order.map_or_else(|| unsupported("comparing nan"), Ok)
            }
            (Self::List(_), Self::List(_)) | (Self::Tuple(_), Self::Tuple(_)) => {
                match self.first_difference(other)? {
                    Some((one, other)) => one.order(&other),
                    None => Ok(self.length()?.cmp(&other.length()?)),
                }
            }
            _ => mistyped(format!(
                "cannot compare a {} and a {}",
                self.type_name(),
                other.type_name()
            )),
        }
    }

    /// The position of the first item that equals a value.
    pub(crate) fn position_in(&self, items: &[Self]) -> Result<Option<usize>> {
        for (index, item) in items.iter().enumerate() {
            if self.equals(item)? {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    pub(crate) fn contains(&self, item: &Self) -> Result<bool> {
        match self {
            Self::Str(text) => Ok(text.contains(item.as_str()?)),
            Self::Map(map) => Ok(map.borrow().get(item)?.is_some()),
            Self::List(items) => Ok(item.position_in(&items.borrow())?.is_some()),
            Self::Host(scope) => match scope.variable(item.as_str()?) {
                Some(crate::Data::Refused(why)) => fail(why),
                found => Ok(found.is_some()),
            },
            _ => Ok(item.position_in(&self.items()?)?.is_some()),
        }
    }

    /// Gives other items the type of this sequence.
    fn with_items(&self, items: Vec<Self>) -> Result<Self> {
        Ok(match self {
            Self::Str(_) => items.iter().map(Self::as_str).collect::<Result<String>>()?.into(),
            Self::Tuple(_) | Self::Group(_) => Self::Tuple(items.into()),
            Self::Range(_) => Self::Range(items.into()),
            _ => Self::from_iter(items).with_literal(self.is_literal()),
        })
    }

    pub(crate) fn slice(&self, [start, stop, step]: [Self; 3]) -> Result<Self> {
        if !self.is_sequence() {
            self.as_str()?;
        }
        let given = |it: &Self| (!matches!(it, Self::None)).then(|| it.as_int()).transpose();
        let (items, step) = (self.items()?, given(&step)?.unwrap_or(1));
        let length = Self::from(items.len()).as_int()?;
        let [low, high] = if step < 0 { [-1, length - 1] } else { [0, length] };
        let bound = |it: i64| if it < 0 { it + length } else { it }.clamp(low, high);
        let start = given(&start)?.map_or(if step < 0 { high } else { low }, bound);
        let stop = given(&stop)?.map_or(if step < 0 { low } else { high }, bound);
        let chosen = range(start, stop, step)?.flat_map(usize::try_from);
        self.with_items(chosen.map(|it| items[it].clone()).collect())
    }
}

/// The numbers of Python's `range`.
pub(crate) fn range(start: i64, stop: i64, step: i64) -> Result<impl Iterator<Item = i64>> {
    if step == 0 {
        return fail("the step is 0");
    }
    let all = std::iter::successors(Some(start), move |it| it.checked_add(step));
    Ok(all.take_while(move |it| if step < 0 { *it > stop } else { *it < stop }))
}

pub(crate) fn compare(operator: &str, left: &Value, right: &Value) -> Result<bool> {
    Ok(match operator {
        "==" => left.equals(right)?,
        "!=" => !left.equals(right)?,
        "in" => right.contains(left)?,
        "not in" => !right.contains(left)?,
        "<" => left.order(right)?.is_lt(),
        "<=" => left.order(right)?.is_le(),
        ">" => left.order(right)?.is_gt(),
        _ => left.order(right)?.is_ge(),
    })
}

pub(crate) fn binary(operator: &str, left: &Value, right: &Value) -> Result<Value> {
    use Value::{Bool, Int, List, Str, Tuple};
    match (operator, left.valid()?, right.valid()?) {
        ("~", ..) | ("+", Str(_), Str(_)) => {
            let joined = left.text()? + &right.text()?;
            check_size(joined.len(), TEXT_BYTES_MAX).map(|()| joined.into())
        }
        ("+", List(_), List(_)) | ("+", Tuple(_), Tuple(_)) => {
            check_size(left.length()? + right.length()?, ITEMS_MAX)?;
            let sum = left.with_items([left.items()?, right.items()?].concat())?;
            Ok(sum.with_literal(left.is_literal() && right.is_literal()))
        }
        ("*", Str(_) | List(_) | Tuple(_), Int(_) | Bool(_)) => {
            let (items, times) = (left.items()?, usize::try_from(right.as_int()?).unwrap_or(0));
            let length = items.len().saturating_mul(times);
            check_size(length, ITEMS_MAX)?;
            left.with_items(items.into_iter().cycle().take(length).collect())
        }
        ("*", Int(_) | Bool(_), Str(_) | List(_) | Tuple(_)) => binary(operator, right, left),
        ("%", Str(pattern), _) => format::percent(pattern, right).map(Value::from),
        _ if !left.is_number() || !right.is_number() => fail(format!(
            "{operator} does not work on a {} and a {}",
            left.type_name(),
            right.type_name()
        )),
        ("/" | "//" | "%", ..) if !right.is_true()? => fail("division by zero"),
        _ => match (left.as_int(), right.as_int()) {
            (Ok(a), Ok(b)) if operator != "/" && (operator != "**" || b >= 0) => {
                whole(operator, a, b).map(Int).ok_or_else(too_large)
            }
            _ => {
                let result = fractional(operator, left.as_float()?, right.as_float()?);
                result.is_finite().then_some(Value::Float(result)).ok_or_else(too_large)
            }
        },
    }
}

pub(crate) fn too_large() -> Error {
    Error::new("the number is too large; Kraken's have 64 bits")
}

/// Division rounds down, and a remainder has the sign of the divisor.
fn whole(operator: &str, a: i64, b: i64) -> Option<i64> {
    let is_off = || a.checked_rem(b).is_some_and(|it| it != 0 && (it < 0) != (b < 0));
    match operator {
        "+" => a.checked_add(b),
        "-" => a.checked_sub(b),
        "*" => a.checked_mul(b),
        "//" => Some(a.checked_div(b)? - i64::from(is_off())),
        "%" => Some(a.checked_rem(b)? + if is_off() { b } else { 0 }),
        _ => a.checked_pow(b.try_into().ok()?),
    }
}

fn fractional(operator: &str, a: f64, b: f64) -> f64 {
    let remainder = match a % b {
        0.0 => 0_f64.copysign(b),
        rest if (rest < 0.0) == (b < 0.0) => rest,
        rest => rest + b,
    };
    match operator {
        "+" => a + b,
        "-" => a - b,
        "*" => a * b,
        "/" => a / b,
        "//" => ((a - remainder) / b).round().copysign(a / b),
        "%" => remainder,
        _ => a.powf(b),
    }
}
