//! The file that receives a process's standard output and standard error.
//!
//! It is a file and not a pipe, so a process that logs a lot never blocks on a caller that does not read.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result};

/// The most lines of output that an error quotes.
const QUOTED_LINES_MAX: usize = 40;

/// The output of one process.
#[derive(Debug)]
pub(crate) struct Log {
    file: File,
    /// Where this process's output begins. Earlier bytes are from earlier processes.
    start: u64,
    /// `None` for a temporary file.
    path: Option<PathBuf>,
}

impl Log {
    /// Opens `path` for appending, or a temporary file without a name if `path` is `None`.
    pub(crate) fn open(path: Option<&Path>) -> Result<Log> {
        let name = path.map_or_else(temporary_path, Path::to_owned);
        let failed = || format!("cannot open the log {}", name.display());
        let file = OpenOptions::new()
            .read(true)
            .append(true)
            .create(true)
            .open(&name)
            .with_context(failed)?;
        if path.is_none() {
            fs::remove_file(&name).with_context(failed)?;
        }
        Ok(Log {
            start: file.metadata().with_context(failed)?.len(),
            file,
            path: path.map(Path::to_owned),
        })
    }

    /// Returns a handle that the process writes to.
    pub(crate) fn writer(&self) -> io::Result<File> {
        self.file.try_clone()
    }

    /// Returns everything that the process has written so far.
    pub(crate) fn read(&self) -> io::Result<String> {
        let size = self.file.metadata()?.len().saturating_sub(self.start);
        let mut bytes = vec![0; size as usize];
        self.file.read_exact_at(&mut bytes, self.start)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns the last lines of the output and the file's path, as the end of an error message.
    pub(crate) fn quote(&self) -> String {
        let text = match self.read() {
            Ok(text) if text.is_empty() => return "it printed nothing".to_owned(),
            Ok(text) => text,
            Err(error) => return format!("its output cannot be read: {error}"),
        };
        let lines: Vec<&str> = text.lines().collect();
        let last = lines[lines.len().saturating_sub(QUOTED_LINES_MAX)..].join("\n");
        match &self.path {
            Some(path) => format!("its output in {} ends with:\n{last}", path.display()),
            None => format!("its output ends with:\n{last}"),
        }
    }
}

fn temporary_path() -> PathBuf {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    std::env::temp_dir().join(format!("anabranch-{}-{number}.log", std::process::id()))
}
