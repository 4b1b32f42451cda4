//! A mock of the registry's API, and short ways to decode with it.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;

use anabranch_registry::{Decoded, Part, Registry, Settings, URL_PROPERTY};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

pub(crate) const LOGIN: &str = "ann:sesame";

/// Formats a response. `status` may be followed by header lines.
pub(crate) fn response(status: &str, body: &Value) -> String {
    let body = body.to_string();
    let length = body.len();
    format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}")
}

/// Sends what `respond` returns for a path, to requests with [`LOGIN`]. Returns its URL.
pub(crate) fn serve_with(mut respond: impl FnMut(&str) -> String + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let login = format!("Basic {}", STANDARD.encode(LOGIN));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().take(1_000).flatten() {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let text = if head.iter().any(|line| line.ends_with(&login)) {
                respond(head[0].split(' ').nth(1).unwrap())
            } else {
                response("401 X", &Value::Null)
            };
            stream.write_all(text.as_bytes()).unwrap();
        }
    });
    url
}

/// Serves documents by path, with its query or else without. Below `/down` it closes the connection.
pub(crate) fn serve(documents: Value) -> String {
    serve_with(move |path| {
        let without_query = path.split('?').next().unwrap();
        match documents.get(path).or(documents.get(without_query)) {
            _ if path.starts_with("/down") => String::new(),
            Some(document) => response("200 X", document),
            None => response("404 X", &Value::Null),
        }
    })
}

pub(crate) fn open(url: &str, login: &str) -> Registry {
    let mut settings = Settings::default();
    for (name, value) in [(URL_PROPERTY, url), ("basic.auth.user.info", login)] {
        assert_eq!(settings.set(name, value, Path::new("")), Ok(true));
    }
    settings.open().unwrap()
}

pub(crate) fn with_schema(kind: &str, schema: &str) -> Registry {
    let documents = json!({"/schemas/ids/1": {"schemaType": kind, "schema": schema}});
    open(&serve(documents), LOGIN)
}

/// Puts the id of schema 1 before a payload.
pub(crate) fn framed(payload: &[u8]) -> Vec<u8> {
    [&[0, 0, 0, 0, 1], payload].concat()
}

/// Decodes a payload with schema 1, as a value of the topic `orders`.
pub(crate) fn decoded(registry: &Registry, payload: &[u8]) -> Result<Decoded, String> {
    let decoded = registry.decode_in("orders", Part::Value, &framed(payload), |_| None);
    decoded.unwrap()
}

/// Returns the JSON of [`decoded`].
pub(crate) fn decode(registry: &Registry, payload: &[u8]) -> Result<String, String> {
    Ok(decoded(registry, payload)?.json)
}

/// Encodes a length-delimited Protobuf field.
pub(crate) fn delimited(number: u32, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost_reflect::prost::encoding::bytes::encode(number, &content.to_vec(), &mut bytes);
    bytes
}
