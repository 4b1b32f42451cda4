//! Tokens from a mock of an OAuth token endpoint.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use super::settings::config;
use crate::{Credentials, Token, TokenEndpoint};

pub(super) const LOGIN: &str = "sasl.oauthbearer.client.id=app\nsasl.oauthbearer.client.secret=sesame";
const FIRST: (u16, &str) = (200, r#"{"access_token": "first", "expires_in": "1000"}"#);

/// Gives these responses in turn. Returns its URL and the requests.
pub(super) fn mock(responses: &'static [(u16, &str)]) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (url, (sender, requests)) = (
        format!("http://{}/token", listener.local_addr().unwrap()),
        channel(),
    );
    std::thread::spawn(move || {
        for (status, body) in responses {
            let (mut stream, mut request) = (BufReader::new(listener.accept().unwrap().0), String::new());
            while stream.read_line(&mut request).unwrap() > 2 {}
            let length = request
                .lines()
                .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            stream
                .by_ref()
                .take(length.unwrap_or(0))
                .read_to_string(&mut request)
                .unwrap();
            sender.send(request).unwrap();
            let head = format!(
                "HTTP/1.1 {status} X\r\nLocation: /other\r\nContent-Length: {}",
                body.len()
            );
            stream
                .get_mut()
                .write_all(format!("{head}\r\n\r\n{body}").as_bytes())
                .unwrap();
        }
    });
    (url, requests)
}

pub(super) fn endpoint(url: &str, more: &str) -> Result<TokenEndpoint, String> {
    let lines = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={url}\n{more}"
    );
    match config(&lines)?.credentials {
        Some(Credentials::Token {
            token: Token::Endpoint(endpoint),
            ..
        }) => Ok(endpoint),
        other => panic!("{other:?}"),
    }
}

#[test]
fn all_dialects_send_the_same_request() {
    let (url, requests) = mock(&[FIRST; 4]);
    for more in [
        &format!("{LOGIN}\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.scope=a&b"),
        &format!(
            "{}\nsasl.oauthbearer.scope=a&b",
            LOGIN.replace(".client.", ".client.credentials.client.")
        ),
        "sasl.jaas.config=OAuthBearerLoginModule required clientId=app clientSecret=sesame scope='a&b';",
        "sasl.jaas.config=OAuthBearerLoginModule required oauth.client.id=app oauth.client.secret=sesame oauth.scope='a&b';",
    ] {
        assert_eq!(
            endpoint(&url, more).unwrap().token(Instant::now(), "").unwrap().0,
            "first"
        );
        let request = requests.recv().unwrap();
        assert!(
            request.starts_with("POST /token ") && request.contains("Basic YXBwOnNlc2FtZQ=="),
            "{request}"
        );
        assert!(
            request.ends_with("\r\ngrant_type=client_credentials&scope=a%26b"),
            "{request}"
        );
    }
}

