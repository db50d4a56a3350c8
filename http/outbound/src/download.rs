//! Downloads a file of which the caller knows the checksum.

use std::{fs::File, io::Write as _, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::{
    Request, Uri,
    header::{LOCATION, USER_AGENT},
};
use tokio::time::timeout;
use url::Url;

use crate::{BoxError, Client, Options, root_cause};

/// How long a server may be silent.
const SILENT_MAX: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const REDIRECTS_MAX: usize = 5;
const DOWNLOAD_BYTES_MAX: usize = 512 << 20;

/// Writes what is at a URL into a file.
pub async fn download(url: String, file: File) -> Result<(), String> {
    // A query may be a credential.
    let shown = url.split('?').next().unwrap_or_default();
    follow(&url, file).await.map_err(|why| format!("{shown}: {}", root_cause(&*why)))
}

/// Where a `Location` leads: RFC 3986, 5.2.
fn resolve(from: &Uri, to: &str) -> Result<Uri, BoxError> {
    Ok(Url::parse(&from.to_string())?.join(to)?.as_str().parse()?)
}

async fn follow(url: &str, mut file: File) -> Result<(), BoxError> {
    let client = Client::new(Options::external(CONNECT_TIMEOUT));
    let mut uri: Uri = url.parse()?;
    for _ in 0..=REDIRECTS_MAX {
        let request = Request::get(&uri).header(USER_AGENT, "kraken").body(Bytes::new())?;
        let (head, body) = timeout(SILENT_MAX, client.send(request)).await??.into_parts();
        if let Some(to) = head.headers.get(LOCATION).filter(|_| head.status.is_redirection()) {
            uri = resolve(&uri, to.to_str()?)?;
            continue;
        }
        if !head.status.is_success() {
            return Err(head.status.to_string().into());
        }
        let mut body = Limited::new(body, DOWNLOAD_BYTES_MAX);
        while let Some(frame) = timeout(SILENT_MAX, body.frame()).await? {
            file.write_all(&frame?.into_data().unwrap_or_default())?;
        }
        return Ok(());
    }
    Err("too many redirects".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_is_relative_to_its_request() {
        let from = Uri::from_static("https://a/b/c?d");
        for (to, expected) in [
            ("http://x/y", "http://x/y"),
            ("https://xn--kln-sna.example/y", "https://xn--kln-sna.example/y"),
            ("//x/y", "https://x/y"),
            ("/y", "https://a/y"),
            ("y", "https://a/b/y"),
            ("../y", "https://a/y"),
            ("?y=%2f+%3D", "https://a/b/c?y=%2f+%3D"),
        ] {
            assert_eq!(resolve(&from, to).unwrap().to_string(), expected);
        }
    }
}
