//! The forms in which measured figures are printed.

pub use kraken_figure::Figure;
use kraken_figure::number;

use crate::{
    exit::Failure,
    terminal::{
        console::Console,
        look::Look,
        output::json_line,
        table::{table, text},
    },
};

/// Prints figures, one a line or as a table.
pub(super) fn print(figures: &[Figure], is_json: bool, console: &Console) -> Result<(), Failure> {
    if is_json {
        return figures.iter().try_for_each(|figure| console.print(json_line(figure)?));
    }
    let table = if figures.iter().any(|figure| figure.peer().is_some()) { pairs } else { aims };
    console.print(table(figures, console.look()))
}

/// Prints figures of ours beside those of a peer to standard output, one a line or as a table.
/// Whether that could be done.
pub fn print_beside(figures: &[Figure], is_json: bool) -> bool {
    let console = Console::of_process();
    if is_json {
        return print(figures, true, &console).is_ok();
    }
    console.print(pairs(figures, console.look())).is_ok()
}

/// Figures with their targets.
fn aims(figures: &[Figure], look: Look) -> String {
    let mut rows = table(["NAME", "MEDIAN", "UNIT", "FROM", "TO", "TARGET", "RATIO", "RUNS"]);
    for figure in figures {
        rows.row([
            text(figure.name()),
            text(number(figure.value())),
            text(figure.unit()),
            text(number(figure.spreads()[0].0)),
            text(number(figure.spreads()[0].1)),
            text(figure.aim().map_or_default(number)),
            text(figure.ratio().map_or_default(number)),
            text(figure.runs()),
        ]);
    }
    rows.render(look)
}

/// Figures beside those of a peer.
fn pairs(figures: &[Figure], look: Look) -> String {
    let names = ["NAME", "MEDIAN", "UNIT", "FROM-TO", "PEER", "MEDIAN", "FROM-TO", "RATIO", "RUNS"];
    let span = |(from, to): (f64, f64)| format!("{}-{}", number(from), number(to));
    let mut rows = table(names);
    for figure in figures {
        rows.row([
            text(figure.name()),
            text(number(figure.value())),
            text(figure.unit()),
            text(span(figure.spreads()[0])),
            text(figure.peer().unwrap_or_default()),
            text(figure.peer_value().map_or_default(number)),
            text(figure.peer().map_or_default(|_| span(figure.spreads()[1]))),
            text(figure.ratio().map_or_default(number)),
            text(figure.runs()),
        ]);
    }
    rows.render(look)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::terminal::console::memory;

    #[test]
    fn a_figure_is_a_line_with_the_median_and_its_ratio_to_the_target() {
        let (console, data, _) = memory::console();
        let figure = Figure::of("plan.cold.boot", "us", Some(100.0), [70.0, 50.0, 90.0]);
        print(&[figure], true, &console).unwrap();
        assert_eq!(
            data.text(),
            "{\"name\":\"plan.cold.boot\",\"value\":70.0,\"unit\":\"us\",\"peer\":null,\
             \"peer_value\":null,\"ratio\":0.7,\"n\":3}\n"
        );
    }

    #[test]
    fn people_see_a_table_with_the_spread() {
        let (console, data, _) = memory::console();
        let figures = [
            Figure::of("converge.1k", "s", Some(2.0), [1.234, 0.5, 11.0]),
            Figure::of("converge.kept", "count", None, [0.0]),
        ];
        print(&figures, false, &console).unwrap();
        insta::assert_snapshot!(data.text(), @r"
        NAME            MEDIAN   UNIT    FROM    TO     TARGET   RATIO   RUNS
        converge.1k     1.23     s       0.500   11.0   2.00     0.617   3
        converge.kept   0        count   0       0      -        -       1
        ");
    }

    #[test]
    fn the_ratio_is_to_a_peer_that_ran_beside() {
        let figure = Figure::of("quorum.put.64", "per_s", None, [30.0, 20.0, 40.0]);
        let figure = figure.beside("etcd", [10.0, 9.0, 16.0]);
        insta::assert_snapshot!(pairs(std::slice::from_ref(&figure), Look::default()), @r"
        NAME            MEDIAN   UNIT    FROM-TO     PEER   MEDIAN   FROM-TO     RATIO   RUNS
        quorum.put.64   30.0     per_s   20.0-40.0   etcd   10.0     9.00-16.0   3.00    3
        ");
        let line = json_line(&figure).unwrap();
        assert!(line.contains("\"peer\":\"etcd\",\"peer_value\":10.0,\"ratio\":3.0,\"n\":3}"));
        let alone = Figure::of("quorum.put.64", "per_s", None, [1.0]).beside("etcd", []);
        assert_eq!((alone.peer(), alone.ratio()), (None, None));
    }
}