#[test]
fn a_token_is_reused_and_outlasts_a_failed_renewal() {
    let (url, requests) = mock(&[FIRST, (503, ""), (200, r#"{"access_token": "second"}"#)]);
    let (endpoint, began) = (endpoint(&url, LOGIN).unwrap(), Instant::now());
    let after = |seconds| {
        endpoint
            .token(began + Duration::from_secs(seconds), "")
            .unwrap()
            .0
    };
    assert_eq!([after(0), after(600)], ["first"; 2]);
    assert_eq!(requests.try_iter().count(), 1);
    assert_eq!(after(800), "first");
    requests.recv_timeout(Duration::from_secs(60)).unwrap();
    assert_eq!([after(801), after(950)], ["first", "second"]);
}

#[test]
fn a_busy_endpoint_is_asked_again() {
    let (url, requests) = mock(&[(503, ""), (429, ""), FIRST]);
    assert_eq!(
        endpoint(&url, LOGIN)
            .unwrap()
            .token(Instant::now(), "")
            .unwrap()
            .0,
        "first"
    );
    assert_eq!(requests.try_iter().count(), 3);
}

#[test]
fn failures_name_their_cause_and_no_secret() {
    let (url, _requests) = mock(&[
        (
            401,
            r#"{"error": "invalid_client", "error_description": "sesame"}"#,
        ),
        (200, "<html>"),
        (302, ""),
    ]);
    for cause in ["401 Unauthorized: invalid_client", "no access_token", "302"] {
        let error = endpoint(&url, LOGIN)
            .unwrap()
            .token(Instant::now(), "")
            .unwrap_err();
        assert!(error.contains(cause) && !error.contains("sesame"), "{error}");
    }
    // Reading the settings sends nothing.
    for url in [
        "http://id.invalid/token",
        "https://app:sesame@id.invalid",
        "token",
    ] {
        assert!(
            endpoint(url, LOGIN)
                .unwrap_err()
                .ends_with("http only for this machine")
        );
    }
    let error = endpoint(&url, "sasl.oauthbearer.assertion.private.key.file=x").unwrap_err();
    assert!(error.contains("only the client credentials grant"), "{error}");
}

#[test]
fn an_assertion_is_a_grant_or_stands_for_the_secret() {
    let (url, requests) = mock(&[FIRST; 3]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().display();
    let grant = "grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&assertion=renewed";
    for (more, form) in [
        (
            format!(
                "sasl.oauthbearer.assertion.file={path}\nsasl.oauthbearer.grant.type=urn:ietf:params:oauth:grant-type:jwt-bearer"
            ),
            grant,
        ),
        (
            format!(
                "sasl.oauthbearer.assertion.file={path}\nsasl.oauthbearer.jwt.retriever.class=org.apache.kafka.JwtBearerJwtRetriever"
            ),
            grant,
        ),
        (
            format!(
                "sasl.jaas.config=OAuthBearerLoginModule required oauth.client.id=app oauth.client.assertion.location='{path}';"
            ),
            "grant_type=client_credentials&client_id=app\
             &client_assertion_type=urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer&client_assertion=renewed",
        ),
    ] {
        std::fs::write(&file, "outdated").unwrap();
        let endpoint = endpoint(&url, &more).unwrap();
        std::fs::write(&file, "renewed\n").unwrap();
        assert_eq!(endpoint.token(Instant::now(), "").unwrap().0, "first");
        let request = requests.recv().unwrap();
        assert!(
            request.ends_with(&format!("\r\n{form}")) && !request.contains("Basic"),
            "{request}"
        );
    }
}

#[test]
fn a_local_server_needs_no_scheme_and_may_state_fractions_of_seconds() {
    let (url, requests) = mock(&[(200, r#"{"access_token": "first", "expires_in": 3599.25}"#)]);
    let endpoint = endpoint(url.trim_start_matches("http://"), LOGIN).unwrap();
    for seconds in [0, 2_000] {
        let token = endpoint.token(Instant::now() + Duration::from_secs(seconds), "");
        assert_eq!(token.unwrap().0, "first");
    }
    assert_eq!(requests.try_iter().count(), 1);
}

fn token(line: &str) -> Result<String, String> {
    match config(&format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n{line}"
    ))?
    .credentials
    {
        Some(Credentials::Token { token, .. }) => Ok(token.read()?.0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_token_comes_from_strimzis_file_or_from_a_command() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "filed\n").unwrap();
    let option = format!("oauth.access.token.location='{}'", file.path().display());
    assert_eq!(
        token(&format!(
            "sasl.jaas.config=OAuthBearerLoginModule required {option};"
        ))
        .unwrap(),
        "filed"
    );
    let printed = |line| token(&format!("sasl.oauthbearer.token.command={line}"));
    assert_eq!(printed("echo plain").unwrap(), "plain");
    assert_eq!(
        printed(r#"echo '{"access_token": "wrapped"}'"#).unwrap(),
        "wrapped"
    );
    for (line, cause) in [
        ("echo sesame; exit 3", "ended with exit status: 3"),
        ("true", "is empty"),
        ("echo {sesame", "without access_token"),
        ("head -c 2000000 /dev/zero", "printed more than"),
    ] {
        let error = printed(line).unwrap_err();
        assert!(error.contains(cause) && !error.contains("sesame"), "{error}");
    }
}
