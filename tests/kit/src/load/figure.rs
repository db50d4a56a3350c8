//! What was measured, and the forms in which it is printed.

use std::fmt::Write as _;

use anyhow::Result;
pub use kraken_figure::Figure;
use kraken_figure::number;

/// A number as another one that can be divided.
pub(super) fn float(number: usize) -> f64 {
    u32::try_from(number).map_or(f64::MAX, f64::from)
}

/// The value that so many thousandths of all are at most, of values in order; 0 of none.
pub(super) fn quantile(sorted: &[u64], thousandths: usize) -> f64 {
    let last = sorted.len().saturating_sub(1);
    let place = (last * thousandths).div_ceil(1_000);
    sorted.get(place).map_or(0.0, |micros| u32::try_from(*micros).map_or(f64::MAX, f64::from))
}

/// The middle one of some values.
pub(super) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// How a size is called in names: `1k` for 1,000.
pub(super) fn size(leaves: usize) -> String {
    if leaves >= 1_000 && leaves.is_multiple_of(1_000) {
        return format!("{}k", leaves / 1_000);
    }
    leaves.to_string()
}

/// Figures as one object a line.
pub fn lines(figures: &[Figure]) -> Result<String> {
    let mut text = String::new();
    for figure in figures {
        text.push_str(&serde_json::to_string(figure)?);
        text.push('\n');
    }
    Ok(text)
}

/// Figures as a table for people.
pub fn table(figures: &[Figure]) -> String {
    let names = ["NAME", "VALUE", "UNIT", "TARGET", "PEER", "ITS VALUE", "RATIO", "N"];
    let mut rows = vec![names.map(str::to_owned)];
    for figure in figures {
        let shown = |value: Option<f64>| value.map_or_default(number);
        rows.push([
            figure.name().to_owned(),
            number(figure.value()),
            figure.unit().to_owned(),
            shown(figure.aim()),
            figure.peer().unwrap_or_default().to_owned(),
            shown(figure.peer_value()),
            shown(figure.ratio()),
            figure.runs().to_string(),
        ]);
    }
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..names.len()).map(width).collect();
    let mut text = String::new();
    for row in &rows {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(&widths) {
            // Text takes all that is written.
            write!(line, "{cell:width$}   ").ok();
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_see_a_table() {
        let figures = [Figure::new("a", 1.0, "us", 1).target(2.0), Figure::new("bb", 0.0, "us", 2)];
        let shown = table(&figures);
        let lines: Vec<&str> = shown.lines().collect();
        assert_eq!(lines[1], "a      1.00    us     2.00                        0.500   1");
        assert_eq!(lines.len(), 3);
    }

    #[test]
    fn quantiles_and_sizes_are_as_they_are_called() {
        let sorted: Vec<u64> = (1..=100).collect();
        let of = |thousandths| quantile(&sorted, thousandths);
        assert_eq!((of(500), of(990), of(1_000)), (51.0, 100.0, 100.0));
        assert_eq!((quantile(&[], 500), median(vec![3.0, 1.0, 2.0])), (0.0, 2.0));
        assert_eq!((size(45_000), size(60)), ("45k".to_owned(), "60".to_owned()));
    }
}
