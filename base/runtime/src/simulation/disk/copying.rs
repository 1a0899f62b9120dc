//! Backups and volume snapshots of a simulated disk.

use super::{Directory, FileContents, Inode, SimDisk, lock};
use std::sync::{Arc, Mutex};

impl SimDisk {
    /// Returns a new disk with the current contents of this one, unsynced bytes included. All data in the copy is
    /// durable.
    #[must_use]
    pub fn copy(&self) -> Self {
        let copy = Self::new(self.key);
        let root = lock(&self.state).root.copy();
        lock(&copy.state).root = root;
        copy
    }
}

impl Inode {
    fn copy(&self) -> Self {
        match self {
            Self::File(contents) => Self::File(Arc::new(Mutex::new(lock(contents).copy()))),
            Self::Directory(directory) => {
                let Directory { names, corrupted, .. } = &*lock(directory);
                let names: collections::SortedMap<String, Self> =
                    names.iter().map(|(name, node)| (name.clone(), node.copy())).collect();
                Self::Directory(Arc::new(Mutex::new(Directory::synced(names, corrupted.clone()))))
            }
        }
    }
}

impl FileContents {
    fn copy(&self) -> Self {
        let mut copy = Self::new(self.key);
        copy.write(0, self.written());
        let sync = copy.begin_sync();
        copy.end_sync(sync, true);
        copy
    }
}
