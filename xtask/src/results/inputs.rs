//! What the result of a check depends on, and the hash of its content.

use std::collections::BTreeSet;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::MetadataExt;

use anyhow::Result;

use crate::checkout::Checkout;

/// Pathspecs of the inputs of every check: all files outside the places that checks declare for themselves. So a file
/// in a new directory counts everywhere until it is declared.
const COMMON: &[&str] = &[
    ":!*.md",
    ":!.github",
    ":!bench",
    ":!compat",
    ":!console",
    ":!crash",
    ":!crates",
    ":!deploy",
    ":!docs",
    ":!fuzz",
    ":!lint",
];

/// The inputs of one check. Source files and pages that are compiled in count through the executables.
#[derive(Debug, Default)]
pub(crate) struct Inputs {
    /// The paths of the executables that it runs.
    pub(crate) executables: Vec<String>,
    /// Git pathspecs of the files that it reads when it runs.
    pub(crate) files: Vec<String>,
    /// Its arguments, and the versions of its tools.
    pub(crate) settings: Vec<String>,
}

impl Inputs {
    /// Returns a hash of the inputs as they are on disk, committed or not. Fails if an executable is missing.
    pub(crate) fn key(&self, checkout: &Checkout) -> Result<String> {
        let list = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
        let mut listed = checkout.git(&list, COMMON)?;
        if !self.files.is_empty() {
            listed += &checkout.git(&list, &Vec::from_iter(self.files.iter().map(String::as_str)))?;
        }
        let mut hasher = DefaultHasher::new();
        let mut files = Vec::from_iter(self.executables.iter().map(String::as_str));
        for name in BTreeSet::from_iter(listed.split_terminator('\0')) {
            let path = checkout.root().join(name);
            if let Ok(target) = fs::read_link(&path) {
                (name, target).hash(&mut hasher);
            }
            // Git also lists a deleted file, until the deletion is staged.
            if path.is_file() {
                let is_executable = fs::metadata(&path)?.mode() & 0o100 != 0;
                (name, is_executable).hash(&mut hasher);
                files.push(name);
            }
        }
        // Git reads the large files: this program is not optimised.
        checkout.git(&["hash-object"], &files)?.hash(&mut hasher);
        self.settings.hash(&mut hasher);
        Ok(format!("{:016x}", hasher.finish()))
    }
}
