//! What an observer sees of a simulated disk: the files of a directory, and what a power loss could take of them.
//!
//! Looking at a disk changes nothing. No fault applies, nothing is drawn, and no time passes.

use super::{Inode, SimDisk, lock};
use crate::observe::{Digest, Event};
use collections::{SortedMap, SortedSet};
use std::sync::Arc;

/// A file at one instant.
#[derive(Clone, Debug, Default)]
pub struct FileImage {
    /// The last component of its path.
    pub name: String,
    /// The contents, unsynced writes included. The next write copies them unless the image has been dropped.
    pub bytes: Arc<Vec<u8>>,
    /// The number of leading bytes that no power loss can change.
    pub stable_length: usize,
    /// Whether a power loss can bring back bytes that a truncation has removed.
    pub has_unsynced_truncation: bool,
}

impl FileImage {
    /// Returns whether the file has exactly these contents after any power loss.
    pub fn is_synced(&self) -> bool {
        self.stable_length == self.bytes.len() && !self.has_unsynced_truncation
    }

    /// Returns the leading bytes that no power loss can change.
    pub fn stable_bytes(&self) -> &[u8] {
        &self.bytes[..self.stable_length]
    }
}

/// The files of a directory at one instant, without its subdirectories.
#[derive(Clone, Debug, Default)]
pub struct DirectoryImage {
    /// The path from the root of the disk.
    pub path: String,
    /// Whether that path leads to this directory after any power loss.
    pub is_path_durable: bool,
    /// The files that the running system sees, sorted by name.
    pub files: Vec<FileImage>,
    /// The files as of the directory's last sync, sorted by name, or `None` if no entry has changed since.
    pub files_at_last_sync: Option<Vec<FileImage>>,
    /// The names of the files that an injected fault has ever changed or removed here.
    pub corrupted: SortedSet<String>,
}

impl DirectoryImage {
    /// Returns the files that remain if a power loss undoes every unsynced creation, rename and removal.
    pub fn durable_files(&self) -> &[FileImage] {
        self.files_at_last_sync.as_ref().unwrap_or(&self.files)
    }

    /// Returns the file that the running system sees under this name.
    pub fn file(&self, name: &str) -> Option<&FileImage> {
        find(&self.files, name)
    }

    /// Returns the one of [`Self::durable_files`] that has this name.
    pub fn durable_file(&self, name: &str) -> Option<&FileImage> {
        find(self.durable_files(), name)
    }
}

fn find<'a>(files: &'a [FileImage], name: &str) -> Option<&'a FileImage> {
    files.binary_search_by(|file| file.name.as_str().cmp(name)).ok().map(|at| &files[at])
}

/// A file is about to be renamed or removed, or a directory renamed. It is [shown](crate::observe::show), not emitted.
#[derive(Debug)]
pub struct EntryChange {
    /// The disk, which has not changed yet.
    pub disk: SimDisk,
    /// The path of the file or the directory.
    pub path: String,
    /// Its next name in the same directory, or `None` for a removal.
    pub new_name: Option<String>,
}

impl Event for EntryChange {
    fn kind(&self) -> &'static str {
        "entry-change"
    }

    fn digest(&self, _into: &mut Digest) {}
}

impl SimDisk {
    /// Returns the image of a directory, or `None` if the running system sees none at this path.
    pub fn image(&self, path: &str) -> Option<DirectoryImage> {
        let path = &*self.stored_path(path);
        let mut directory = self.find_directory("").ok()?;
        let mut is_path_durable = true;
        for name in path.split('/').filter(|name| !name.is_empty()) {
            let Some(Inode::Directory(inner)) = lock(&directory).names.get(name).cloned() else { return None };
            is_path_durable &= match lock(&directory).durable.get(name) {
                Some(Inode::Directory(durable)) => Arc::ptr_eq(durable, &inner),
                Some(Inode::File(_)) | None => false,
            };
            directory = inner;
        }

        let directory = lock(&directory);
        Some(DirectoryImage {
            path: path.to_owned(),
            is_path_durable,
            files: images_of(&directory.names),
            files_at_last_sync: (!directory.is_synced()).then(|| images_of(&directory.durable)),
            corrupted: directory.corrupted.clone(),
        })
    }

    /// Returns the image of a file, or `None` if the running system sees none at this path.
    pub fn file_image(&self, path: &str) -> Option<FileImage> {
        let name = path.rsplit('/').next()?;
        image_of(name, &self.find(path).ok()?)
    }

    /// Returns the images of the directories in the root that a power loss could change.
    pub fn unsynced_directories(&self) -> Vec<DirectoryImage> {
        let root = self.find_directory("").expect("the root is a directory");
        let mut names = Vec::new();
        for (name, inode) in &lock(&root).names {
            if matches!(inode, Inode::Directory(_)) && !is_synced(inode) {
                names.push(name.clone());
            }
        }
        names.iter().filter_map(|name| self.image(name)).collect()
    }
}

fn is_synced(inode: &Inode) -> bool {
    match inode {
        Inode::File(contents) => {
            let contents = lock(contents);
            contents.stable_length() == contents.written().len() && !contents.has_unsynced_truncation()
        }
        Inode::Directory(directory) => {
            let directory = lock(directory);
            directory.is_synced() && directory.names.values().all(is_synced)
        }
    }
}

fn images_of(entries: &SortedMap<String, Inode>) -> Vec<FileImage> {
    entries.iter().filter_map(|(name, inode)| image_of(name, inode)).collect()
}

fn image_of(name: &str, inode: &Inode) -> Option<FileImage> {
    let Inode::File(contents) = inode else { return None };
    let contents = lock(contents);
    Some(FileImage {
        name: name.to_owned(),
        bytes: contents.share(),
        stable_length: contents.stable_length(),
        has_unsynced_truncation: contents.has_unsynced_truncation(),
    })
}
