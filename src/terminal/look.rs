//! How printed data may look: whether it is coloured, and how wide it may be. A person reads it on
//! a terminal; everybody else gets all of it, plain.

use std::fmt::Display;

use clap::builder::styling::{AnsiColor, Style};

use super::{output::short, printable::printable};

/// What the reader of data has before them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Look {
    /// Whether it may be coloured.
    pub(crate) has_colour: bool,
    /// How many columns the terminal has; nothing where there is none.
    pub(crate) columns: Option<usize>,
    /// How many lines it has; nothing where there is none.
    pub(crate) rows: Option<usize>,
}

/// What a colour means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ink {
    /// As it should be, or added.
    Good,
    /// A person is needed, or removed.
    Bad,
    /// It may need a person, or changed.
    Warning,
    /// Held by somebody's request.
    Held,
}

impl Ink {
    /// The colour of the attention that a phase asks for.
    pub(crate) fn of_phase(phase: &str) -> Option<Self> {
        match phase {
            "Converged" => Some(Self::Good),
            "Stuck" | "Quarantined" => Some(Self::Bad),
            "BackingOff" => Some(Self::Warning),
            "Frozen" => Some(Self::Held),
            _ => None,
        }
    }

    fn style(self) -> Style {
        match self {
            Self::Good => AnsiColor::Green.on_default(),
            Self::Bad => AnsiColor::Red.on_default(),
            Self::Warning => AnsiColor::Yellow.on_default(),
            Self::Held => AnsiColor::Blue.on_default(),
        }
    }
}

impl Look {
    /// A text in one line: on a terminal in so many columns at most, elsewhere whole, so that it is
    /// found by who searches for its end.
    pub(crate) fn short(self, text: &str, columns_max: usize) -> String {
        short(text, self.columns.map_or(usize::MAX, |_| columns_max))
    }

    /// A text in a colour, where colours are shown.
    pub(crate) fn paint(self, ink: Ink, text: impl Display) -> String {
        let text = text.to_string();
        let text = printable(&text);
        if !self.has_colour {
            return text.into_owned();
        }
        let style = ink.style();
        format!("{style}{text}{style:#}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colour_is_only_where_it_may_be() {
        let coloured = Look { has_colour: true, ..Look::default() };
        assert_eq!(coloured.paint(Ink::Bad, "x"), "\u{1b}[31mx\u{1b}[0m");
        assert_eq!(Look::default().paint(Ink::Bad, "x"), "x");
        assert_eq!(coloured.paint(Ink::Bad, "\u{1b}[1m"), "\u{1b}[31m\\u001b[1m\u{1b}[0m");
    }

    #[test]
    fn only_a_terminal_has_texts_cut() {
        let terminal = Look { columns: Some(80), ..Look::default() };
        assert_eq!(terminal.short("abcdef", 4), "abc…");
        assert_eq!(Look::default().short("abcdef", 4), "abcdef");
    }
}
