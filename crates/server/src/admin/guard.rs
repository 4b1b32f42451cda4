//! Who may ask, and who may order.
//!
//! Where a request needs a login, [`super::access`] decides who may do what; elsewhere the API has no users. Either way it is kept
//! from web pages of others, which a browser on a trusted machine may be made to load:
//!
//! - *DNS rebinding*: a page of `evil.example` whose name has come to mean 127.0.0.1. Its requests carry that name as their
//!   `Host`, so only names that nobody else can own are answered: addresses, `localhost`, names without a dot, and
//!   those that the setting `admin.hosts` lists.
//! - *Forged orders*: a page that has the browser send a POST. The browser says where it came from (`Origin`), and that must be this
//!   server.
//!
//! Without a login, orders come from this machine, or with the token of `admin.token.file`. Who comes through a proxy (`Forwarded`,
//! `X-Forwarded-For`) is not on this machine, wherever the proxy is.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{AUTHORIZATION, FORWARDED, HOST, HeaderName, ORIGIN, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use subtle::ConstantTimeEq;

use super::identity::Identity;
use super::routes::refused;
use crate::config::HttpLogin;
use crate::security::OAuthConfig;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Fewest bytes of a token: less can be guessed.
const TOKEN_BYTES_MIN: usize = 16;
/// Most bytes of a token: what fits into a header with room to spare.
const TOKEN_BYTES_MAX: usize = 1_024;

/// What is let through.
#[derive(Clone, Debug, Default)]
pub(crate) struct Guard {
    /// Names besides those that are always good, in lower case; `*` is every name.
    pub(crate) hosts: Vec<String>,
    /// Lets orders in from elsewhere.
    pub(crate) token: Option<String>,
    /// The issuers of the listeners that offer OAUTHBEARER.
    pub(crate) token_issuers: Vec<OAuthConfig>,
    pub(crate) login: HttpLogin,
    pub(crate) has_acls: bool,
    /// The certificate that this port demands is the login, as it is at the Kafka listeners.
    pub(crate) trusts_certificates: bool,
    /// `/metrics` needs no login.
    pub(crate) opens_metrics: bool,
    /// The port speaks HTTPS.
    pub(crate) has_tls: bool,
}

/// Checks a token from a file: one line of visible ASCII.
///
/// # Errors
/// What is wrong with it.
pub(crate) fn parse_token(text: &str) -> Result<String, String> {
    let token = text.trim();
    if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("a token is one line of letters, digits and punctuation, without spaces".to_owned());
    }
    if !(TOKEN_BYTES_MIN..=TOKEN_BYTES_MAX).contains(&token.len()) {
        return Err(format!(
            "a token has {TOKEN_BYTES_MIN} to {TOKEN_BYTES_MAX} characters, not {}; `openssl rand -hex 32` makes a good one",
            token.len()
        ));
    }
    Ok(token.to_owned())
}

/// Lets through what was meant for this server.
pub(crate) async fn known_host(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    let host = host_of(&request);
    match host {
        Some(host) if guard.is_known(host) => next.run(request).await,
        _ => refused(
            StatusCode::MISDIRECTED_REQUEST,
            "unknown-host",
            &format!(
                "the host name {:?} is not allowed; use the broker's address, or add the name to the setting admin.hosts",
                host.unwrap_or_default()
            ),
        ),
    }
}

/// Lets orders through that may be given.
pub(crate) async fn may_order(
    State(guard): State<Arc<Guard>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    if request.extensions().get::<Identity>().is_some() {
        return same_origin(request, next).await;
    }
    let verdict = guard.judge(
        peer.ip(),
        host_of(&request).unwrap_or_default(),
        request.headers(),
    );
    match verdict {
        Verdict::Welcome => next.run(request).await,
        Verdict::OtherOrigin => other_origin(),
        Verdict::NotHere => refused(
            StatusCode::FORBIDDEN,
            "forbidden",
            "admin requests are accepted only from the broker's machine; send it from there, or set admin.token.file",
        ),
        Verdict::NoToken => ask_for_token(),
    }
}

fn ask_for_token() -> Response {
    let text = "admin requests from another machine need the token of admin.token.file (Authorization: Bearer TOKEN)";
    let mut response = refused(StatusCode::UNAUTHORIZED, "unauthorized", text);
    let scheme = HeaderValue::from_static("Bearer");
    response.headers_mut().insert(WWW_AUTHENTICATE, scheme);
    response
}

