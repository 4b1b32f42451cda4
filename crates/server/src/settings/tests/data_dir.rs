//! Which directory holds the data.

use std::path::Path;

use super::*;
use crate::settings::DirectoryContents;

/// A file system in which a directory's name says what it holds.
fn inspect(path: &Path) -> DirectoryContents {
    match path.to_str().unwrap() {
        "/kafka" => DirectoryContents::Kafka(path.to_owned()),
        "/ours" | "/old,/literal" | "~/literal" => DirectoryContents::Anabranch,
        "/locked" => DirectoryContents::Unusable("no permission".to_owned()),
        _ => DirectoryContents::Empty,
    }
}

fn on_disk(sources: Sources) -> Sources {
    Sources {
        inspect: Some(inspect),
        ..sources
    }
}

#[track_caller]
fn assert_uses(sources: Sources, path: &str) -> Resolved {
    let resolved = accepted(&on_disk(sources));
    assert_eq!(resolved.settings.server.data_dir.to_str(), Some(path));
    resolved
}

#[test]
fn kafkas_data_is_never_taken_for_empty() {
    for sources in [
        sources("log.dirs=/kafka", &[]),
        sources("", &["KAFKA_LOG_DIRS=/new,/kafka"]),
        sources("", &["ANABRANCH_IMAGE_DATA=/image", "KAFKA_CFG_LOG_DIRS=/kafka"]),
        sources(
            "",
            &["ANABRANCH_IMAGE_DATA=/image", "ANABRANCH_IMAGE_VOLUME=/kafka"],
        ),
        sources("", &["ANABRANCH_IMAGE_DATA=/kafka"]),
    ] {
        assert_rejected(&on_disk(sources), "/kafka holds Apache Kafka's data");
    }
    let resolved = assert_uses(with_flag(sources("log.dirs=/kafka", &[]), "data", "/new"), "/new");
    assert_warns(&resolved, "Kafka's topics in /kafka are left as they are");
}

#[test]
fn a_replaced_log_dirs_is_named() {
    let resolved = assert_uses(sources("", &["ANABRANCH_DATA=/a", "KAFKA_LOG_DIRS=/b"]), "/a");
    assert_warns(
        &resolved,
        "KAFKA_LOG_DIRS: log.dirs has no effect: environment variable ANABRANCH_DATA",
    );
}

#[test]
fn the_image_stores_data_where_kafka_would() {
    let image = "ANABRANCH_IMAGE_DATA=/image";
    let volume = "ANABRANCH_IMAGE_VOLUME=/volume";
    assert_uses(sources("", &[image]), "/image");
    assert_uses(sources("", &[image, volume]), "/volume");
    assert_uses(sources("", &[image, volume, "KAFKA_LOG_DIRS=/new"]), "/new");
    assert_uses(sources("log.dirs=/new", &[image, volume]), "/new");
}

#[test]
fn a_container_of_the_released_image_starts_with_its_data() {
    let filled = "ANABRANCH_IMAGE_DATA=/ours";
    for named in [
        "KAFKA_LOG_DIRS=/new",
        "KAFKA_LOG_DIRS=/kafka",
        "ANABRANCH_IMAGE_VOLUME=/new",
    ] {
        let resolved = assert_uses(sources("", &[filled, named]), "/ours");
        assert_warns(&resolved, "already holds this broker's data");
    }
    assert_uses(sources("", &[filled, "ANABRANCH_DATA=/new"]), "/new");
    assert_uses(sources("", &[filled, "KAFKA_LOG_DIRS=/locked"]), "/ours");
}

#[test]
fn the_image_does_not_start_without_its_mounted_volume() {
    let image = "ANABRANCH_IMAGE_DATA=/image";
    for sources in [
        sources("", &[image, "KAFKA_LOG_DIRS=/locked"]),
        sources("", &[image, "ANABRANCH_IMAGE_VOLUME=/locked"]),
        sources("log.dirs=/locked", &[image]),
    ] {
        assert_rejected(
            &on_disk(sources),
            "/locked cannot be the data directory: no permission",
        );
    }
}

#[test]
fn several_directories_do_not_become_one_name() {
    for sources in [
        sources("log.dirs=/a, /b", &[]),
        named("broker.toml", "log.dirs = \"/a,/b\""),
    ] {
        assert_rejected(&on_disk(sources), "log.dirs names 2 directories");
    }
    assert_warns(
        &assert_uses(sources("", &["KAFKA_LOG_DIRS=/a,/b"]), "/a"),
        "only /a is used",
    );
    assert_uses(sources("log.dirs=/a,", &[]), "/a");
    assert_uses(named("broker.toml", "data = \"/a,b\""), "/a,b");
}

#[test]
fn a_path_is_not_taken_literally_by_mistake() {
    for path in ["~/logs", "$HOME/logs", "${HOME}/logs"] {
        assert_uses(
            named("broker.toml", &format!("data = \"{path}\"")),
            "/home/ann/logs",
        );
    }
    for path in ["\"/a\"", "C:/kafka", "C:\\kafka", "${env:DATA}", "/a # fast disk"] {
        assert_rejected(
            &sources(&format!("node.id:1\nlog.dirs={path}"), &[]),
            "exactly that name",
        );
    }
}

#[test]
fn a_literal_path_that_the_release_filled_stays_in_use() {
    for path in ["/old,/literal", "~/literal"] {
        assert_uses(named("broker.toml", &format!("log.dirs = \"{path}\"")), path);
    }
}
