//! Where a server is, and how a path to it is written.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::{Error, error::Broken};

/// The longest URL that hyper sends or accepts, in bytes.
const URI_BYTES_MAX: usize = 65_534;

/// The address of a server, such as `http://127.0.0.1:3141`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Base(String);

impl Base {
    /// Reads an address; without a scheme it is HTTP.
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let wrong = |why: &str| Error::BadServer { url: text.to_owned(), why: why.to_owned() };
        if text.starts_with("unix:") && text.contains('/') {
            return Ok(Self(text.to_owned()));
        }
        let text_with_scheme =
            if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
        let uri: hyper::Uri =
            text_with_scheme.parse().map_err(|_| wrong("write it as http://host:port"))?;
        match (uri.scheme_str(), uri.authority(), uri.path()) {
            (Some(scheme @ ("http" | "https")), Some(authority), "/" | "") => {
                Ok(Self(format!("{scheme}://{authority}")))
            }
            (Some("http" | "https"), Some(_), _) => {
                Err(wrong("it has a path; write it as http://host:port"))
            }
            _ => Err(wrong("write it as http://host:port, https://host:port or unix:/path")),
        }
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn join(&self, path: &str) -> String {
        format!("{}{path}", self.socket().map_or(self.as_str(), |_| "http://localhost"))
    }

    /// The URL of a path, unless it is too long. Only a list of names makes it so.
    pub(super) fn checked_join(&self, path: &str) -> Result<String, Broken> {
        let url = self.join(path);
        if url.len() > URI_BYTES_MAX {
            return Err(Broken::Unsendable(format!(
                "its names take more than {URI_BYTES_MAX} bytes; use a selector, or a node set \
                 such as n[1-2000]"
            )));
        }
        Ok(url)
    }

    /// The path, if it is a Unix socket.
    pub(super) fn socket(&self) -> Option<&str> {
        self.0.strip_prefix("unix:")
    }
}

/// The same server with TLS: one port takes both.
pub fn with_tls(url: &str) -> String {
    url.strip_prefix("http://").map_or_else(|| url.to_owned(), |rest| format!("https://{rest}"))
}

/// All but the unreserved characters of RFC 3986, 2.3.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Writes a text so that it may stand in a path or a query.
pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Writes a query of what is given.
pub(super) fn query(parameters: &[(&str, Option<String>)]) -> String {
    let given = parameters.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
    let written: Vec<String> =
        given.map(|(name, value)| format!("{name}={}", encode(value))).collect();
    if written.is_empty() { String::new() } else { format!("?{}", written.join("&")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_people_write_them() {
        for text in ["http://127.0.0.1:3141", "127.0.0.1:3141", "http://127.0.0.1:3141/"] {
            assert_eq!(Base::parse(text).unwrap().as_str(), "http://127.0.0.1:3141", "{text}");
        }
        for text in ["http://x:1/v1", "ftp://x", "", "http://"] {
            assert!(Base::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn queries_hold_what_is_given() {
        let parameters = [
            ("selector", Some("rack=r1,role!=gw".to_owned())),
            ("limit", None),
            ("names", Some("n[1-8]".to_owned())),
        ];
        assert_eq!(query(&parameters), "?selector=rack%3Dr1%2Crole%21%3Dgw&names=n%5B1-8%5D");
        assert_eq!(query(&[("limit", None)]), "");
    }
}