/// Lets a request through unless a page of another origin has sent it.
pub(crate) async fn same_origin(request: Request, next: Next) -> Response {
    match is_own_page(host_of(&request).unwrap_or_default(), request.headers()) {
        true => next.run(request).await,
        false => other_origin(),
    }
}

/// Returns whether a request comes from this machine, and not through a proxy.
pub(super) fn is_local(peer: IpAddr, headers: &HeaderMap) -> bool {
    peer.to_canonical().is_loopback()
        && !headers.contains_key(FORWARDED)
        && !headers.contains_key(FORWARDED_FOR)
}

fn other_origin() -> Response {
    let text = "cross-origin requests are rejected; behind a proxy, pass the Host header on unchanged";
    refused(StatusCode::FORBIDDEN, "forbidden", text)
}

fn host_of(request: &Request) -> Option<&str> {
    let header = request.headers().get(HOST).and_then(|host| host.to_str().ok());
    header.or_else(|| request.uri().authority().map(axum::http::uri::Authority::as_str))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Welcome,
    OtherOrigin,
    NotHere,
    NoToken,
}

impl Guard {
    pub(super) fn needs_login(&self, peer: IpAddr, headers: &HeaderMap) -> bool {
        match self.login {
            HttpLogin::Never => false,
            HttpLogin::FromOtherMachines => !is_local(peer, headers),
            HttpLogin::Always => true,
        }
    }

    fn is_known(&self, host: &str) -> bool {
        let Some(name) = name_of(host) else {
            return false;
        };
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let is_plain = !name.is_empty() && !name.contains('.');
        is_plain
            || name.parse::<IpAddr>().is_ok()
            || name.ends_with(".localhost")
            || self.hosts.iter().any(|known| known == "*" || *known == name)
    }

    pub(super) fn is_token(&self, given: &str) -> bool {
        self.token
            .as_ref()
            .is_some_and(|token| given.as_bytes().ct_eq(token.as_bytes()).into())
    }

    fn judge(&self, peer: IpAddr, host: &str, headers: &HeaderMap) -> Verdict {
        if !is_own_page(host, headers) {
            return Verdict::OtherOrigin;
        }
        if is_local(peer, headers) {
            return Verdict::Welcome;
        }
        match &self.token {
            None => Verdict::NotHere,
            Some(_) if self.has_token(headers) => Verdict::Welcome,
            Some(_) => Verdict::NoToken,
        }
    }

    fn has_token(&self, headers: &HeaderMap) -> bool {
        let given = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let given = given.and_then(|value| value.split_once(' '));
        given.is_some_and(|(scheme, given)| {
            scheme.eq_ignore_ascii_case("bearer") && self.is_token(given.trim())
        })
    }
}

/// The name or address without its port and brackets; `None` for what is no host.
fn name_of(host: &str) -> Option<&str> {
    if let Some(rest) = host.strip_prefix('[') {
        let (address, after) = rest.split_once(']')?;
        let has_port = after.is_empty() || after.starts_with(':');
        return has_port.then_some(address);
    }
    let name = host.split_once(':').map_or(host, |(name, _)| name);
    // More colons: an address without brackets is no host.
    (host.matches(':').count() <= 1).then_some(name)
}

