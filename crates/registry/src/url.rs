//! A registry's URL, and the login that it may have.

use percent_encoding::percent_decode_str;
use ureq::http::Uri;

const EXPECTED: &str =
    "expected http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH], with any of , / ? # in the login percent-encoded";

pub(crate) struct RegistryUrl {
    /// The URL without its login. Messages may show it.
    pub(crate) address: Uri,
    /// `USER:PASSWORD`, decoded.
    pub(crate) login: Option<Vec<u8>>,
}

impl RegistryUrl {
    /// Parses one URL. The error quotes no part of it.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = text.trim().split_once("://").ok_or(EXPECTED)?;
        let (login, location) = rest.rsplit_once('@').unwrap_or(("", rest));
        let address: Uri = format!("{scheme}://{location}").parse().map_err(|_| EXPECTED)?;
        let is_http = matches!(address.scheme_str(), Some("http" | "https"));
        // Other clients end the host at these characters, and so would read another URL.
        if !is_http || address.query().is_some() || login.contains(['/', '?', '#']) {
            return Err(EXPECTED);
        }
        Ok(Self {
            address,
            login: (!login.is_empty()).then(|| percent_decode_str(login).collect()),
        })
    }
}

/// Replaces each login in a valid list of URLs by `(hidden)`. The user goes too, since it may be an API key.
pub fn hide_logins(urls: &str) -> String {
    let hide = |url: &str| match url.split_once("://").zip(url.rsplit_once('@')) {
        Some(((scheme, _), (_, location))) => format!("{scheme}://(hidden)@{location}"),
        None => url.to_owned(),
    };
    urls.split(',').map(hide).collect::<Vec<_>>().join(",")
}
