//! Keeps the disk busy while large groups follow each other.
//!
//! ```text
//! disk thread:    write 1 ....... | sync 1  | write 2 ....... | sync 2  | write 3 ...
//! commit thread:                  | build 2 | publish 1       | build 3 | publish 2
//! ```
//!
//! The order on the disk is that of a single thread: a group is written only after the one before it is durable. The next
//! group is cut as late as possible, when the write before it has ended, so that groups stay large.

use std::io;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::Scope;

use bytes::Bytes;

use crate::disk::DiskFile;

/// A thread that writes and syncs one group at a time in one file. It ends when this is dropped.
pub(super) struct DiskThread {
    groups: SyncSender<(Bytes, u64)>,
    /// For each group the result of its write, and after a success that of its sync.
    results: Receiver<io::Result<()>>,
}

impl DiskThread {
    pub(super) fn start<'scope>(
        scope: &'scope Scope<'scope, '_>,
        file: &'scope dyn DiskFile,
    ) -> io::Result<Self> {
        let (groups, queued) = sync_channel::<(Bytes, u64)>(1);
        let (report, results) = sync_channel(2);
        let body = move || {
            for (bytes, position) in queued {
                let written = file.write_at(&bytes, position);
                let has_failed = written.is_err();
                if report.send(written).is_err() || has_failed || report.send(file.sync_data()).is_err() {
                    return;
                }
            }
        };
        std::thread::Builder::new()
            .name("store-write".to_owned())
            .spawn_scoped(scope, body)?;
        Ok(Self { groups, results })
    }

    /// Starts to write a group. Both results of the one before must have been taken.
    pub(super) fn submit(&self, bytes: Bytes, position: u64) {
        // If the thread has ended, `wait` says so.
        let _ = self.groups.send((bytes, position));
    }

    /// Waits for the write of the submitted group, and when called again, for its sync.
    pub(super) fn wait(&self) -> io::Result<()> {
        let ended = |_| Err(io::Error::other("the thread that writes has ended"));
        self.results.recv().unwrap_or_else(ended)
    }
}
