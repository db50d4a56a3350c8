//! Runs the system's own tools, without a shell and with untranslated messages.

use std::{
    fs,
    io::{self, Write as _},
    os::fd::OwnedFd,
    time::Duration,
};

use kraken_os::process::PATH_DEFAULT;

use super::{
    command::{self, Finished, after_colon},
    shim::call::Call,
};

/// How long a tool may take to answer a query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a tool may take to make a change, by default.
const CHANGE_TIMEOUT: Duration = Duration::from_mins(1);
/// How much of the end of a tool's output an error quotes, in bytes.
const QUOTED_BYTES_MAX: usize = 600;

/// A command with the environment that tools get.
pub(crate) fn call(words: &[impl AsRef<str>]) -> Call {
    let words: Vec<String> = words.iter().map(|word| word.as_ref().to_owned()).collect();
    let fixed = [("PATH", PATH_DEFAULT), ("LC_ALL", "C"), ("DEBIAN_FRONTEND", "noninteractive")];
    let proxies = ["http_proxy", "https_proxy", "no_proxy"].into_iter();
    let proxies = proxies.filter_map(|name| Some((name.to_owned(), std::env::var(name).ok()?)));
    let env =
        fixed.into_iter().map(|(name, value)| (name.into(), value.into())).chain(proxies).collect();
    Call { env, folder: "/".into(), ..Call::new(&words) }
}

fn failure(call: &Call, Finished { status, output }: &Finished) -> String {
    let end = &output[output.ceil_char_boundary(output.len().saturating_sub(QUOTED_BYTES_MAX))..];
    format!(
        "{} failed ({status}){}",
        call.program,
        after_colon(&end.lines().collect::<Vec<_>>().join(" "))
    )
}

/// Runs a command that must succeed.
pub(crate) async fn run(words: &[impl AsRef<str>]) -> Result<(), String> {
    run_within(words, CHANGE_TIMEOUT).await
}

/// The same with another time limit.
pub(crate) async fn run_within(words: &[impl AsRef<str>], limit: Duration) -> Result<(), String> {
    run_call(&call(words), limit).await
}

/// The same for a command with its own environment or directory.
pub(crate) async fn run_call(call: &Call, limit: Duration) -> Result<(), String> {
    succeed(call, limit).await.map(drop)
}

/// The end of all that a command prints, warnings too. It must succeed.
pub(crate) async fn messages(words: &[impl AsRef<str>], limit: Duration) -> Result<String, String> {
    succeed(&call(words), limit).await
}

async fn succeed(call: &Call, limit: Duration) -> Result<String, String> {
    let finished =
        Box::pin(command::run(call, None, limit)).await.map_err(|error| error.to_string())?;
    if finished.status.success() { Ok(finished.output) } else { Err(failure(call, &finished)) }
}

/// The standard output of a command that must succeed.
pub(crate) async fn query(words: &[impl AsRef<str>]) -> Result<String, String> {
    query_within(words, QUERY_TIMEOUT).await
}

/// The same with another time limit.
pub(crate) async fn query_within(
    words: &[impl AsRef<str>],
    limit: Duration,
) -> Result<String, String> {
    exchange(words, "", limit).await
}

/// The standard output of a command, whatever its exit status.
pub(crate) async fn output(words: &[impl AsRef<str>], limit: Duration) -> Result<String, String> {
    Ok(capture(&call(words), "", limit).await?.1)
}

/// The standard output of a command that must succeed, or else print `expected`.
pub(crate) async fn query_for(
    words: &[impl AsRef<str>],
    expected: &str,
    limit: Duration,
) -> Result<String, String> {
    let call = call(words);
    let (finished, output) = capture(&call, "", limit).await?;
    let is_complete = finished.status.success() || output.contains(expected);
    if is_complete { Ok(output) } else { Err(failure(&call, &finished)) }
}

/// Runs a command with a short input, which other users must not see among its arguments.
pub(crate) async fn feed(words: &[impl AsRef<str>], input: &str) -> Result<(), String> {
    exchange(words, input, CHANGE_TIMEOUT).await.map(drop)
}

async fn exchange(
    words: &[impl AsRef<str>],
    input: &str,
    limit: Duration,
) -> Result<String, String> {
    let call = call(words);
    let (finished, output) = capture(&call, input, limit).await?;
    if finished.status.success() { Ok(output) } else { Err(failure(&call, &finished)) }
}

async fn capture(call: &Call, input: &str, limit: Duration) -> Result<(Finished, String), String> {
    let filled = io::pipe()
        .and_then(|(reader, mut writer)| writer.write_all(input.as_bytes()).map(|()| reader));
    let input = fs::File::from(OwnedFd::from(filled.map_err(|error| error.to_string())?));
    let (finished, output) = Box::pin(command::capture(call, input, limit))
        .await
        .map_err(|it| format!("{}: {it}", call.program))?;
    Ok((finished, String::from_utf8_lossy(&output).into_owned()))
}
