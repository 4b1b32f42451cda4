//! The files and the standard input of `produce`.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use super::input::{Input, Reading};
use crate::failure::{Failure, Outcome};
use crate::text::unreadable;

/// An open source.
pub(super) struct Source {
    /// What messages call it.
    pub(super) name: String,
    pub(super) file: File,
}

/// Opens all files before the first record is sent: a wrong name must not leave half of the work done.
pub(super) fn open(files: &[PathBuf]) -> Outcome<Vec<Source>> {
    if files.is_empty() {
        return Ok(vec![Source::open(Path::new("-"))?]);
    }
    files.iter().map(|path| Source::open(path)).collect()
}

pub(super) fn buffered<R: Read>(source: R) -> BufReader<R> {
    BufReader::with_capacity(1 << 18, source)
}

impl Source {
    fn open(path: &Path) -> Outcome<Source> {
        let (name, file) = match path.as_os_str() == "-" {
            true => (
                "standard input".to_owned(),
                io::stdin().as_fd().try_clone_to_owned().map(File::from),
            ),
            false => (path.display().to_string(), File::open(path)),
        };
        let file = file.map_err(|error| unreadable(&name, &error))?;
        if file.metadata().is_ok_and(|metadata| metadata.is_dir()) {
            return Err(Failure::failed(format!("cannot read {name}: it is a directory")));
        }
        Ok(Source { name, file })
    }

    /// Parses a regular file to its end and rewinds it, so that a mistake in it is found before a record is sent.
    /// A pipe can be read only once.
    pub(super) fn check(&self, reading: &Reading) -> Outcome {
        let (mut file, cannot) = (&self.file, |error| unreadable(&self.name, &error));
        if reading.input == Input::Lines || !file.metadata().map_err(cannot)?.is_file() {
            return Ok(());
        }
        let start = file.stream_position().map_err(cannot)?;
        let parse = || -> Outcome {
            let mut records = reading.records(&self.name, buffered(&self.file))?;
            while records.next()?.is_some() {}
            Ok(())
        };
        parse().map_err(|failure| Failure {
            message: format!("{} (nothing was sent)", failure.message),
            ..failure
        })?;
        file.seek(SeekFrom::Start(start)).map(drop).map_err(cannot)
    }
}
