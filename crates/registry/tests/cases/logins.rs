//! A login in the registry's URL.

use std::path::Path;

use anabranch_registry::{Settings, URL_PROPERTY};
use serde_json::json;

use super::mock::{LOGIN, decode, serve};

/// Decodes a record. `HOST` in `urls` stands for a mock registry.
fn decode_with(urls: &str, properties: &[(&str, &str)]) -> Result<String, String> {
    let mock = serve(json!({"/schemas/ids/1": {"schemaType": "JSON", "schema": "{}"}}));
    let urls = urls.replace("HOST", mock.trim_start_matches("http://"));
    let mut settings = Settings::default();
    settings.set(URL_PROPERTY, &urls, Path::new(""))?;
    for (name, value) in properties {
        settings.set(name, value, Path::new(""))?;
    }
    decode(&settings.open()?, b"7")
}

#[test]
fn a_url_has_its_own_login_or_that_of_the_first() {
    for urls in [
        "http://ann:sesame@HOST",
        "http://%61nn:ses%61me@HOST/",
        "http://bob:wrong@HOST, http://ann:sesame@HOST",
        "http://ann:sesame@HOST/down,http://HOST",
    ] {
        assert_eq!(decode_with(urls, &[]).as_deref(), Ok("7"), "{urls}");
    }
}

#[test]
fn the_credentials_source_chooses_between_two_logins() {
    let source = "basic.auth.credentials.source";
    let info = "basic.auth.user.info";
    for result in [
        decode_with("http://ann:sesame@HOST", &[(info, "bob:wrong")]),
        decode_with("http://ann:sesame@HOST", &[(info, "bob:wrong"), (source, "URL")]),
        decode_with("http://bob:wrong@HOST", &[(info, LOGIN), (source, "USER_INFO")]),
    ] {
        assert_eq!(result.as_deref(), Ok("7"));
    }
}

#[test]
fn no_error_shows_a_login() {
    for (urls, reason) in [
        ("http://bob:hunter@HOST", "status 401"),
        ("http://bob:x@hunter@HOST", "status 401"),
        ("http://bob:1/hunter@HOST", "percent-encoded"),
        ("http://bob:1#hunter@HOST", "percent-encoded"),
        ("http://bob:1,hunter@HOST", "percent-encoded"),
        ("ftp://bob:hunter@HOST", "expected http"),
        ("bob:hunter@HOST", "expected http"),
    ] {
        let error = decode_with(urls, &[]).unwrap_err();
        assert!(error.contains(reason), "{urls}: {error}");
        assert!(!error.contains("bob") && !error.contains("hunter"), "{error}");
    }
}