/// Whether no page has sent it, or one of this server.
fn is_own_page(host: &str, headers: &HeaderMap) -> bool {
    let site = headers.get(FETCH_SITE).map(HeaderValue::as_bytes);
    if site.is_some_and(|site| site != b"same-origin" && site != b"none") {
        return false;
    }
    let Some(origin) = headers.get(ORIGIN) else {
        return true;
    };
    let origin = origin.to_str().unwrap_or_default();
    // Behind a proxy the page may have come over TLS: the scheme is not ours to know.
    let place = origin
        .strip_prefix("http://")
        .or_else(|| origin.strip_prefix("https://"));
    !host.is_empty() && place.is_some_and(|place| place.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: &str = "127.0.0.1";
    const THERE: &str = "192.0.2.7";
    const TOKEN: &str = "0123456789abcdef";

    fn guard(token: Option<&str>) -> Guard {
        Guard {
            hosts: vec!["broker.example".to_owned()],
            token: token.map(str::to_owned),
            ..Guard::default()
        }
    }

    fn judged(token: Option<&str>, peer: &str, headers: &[(&'static str, &'static str)]) -> Verdict {
        let headers = headers
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        guard(token).judge(peer.parse().unwrap(), "localhost:9099", &headers.collect())
    }

    #[test]
    fn names_that_nobody_else_can_own_are_known() {
        let guard = guard(None);
        for host in [
            "127.0.0.1:9099",
            "192.0.2.1",
            "[::1]:9099",
            "[::1]",
            "localhost:9099",
            "LOCALHOST",
            "a.localhost:1",
            "anabranch:9099",
            "broker.example",
            "Broker.Example.:9099",
        ] {
            assert!(guard.is_known(host), "{host}");
        }
        for host in [
            "evil.example:9099",
            "",
            ":9099",
            "127.0.0.1.evil.example",
            "localhost.evil.example",
            "[::1",
            "::1",
            "sub.broker.example",
            "127.0.0.1:9099:1",
            "[::1]evil.example",
            ".",
        ] {
            assert!(!guard.is_known(host), "{host}");
        }
        let open = Guard {
            hosts: vec!["*".to_owned()],
            ..Guard::default()
        };
        assert!(open.is_known("evil.example"));
    }

    #[test]
    fn orders_come_from_here_or_with_the_token() {
        let bearer = ("authorization", "Bearer 0123456789abcdef");
        assert_eq!(judged(None, HERE, &[]), Verdict::Welcome);
        assert_eq!(judged(Some(TOKEN), HERE, &[]), Verdict::Welcome);
        assert_eq!(judged(None, "::ffff:127.0.0.1", &[]), Verdict::Welcome);
        assert_eq!(judged(None, THERE, &[]), Verdict::NotHere);
        assert_eq!(judged(None, THERE, &[bearer]), Verdict::NotHere);
        assert_eq!(judged(Some(TOKEN), THERE, &[]), Verdict::NoToken);
        assert_eq!(judged(Some(TOKEN), THERE, &[bearer]), Verdict::Welcome);
        for wrong in [
            "Bearer 0123456789abcdeF",
            "Bearer 0123456789abcde",
            "Basic 0123456789abcdef",
            "Bearer",
        ] {
            assert_eq!(
                judged(Some(TOKEN), THERE, &[("authorization", wrong)]),
                Verdict::NoToken,
                "{wrong}"
            );
        }
    }

    #[test]
    fn a_proxy_on_this_machine_makes_nobody_local() {
        assert_eq!(
            judged(None, HERE, &[("x-forwarded-for", "192.0.2.7")]),
            Verdict::NotHere
        );
        assert_eq!(
            judged(Some(TOKEN), HERE, &[("forwarded", "for=192.0.2.7")]),
            Verdict::NoToken
        );
    }

    #[test]
    fn pages_of_others_order_nothing() {
        for origin in ["http://localhost:9099", "https://localhost:9099"] {
            assert_eq!(
                judged(None, HERE, &[("origin", origin)]),
                Verdict::Welcome,
                "{origin}"
            );
        }
        for origin in [
            "http://evil.example",
            "null",
            "http://localhost",
            "http://localhost:9099.evil.example",
            "",
        ] {
            assert_eq!(
                judged(None, HERE, &[("origin", origin)]),
                Verdict::OtherOrigin,
                "{origin}"
            );
        }
        for site in ["cross-site", "same-site"] {
            assert_eq!(
                judged(None, HERE, &[("sec-fetch-site", site)]),
                Verdict::OtherOrigin,
                "{site}"
            );
        }
        // Not even with the token: a page that has it was given it by somebody.
        let both = [
            ("origin", "http://evil.example"),
            ("authorization", "Bearer 0123456789abcdef"),
        ];
        assert_eq!(judged(Some(TOKEN), THERE, &both), Verdict::OtherOrigin);
    }

    #[test]
    fn a_token_is_worth_its_name() {
        assert_eq!(parse_token(" 0123456789abcdef\n").unwrap(), TOKEN);
        assert!(parse_token("short").unwrap_err().contains("16 to 1024"));
        assert!(
            parse_token("0123456789 abcdef")
                .unwrap_err()
                .contains("without spaces")
        );
    }
}
