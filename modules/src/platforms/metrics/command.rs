//! Metrics from a command, which prints one number, or lines with a place and a number.

use std::fs::File;

use kraken_actors::module::{Kit, ObjectView};
use kraken_os::process::PATH_DEFAULT;

use super::{Samples, TIMEOUT};
use crate::runtime::{
    command::{self, after_colon},
    secrets,
    shim::call::Call,
};

fn parse(output: &str) -> Result<Samples, String> {
    let lines = (1..).zip(output.lines().map(str::trim)).filter(|(_, line)| !line.is_empty());
    let series = lines.map(|(number, line)| {
        let (place, value) = line.rsplit_once(char::is_whitespace).unwrap_or(("", line));
        let wrong = |_| format!("line {number} of its output is neither NUMBER nor PLACE NUMBER");
        Ok((place.trim(), value.parse().map_err(wrong)?))
    });
    Samples::new(series.collect::<Result<_, String>>()?)
}

pub(super) async fn query(metric: &ObjectView, kit: &Kit) -> Result<Samples, String> {
    let text = |path| metric.cfg_text(path).unwrap_or_default();
    let named =
        metric.cfg_text("/access/secret").map(|it| ("KRAKEN_SECRET".to_owned(), it.to_owned()));
    let opened = secrets::variables(
        &named.into_iter().collect(),
        kit.reporter.secrets(),
        secrets::AGE_FOR_LOOKS,
    )
    .await
    .map_err(|why| why.to_string())?;
    let words: Vec<_> = metric.cfg.texts("/access/command").map(str::to_owned).collect();
    let mut call = Call { env: opened.clone(), folder: kit.data.clone(), ..Call::new(&words) };
    let variables = [
        ("PATH", PATH_DEFAULT),
        ("KRAKEN_QUERY", text("/query")),
        ("KRAKEN_URL", text("/access/url")),
        ("KRAKEN_BY", text("/by")),
    ];
    call.env.extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let run = async { command::capture(&call, File::open("/dev/null")?, TIMEOUT).await };
    let mut why = match run.await {
        Ok((finished, output)) if finished.status.success() => {
            return parse(&String::from_utf8_lossy(&output));
        }
        Ok((finished, _)) => format!("{}{}", finished.status, after_colon(&finished.output)),
        Err(error) => error.to_string(),
    };
    secrets::redact(&mut why, &opened);
    Err(why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_read_or_refused_by_line() {
        let samples = parse("0.5\r\n\neast \t 1e2\nwest NaN\n").unwrap();
        assert_eq!(samples.values.texts().collect::<Vec<_>>(), ["0.5 ", "100 east"]);
        assert_eq!(samples.dropped, ["west"]);
        for (output, expected) in [("1\neast 0,5", "line 2"), ("a 1\na 2", "several series")] {
            assert!(parse(output).is_err_and(|why| why.contains(expected)), "{output}");
        }
    }
}
