//! A simulated disk that keeps the case of names but ignores it in lookups, as the default file system of macOS does.

use super::SimDisk;
use crate::lock;
use std::borrow::Cow;

impl SimDisk {
    /// Makes names that differ only in case lead to the same entry. Call it while the disk is empty.
    pub fn ignore_case(&self) {
        lock(&self.state).ignores_case = true;
    }

    /// Returns the path with each existing entry in the case in which it was created.
    pub(super) fn stored_path<'a>(&self, path: &'a str) -> Cow<'a, str> {
        if !lock(&self.state).ignores_case {
            return Cow::Borrowed(path);
        }
        let mut names: Vec<String> = Vec::new();
        for name in path.split('/') {
            let stored = self.stored_name(&names.join("/"), name);
            names.push(stored.unwrap_or_else(|| name.to_owned()));
        }
        Cow::Owned(names.join("/"))
    }

    fn stored_name(&self, parent: &str, name: &str) -> Option<String> {
        let directory = self.find_directory(parent).ok()?;
        let directory = lock(&directory);
        directory.names.keys().find(|stored| stored.eq_ignore_ascii_case(name)).cloned()
    }
}
