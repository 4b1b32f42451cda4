//! Tokens from a mock of an OAuth token endpoint.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use super::settings::config;
use crate::{Credentials, Token, TokenEndpoint};

const LOGIN: &str = "sasl.oauthbearer.client.id=app\nsasl.oauthbearer.client.secret=sesame";
const FIRST: (u16, &str) = (200, r#"{"access_token": "first", "expires_in": "1000"}"#);

/// Gives these responses in turn. Returns its URL and the requests.
fn mock(responses: &'static [(u16, &str)]) -> (String, Receiver<String>) {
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
                .take(length.unwrap())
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

fn endpoint(url: &str, more: &str) -> Result<TokenEndpoint, String> {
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
            endpoint(&url, more).unwrap().token(Instant::now()).unwrap().0,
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
    let after = |seconds| endpoint.token(began + Duration::from_secs(seconds)).unwrap().0;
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
        endpoint(&url, LOGIN).unwrap().token(Instant::now()).unwrap().0,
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
        let error = endpoint(&url, LOGIN).unwrap().token(Instant::now()).unwrap_err();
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
    let error = endpoint(&url, "sasl.oauthbearer.assertion.file=x").unwrap_err();
    assert!(error.contains("only the client credentials grant"), "{error}");
}
