//! Finds out, without writing, what a candidate for the data directory holds.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anabranch_server::settings::DirectoryContents;
use rustix::fs::Access;

use crate::failure::reason;

/// Entries that Kafka keeps at the top of a log directory.
const KAFKA_FILES: [&str; 4] = [
    "meta.properties",
    "__cluster_metadata-0",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
];

/// How many entries of a directory are searched for a log directory of Kafka.
const CHILDREN_MAX: usize = 1000;

/// Returns what the directory at `path` holds.
pub(crate) fn inspect(path: &Path) -> DirectoryContents {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    if path.join("META").exists() {
        return DirectoryContents::Anabranch;
    }
    let children: Vec<PathBuf> = match fs::read_dir(&path) {
        Ok(entries) => entries
            .flatten()
            .take(CHILDREN_MAX)
            .map(|entry| entry.path())
            .collect(),
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        Err(error) => return DirectoryContents::Unusable(format!("it cannot be read ({})", reason(&error))),
    };
    // The parent counts because Kafka does not start with a directory in its log directory that is not a partition.
    let existing = path.ancestors().find(|above| above.exists());
    let mut nearby = existing
        .into_iter()
        .chain(path.parent())
        .chain(children.iter().map(PathBuf::as_path));
    if let Some(found) = nearby.find(|one| KAFKA_FILES.iter().any(|name| one.join(name).exists())) {
        return DirectoryContents::Kafka(found.to_owned());
    }
    if existing.is_some_and(|above| rustix::fs::access(above, Access::WRITE_OK).is_err()) {
        let user = rustix::process::getuid().as_raw();
        return DirectoryContents::Unusable(format!("user {user} cannot write there"));
    }
    // A broker that was stopped while it created the directory leaves its lock file.
    if path.join("LOCK").exists() || children.iter().all(|child| child.ends_with("lost+found")) {
        DirectoryContents::Empty
    } else {
        DirectoryContents::Unusable("it holds other files".to_owned())
    }
}
