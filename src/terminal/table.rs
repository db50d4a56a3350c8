//! Tables for people: columns without lines, as wide as they must be and the terminal allows, and
//! coloured where a person reads them.

use comfy_table::{
    Attribute, Cell as Drawn, Color, ColumnConstraint, ContentArrangement, Table, Width, presets,
};
use unicode_width::UnicodeWidthStr as _;

use super::{
    look::{Ink, Look},
    output::{joined, short},
    printable::printable,
};

/// Spaces between two columns.
const GAP: usize = 3;
/// No column is narrowed below this as long as all fit.
const COLUMN_MIN: usize = 8;
/// On a terminal that is narrower than that, columns stand closer and hold a letter or two.
const GAP_NARROW: usize = 1;
const COLUMN_NARROW: usize = 3;

/// Begins a table with the names of its columns.
pub(crate) fn table<const COLUMNS: usize>(names: [&'static str; COLUMNS]) -> Rows<COLUMNS> {
    Rows { names, rows: Vec::new() }
}

/// How wide the columns of tables were.
#[derive(Debug, Default)]
pub(crate) struct Widths(Vec<usize>);

/// The rows of a table.
pub(crate) struct Rows<const COLUMNS: usize> {
    names: [&'static str; COLUMNS],
    rows: Vec<[Cell; COLUMNS]>,
}

/// One cell.
#[derive(Debug, Clone)]
pub(crate) struct Cell {
    text: String,
    ink: Option<Ink>,
}

impl<const COLUMNS: usize> Rows<COLUMNS> {
    /// Whether there is no row yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Adds a row.
    pub(crate) fn row(&mut self, cells: [Cell; COLUMNS]) {
        self.rows.push(cells);
    }

    /// The text of the table, each line without trailing spaces.
    pub(crate) fn render(self, look: Look) -> String {
        self.render_within(look, &mut Widths::default())
    }

    /// The same with columns at least as wide as those of tables before, which line up so.
    pub(crate) fn render_within(self, look: Look, widths: &mut Widths) -> String {
        let own = self.widths();
        widths.0.resize(own.len(), 0);
        for (width, own) in widths.0.iter_mut().zip(own) {
            *width = own.max(*width);
        }
        let (fitted, gap) = match look.columns {
            Some(columns) => fitted(&widths.0, columns),
            None => (widths.0.clone(), GAP),
        };
        let mut table = Table::new();
        table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
        let names = self.names.iter().zip(&fitted);
        let head = names.map(|(name, width)| short(name, *width));
        table.set_header(head.map(|name| Drawn::new(name).add_attribute(Attribute::Bold)));
        for row in &self.rows {
            table.add_row(row.iter().zip(&fitted).map(|(cell, width)| cell.drawn(*width)));
        }
        table.force_no_tty();
        if look.has_colour {
            table.enforce_styling();
        }
        for (column, width) in table.column_iter_mut().zip(&fitted) {
            // Spaces within a style are not trimmed, and would wrap a line that just fits.
            let gap = if column.index + 1 < fitted.len() { gap } else { 0 };
            column.set_padding((0, u16::try_from(gap).unwrap_or_default()));
            let with_gap = u16::try_from(width.saturating_add(gap)).unwrap_or(u16::MAX);
            column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(with_gap)));
        }
        joined(table.lines().map(|line| line.trim_end().to_owned()))
    }

    /// How wide each column would be if it held everything.
    fn widths(&self) -> Vec<usize> {
        let of = |(column, name): (usize, &&str)| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.text.width()).max().unwrap_or_default().max(name.width())
        };
        self.names.iter().enumerate().map(of).collect()
    }
}

/// Columns that fit a terminal, as far as that goes, and the gap between them.
fn fitted(widths: &[usize], columns: usize) -> (Vec<usize>, usize) {
    let room = |gap: usize| columns.saturating_sub(gap * widths.len().saturating_sub(1));
    let usual = narrowed(widths.to_vec(), room(GAP), COLUMN_MIN);
    if usual.iter().sum::<usize>() <= room(GAP) {
        return (usual, GAP);
    }
    let least = narrowed(widths.to_vec(), room(GAP_NARROW), COLUMN_MIN);
    (narrowed(least, room(GAP_NARROW), COLUMN_NARROW), GAP_NARROW)
}

/// Narrows the widest columns until all of them fit, but none below a width. The first one, which
/// says what a row is about, gives way only once the others can no more.
fn narrowed(mut widths: Vec<usize>, room: usize, least: usize) -> Vec<usize> {
    let mut over = widths.iter().sum::<usize>().saturating_sub(room);
    while over > 0 {
        let Some((first, others)) = widths.split_first_mut() else { break };
        // Of columns of the same width the last one, which says least.
        let widest = others.iter_mut().max().filter(|widest| **widest > least);
        let widest = widest.unwrap_or(first);
        if *widest <= least {
            break;
        }
        *widest -= 1;
        over -= 1;
    }
    widths
}

