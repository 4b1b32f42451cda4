//! Addresses, and the failures of requests.

use super::*;
use std::net::TcpListener;

#[test]
fn names_fit_into_a_path() {
    assert_eq!(escape("a/b c?ü-._~"), "a%2Fb%20c%3F%C3%BC-._~");
}

#[test]
fn addresses_are_checked() {
    assert_eq!(
        AdminApi::at("127.0.0.1:9099").unwrap().base(),
        "http://127.0.0.1:9099"
    );
    assert_eq!(AdminApi::at("http://[::1]:1/").unwrap().base(), "http://[::1]:1");
    for (address, why) in [
        ("ftp://host:1", "ftp is not supported"),
        ("", "not the address of a listener"),
        ("http://host/console", "not the address of a listener"),
        ("http://somebody:sesame@host:1", "names a user"),
    ] {
        let failure = AdminApi::at(address).unwrap_err();
        assert!(failure.message.contains(why), "{failure}");
        assert!(!failure.message.contains("sesame"), "{failure}");
    }
}

#[test]
fn nobody_listening_is_said_with_what_to_do() {
    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let failure = AdminApi::at(&free.to_string()).unwrap().group("g").unwrap_err();
    assert_eq!(
        failure.message,
        format!("cannot reach the broker's HTTP listener at http://{free}: connection refused")
    );
    assert!(failure.hint.unwrap().contains("setting `http`"));
}

#[test]
fn a_listener_that_speaks_no_http_is_said_in_words() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    // As the Kafka listener does with a request for more bytes than it takes.
    let kafka = std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        std::io::Read::read(&mut socket, &mut [0; 4096]).unwrap()
    });
    let failure = AdminApi::at(&address).unwrap().metrics().unwrap_err();
    assert!(
        failure.message.ends_with("as the Kafka listener would"),
        "{failure}"
    );
    kafka.join().unwrap();
}

#[test]
fn a_listener_that_is_slow_is_not_called_unreachable() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let api = AdminApi::at(&listener.local_addr().unwrap().to_string()).unwrap();
    let failure = api
        .with_patience(Duration::from_millis(200))
        .group("g")
        .unwrap_err();
    assert!(failure.message.starts_with("no response in time"), "{failure}");
    assert_eq!(failure.exit, crate::failure::Exit::Unreachable);
}
