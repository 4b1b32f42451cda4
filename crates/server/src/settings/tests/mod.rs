//! Tests of configurations that were written for Kafka.

mod data_dir;
mod file;
mod images;
mod security;

use super::{Resolved, Sources, resolve};

/// Returns sources with `server.properties`, unless `file` is empty, and variables written as `NAME=VALUE`.
fn sources(file: &str, env: &[&str]) -> Sources {
    let variable = |text: &&str| {
        let (name, value) = text.split_once('=').unwrap();
        (name.to_owned(), value.to_owned())
    };
    Sources {
        default_data: "/default".to_owned(),
        file: (!file.is_empty()).then(|| ("server.properties".to_owned(), file.to_owned())),
        env: env.iter().map(variable).collect(),
        home: Some("/home/ann".to_owned()),
        host_name: "c0ffee".to_owned(),
        ..Sources::default()
    }
}

/// Returns `sources` with the flag `--set NAME=VALUE`.
fn with_flag(mut sources: Sources, name: &str, value: &str) -> Sources {
    let flag = (name.to_owned(), vec![value.to_owned()], format!("--set {name}"));
    sources.flags.push(flag);
    sources
}

/// Returns sources with only the file `path`.
fn named(path: &str, text: &str) -> Sources {
    Sources {
        file: Some((path.to_owned(), text.to_owned())),
        ..sources("", &[])
    }
}

#[track_caller]
fn accepted(sources: &Sources) -> Resolved {
    match resolve(sources) {
        Ok(resolved) => resolved,
        Err(errors) => panic!("{errors}\nfor {sources:?}"),
    }
}

#[track_caller]
fn assert_rejected(sources: &Sources, part: &str) {
    match resolve(sources) {
        Ok(_) => panic!("accepted: {sources:?}"),
        Err(errors) => assert!(errors.to_string().contains(part), "no {part:?} in {errors}"),
    }
}

#[track_caller]
fn assert_warns(resolved: &Resolved, part: &str) {
    let warnings = resolved.warnings.join("\n");
    assert!(warnings.contains(part), "no {part:?} in {warnings}");
}

/// Returns the value of a broker-wide Kafka setting, if it was set.
fn value<'a>(resolved: &'a Resolved, name: &str) -> Option<&'a str> {
    resolved.settings.server.broker.get(name).map(String::as_str)
}

/// Returns each listener with the address that it advertises.
fn listeners(resolved: &Resolved) -> Vec<String> {
    let settings = &resolved.settings;
    let describe = |listener| match settings.advertised(listener) {
        Some(address) => format!("{listener} as {address}"),
        None => listener.to_string(),
    };
    settings.listen.iter().map(describe).collect()
}