impl Cell {
    fn drawn(&self, width: usize) -> Drawn {
        let drawn = Drawn::new(short(&self.text, width));
        match self.ink {
            None => drawn,
            Some(Ink::Good) => drawn.fg(Color::Green),
            Some(Ink::Bad) => drawn.fg(Color::Red),
            Some(Ink::Warning) => drawn.fg(Color::Yellow),
            Some(Ink::Held) => drawn.fg(Color::Blue),
        }
    }
}

/// A plain cell; `-` where there is nothing.
pub(crate) fn text(text: impl ToString) -> Cell {
    let text = text.to_string();
    // A cell is a line: what has several would break the row.
    let text = if text.is_empty() { "-".to_owned() } else { printable(&text).into_owned() };
    Cell { text, ink: None }
}

/// A cell for a phase, in the colour of the attention it asks for.
pub(crate) fn phase(phase: &str) -> Cell {
    inked(phase, Ink::of_phase(phase))
}

/// A cell in a colour, or a plain one.
pub(crate) fn inked(word: &str, ink: Option<Ink>) -> Cell {
    Cell { ink, ..text(word) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLOURED: Look = Look { has_colour: true, columns: None, rows: None };

    #[test]
    fn the_widest_columns_give_way_until_the_terminal_holds_the_table() {
        for (widths, columns, expected) in [
            (vec![4, 9, 60], 80, (vec![4, 9, 60], 3)),
            (vec![4, 9, 60], 40, (vec![4, 9, 21], 3)),
            (vec![4, 30, 30], 50, (vec![4, 20, 20], 3)),
            (vec![30, 4, 60], 60, (vec![30, 4, 20], 3)),
            (vec![60, 4, 60], 60, (vec![42, 4, 8], 3)),
            (vec![4, 4, 9, 5, 18, 30], 46, (vec![4, 4, 9, 5, 10, 9], 1)),
            (vec![4, 4, 9, 5, 18, 30], 40, (vec![4, 4, 8, 5, 7, 7], 1)),
            (vec![30, 4, 9, 5, 18, 30], 40, (vec![8, 4, 6, 5, 6, 6], 1)),
            (vec![10, 10], 5, (vec![3, 3], 1)),
            (vec![], 5, (vec![], 3)),
        ] {
            assert_eq!(fitted(&widths, columns), expected, "{widths:?} in {columns}");
        }
        let mut rows = table(["NAME", "REASON"]);
        rows.row([text("n1"), text("the parent of this node has not answered for a while")]);
        let look = Look { columns: Some(30), ..Look::default() };
        insta::assert_snapshot!(rows.render(look), @r"
        NAME   REASON
        n1     the parent of this nod…
        ");
    }

    #[test]
    fn columns_line_up_and_lines_end_at_their_text() {
        let mut rows = table(["NAME", "PHASE"]);
        rows.row([text("n1"), phase("Converged")]);
        rows.row([text("a-longer-name"), phase("")]);
        insta::assert_snapshot!(rows.render(Look::default()), @r"
        NAME            PHASE
        n1              Converged
        a-longer-name   -
        ");
    }

    #[test]
    fn later_rows_line_up_with_earlier_ones() {
        let mut widths = Widths::default();
        for (name, expected) in
            [("a-longer-name", "a-longer-name   x"), ("n1", "n1              x")]
        {
            let mut rows = table(["NAME", "PHASE"]);
            rows.row([text(name), text("x")]);
            let rendered = rows.render_within(Look::default(), &mut widths);
            assert_eq!(rendered.lines().last(), Some(expected));
        }
    }

    #[test]
    fn a_cell_holds_what_is_in_it() {
        let mut rows = table(["LABELS", "NEXT"]);
        rows.row([text("owner=\u{1b}[31mred\r\n"), text("x")]);
        let expected = "owner=\\u001b[31mred\\r\\n   x";
        assert_eq!(rows.render(COLOURED).lines().last(), Some(expected));
    }

    #[test]
    fn colour_is_for_people_only() {
        let mut rows = table(["PHASE"]);
        rows.row([phase("Stuck")]);
        assert!(rows.render(COLOURED).contains('\u{1b}'));
        let mut rows = table(["PHASE"]);
        rows.row([phase("Stuck")]);
        assert!(!rows.render(Look::default()).contains('\u{1b}'));
    }
}
