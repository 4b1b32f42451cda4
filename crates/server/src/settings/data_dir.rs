//! Chooses the data directory from `data`, `log.dirs` and `log.dir`.
//!
//! Two rules come before precedence. A directory of Kafka is never used, since the broker would look empty or leave
//! files that Kafka rejects. And a directory that an earlier version filled under the same configuration stays in use.

use std::path::{Path, PathBuf};

use super::environment::IMAGE_VOLUME;
use super::source::{Dialect, Entry, Origin, SettingError, Sources};

/// What a directory holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DirectoryContents {
    /// Nothing, and the broker can write there. The directory may not exist yet.
    Empty,
    /// The data of an Anabranch broker.
    Anabranch,
    /// Apache Kafka keeps its data at this path: the directory itself, its parent, or one of its children.
    Kafka(PathBuf),
    /// The broker cannot use it, for this reason.
    Unusable(String),
}

/// Chooses the data directory.
pub(super) struct DataDir<'a> {
    sources: &'a Sources,
    /// The volume of our image; `None` outside the image.
    image: Option<&'a str>,
    /// The valid entries for the directory, weakest first.
    given: Vec<Entry>,
}

impl<'a> DataDir<'a> {
    pub(super) fn new(sources: &'a Sources, image: Option<&'a str>) -> DataDir<'a> {
        DataDir {
            sources,
            image,
            given: Vec::new(),
        }
    }

    /// Takes note of an entry that is stronger than all before it.
    pub(super) fn note(&mut self, entry: &Entry) {
        self.given.push(entry.clone());
    }

    /// Returns the directory and its origin.
    pub(super) fn choose(&self, warnings: &mut Vec<String>) -> Result<(PathBuf, Origin), SettingError> {
        let default = self.image.unwrap_or(&self.sources.default_data);
        let Some((entry, replaced)) = self.given.split_last() else {
            self.reject_kafka(default, &Origin::Default)?;
            return Ok((default.into(), Origin::Default));
        };
        warnings.extend(replaced.iter().filter_map(|weaker| self.replaced(weaker, entry)));
        let chosen = self.path(entry, warnings);
        if self.image_stays(entry, chosen.as_deref().ok()) {
            warnings.push(format!(
                "{}: {} is not used: the image's own volume already holds this broker's data. The data is stored in {default}",
                entry.origin,
                entry.text()
            ));
            return Ok((default.into(), Origin::Default));
        }
        let chosen = chosen?;
        if self.image.is_some()
            && entry.name != "data"
            && let DirectoryContents::Unusable(why) = self.contents(&chosen)
        {
            return Err(entry.error(&format!(
                "{} cannot be the data directory: {why}. Mount an empty volume there that user 1000 may write to",
                chosen.display()
            )));
        }
        Ok((chosen, entry.origin.clone()))
    }

    fn contents(&self, path: impl AsRef<Path>) -> DirectoryContents {
        let inspect = self.sources.inspect;
        inspect.map_or(DirectoryContents::Empty, |inspect| inspect(path.as_ref()))
    }

    /// Returns the warning for a `log.dirs` that a stronger entry replaces.
    fn replaced(&self, weaker: &Entry, stronger: &Entry) -> Option<String> {
        if weaker.name == "data" || weaker.origin == Origin::Env(IMAGE_VOLUME.to_owned()) {
            return None;
        }
        let warning = weaker.replaced_by(stronger)?;
        let text = weaker.text();
        let mut contents = text.split(',').map(|path| self.contents(path.trim()));
        Some(
            match contents.find(|one| matches!(one, DirectoryContents::Kafka(_))) {
                Some(_) => {
                    format!("{warning}. Kafka's topics in {text} are left as they are, and are not served")
                }
                None => warning,
            },
        )
    }

    /// Returns whether the image's own volume is used instead of `chosen`. The image of release 0.1.0 used it whatever a
    /// file or a `KAFKA_` variable said, and such a container must start again, with its data.
    fn image_stays(&self, entry: &Entry, chosen: Option<&Path>) -> bool {
        let was_overruled = matches!(entry.origin, Origin::File { .. }) || entry.dialect != Dialect::Own;
        let has_data = |path: &Path| self.contents(path) == DirectoryContents::Anabranch;
        was_overruled && self.image.map(Path::new).is_some_and(has_data) && !chosen.is_some_and(has_data)
    }

    /// Returns the directory that `entry` means.
    fn path(&self, entry: &Entry, warnings: &mut Vec<String>) -> Result<PathBuf, SettingError> {
        let (text, name, origin) = (entry.text(), &entry.name, &entry.origin);
        // Release 0.1.0 took every value literally, commas and ~ included.
        if self.contents(&text) == DirectoryContents::Anabranch {
            return Ok(text.into());
        }
        let parts: Vec<&str> = match name.as_str() {
            "data" => vec![&text],
            _ => text
                .split(',')
                .map(str::trim)
                .filter(|part| !part.is_empty())
                .collect(),
        };
        let paths: Vec<String> = parts.iter().map(|part| self.with_home(part)).collect();
        for path in parts.iter().copied().chain(paths.iter().map(String::as_str)) {
            self.reject_kafka(path, origin)?;
        }
        let Some(path) = paths.first() else {
            return Err(entry.error(&format!("{name} names no directory")));
        };
        if paths.len() > 1 {
            let problem = format!(
                "{name} names {} directories, but this broker has one",
                paths.len()
            );
            if !matches!(origin, Origin::Env(_)) {
                return Err(entry.error(&format!("{problem}; name one of them")));
            }
            warnings.push(format!("{origin}: {problem}; only {path} is used"));
        }
        if let Some(problem) = misread(path) {
            let message = format!("{name}: {path} would be a directory of exactly that name: {problem}");
            if entry.dialect == Dialect::Kafka && matches!(origin, Origin::File { .. }) {
                return Err(entry.error(&message));
            }
            warnings.push(format!("{origin}: {message}"));
        }
        Ok(path.into())
    }

    /// Replaces a leading `~`, `$HOME` or `${HOME}` with the home directory, if there is one.
    fn with_home(&self, path: &str) -> String {
        let rest = ["~", "$HOME", "${HOME}"]
            .iter()
            .find_map(|home| path.strip_prefix(home));
        match (rest, &self.sources.home) {
            (Some(rest), Some(home)) if rest.is_empty() || rest.starts_with('/') => format!("{home}{rest}"),
            _ => path.to_owned(),
        }
    }

    fn reject_kafka(&self, path: &str, origin: &Origin) -> Result<(), SettingError> {
        let DirectoryContents::Kafka(found) = self.contents(path) else {
            return Ok(());
        };
        Err(SettingError {
            origin: origin.clone(),
            message: format!(
                "{} holds Apache Kafka's data, which this broker cannot read and has not changed. Name an empty \
                 directory outside it (--data DIR or ANABRANCH_DATA); docs/standalone/replacing-kafka.md shows how to copy the topics",
                found.display()
            ),
        })
    }
}

/// Returns why `path` is probably not what its writer meant.
fn misread(path: &str) -> Option<&'static str> {
    match path.as_bytes() {
        [b'"' | b'\'', ..] => Some("leave out the quotation marks"),
        [drive, b':', ..] if drive.is_ascii_alphabetic() => {
            Some("write a path of this system, not one of Windows")
        }
        _ if path.starts_with('~') || path.contains('$') => {
            Some("variables are not expanded; write the whole path")
        }
        _ if path.contains(" #") || path.contains("\t#") => Some("a comment needs a line of its own"),
        _ => None,
    }
}
