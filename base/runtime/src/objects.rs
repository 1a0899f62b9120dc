//! Object stores: an S3 bucket, a directory, or the store of a simulation.
//!
//! A key is a path with `/` between its parts. A write replaces a whole object atomically, is durable when it succeeds,
//! and is visible to every later request.
//!
//! No request is retried or has a timeout here, because the caller's retries and timeouts also run in the simulator. A
//! request that fails or is dropped may have taken effect, or may still do so later. That includes a `Conflict`: S3's
//! client does repeat a request whose connection was closed, so a write can lose against itself.

mod directory;
mod s3;

use bytes::Bytes;
use directory::DirectoryStore;
use s3::S3Store;
use std::ops::Range;

#[cfg(feature = "simulation")]
use crate::simulation::objects as simulated;

/// The client of an object store.
pub struct ObjectStore(Backend);

enum Backend {
    S3(S3Store),
    Directory(DirectoryStore),
    #[cfg(feature = "simulation")]
    Simulated,
}

/// Identifies the contents of an object, like S3's ETag. Two writes of the same bytes may have the same version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectVersion(pub(crate) String);

/// What a write expects to find under its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PutCondition {
    /// Anything.
    Always,
    /// No object (`If-None-Match: *`).
    Absent,
    /// An object with this version (`If-Match`).
    Matches(ObjectVersion),
}

/// The names directly within a folder, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectListing {
    /// The folders. One exists for as long as there is an object below it.
    pub folders: Vec<String>,
    /// The objects.
    pub objects: Vec<String>,
}

/// The reason why a request to an object store failed. The text has no URL and no credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    /// The store has no object with the key.
    #[error("no such object")]
    NotFound,
    /// The [`PutCondition`] does not hold.
    #[error("another writer has changed the object")]
    Conflict,
    /// The store cannot be reached, has refused the request or is misconfigured.
    #[error("{0}")]
    Failed(String),
}

impl PutCondition {
    pub(crate) fn check(&self, current: Option<&[u8]>) -> Result<(), ObjectError> {
        let holds = match self {
            Self::Always => true,
            Self::Absent => current.is_none(),
            Self::Matches(version) => current.is_some_and(|contents| ObjectVersion::of(contents) == *version),
        };
        if holds { Ok(()) } else { Err(ObjectError::Conflict) }
    }
}

impl ObjectVersion {
    pub(crate) fn of(contents: &[u8]) -> Self {
        let mut digest = crate::observe::Digest::new();
        digest.bytes(contents);
        Self(digest.value().to_string())
    }
}

impl ObjectStore {
    /// Creates a client for `file:///PATH` or `s3://BUCKET/PREFIX?region=REGION&endpoint=URL`, and sends no request.
    /// S3's credentials come from the `AWS_` environment variables, or from the role of the instance or the pod. In a
    /// simulation, every URL stands for the simulated store.
    ///
    /// # Errors
    /// `Failed` if the URL is invalid.
    pub fn open(url: &str) -> Result<Self, ObjectError> {
        #[cfg(feature = "simulation")]
        if crate::simulation::current_process().is_some() {
            return Ok(Self(Backend::Simulated));
        }
        match url.split_once("://") {
            Some(("s3", location)) => S3Store::open(location).map(Backend::S3).map(Self),
            Some(("file", path)) if path.starts_with('/') => Ok(Self(Backend::Directory(DirectoryStore::new(path)))),
            _ => Err(ObjectError::Failed("write s3://BUCKET/PREFIX, or file:///PATH with an absolute path".to_owned())),
        }
    }

    /// Writes an object, and returns its version.
    ///
    /// # Errors
    /// `Conflict` or `Failed`.
    pub async fn put(&self, key: &str, contents: Bytes, condition: PutCondition) -> Result<ObjectVersion, ObjectError> {
        match &self.0 {
            Backend::S3(store) => store.put(key, contents, condition).await,
            Backend::Directory(store) => {
                store.run(key, move |store, path| store.put(path, &contents, &condition)).await
            }
            #[cfg(feature = "simulation")]
            Backend::Simulated => simulated::put(key, contents, condition).await,
        }
    }

    /// Reads a whole object. The caller must verify the bytes.
    ///
    /// # Errors
    /// `NotFound` or `Failed`.
    pub async fn get(&self, key: &str) -> Result<(Bytes, ObjectVersion), ObjectError> {
        match &self.0 {
            Backend::S3(store) => store.get(key).await,
            Backend::Directory(store) => store.run(key, |_, path| directory::get(path)).await,
            #[cfg(feature = "simulation")]
            Backend::Simulated => simulated::get(key).await,
        }
    }

    /// Reads a range of bytes, which must not be empty. The caller must verify the bytes and their number.
    ///
    /// # Errors
    /// `NotFound` or `Failed`.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, ObjectError> {
        match &self.0 {
            Backend::S3(store) => store.get_range(key, range).await,
            Backend::Directory(store) => store.run(key, |_, path| directory::get_range(path, range)).await,
            #[cfg(feature = "simulation")]
            Backend::Simulated => simulated::get_range(key, range).await,
        }
    }

    /// Lists a folder. Its name has no `/` at the end, and the empty name is the root.
    ///
    /// # Errors
    /// `Failed`. A folder that does not exist is empty.
    pub async fn list(&self, folder: &str) -> Result<ObjectListing, ObjectError> {
        let mut listing = match &self.0 {
            Backend::S3(store) => store.list(folder).await?,
            Backend::Directory(store) => store.run(folder, |_, path| directory::list(path)).await?,
            #[cfg(feature = "simulation")]
            Backend::Simulated => simulated::list(folder).await?,
        };
        listing.folders.sort();
        listing.objects.sort();
        Ok(listing)
    }

    /// Deletes an object, if it exists.
    ///
    /// # Errors
    /// `Failed`.
    pub async fn delete(&self, key: &str) -> Result<(), ObjectError> {
        let deleted = match &self.0 {
            Backend::S3(store) => store.delete(key).await,
            Backend::Directory(store) => store.run(key, DirectoryStore::delete).await,
            #[cfg(feature = "simulation")]
            Backend::Simulated => simulated::delete(key).await,
        };
        if deleted == Err(ObjectError::NotFound) { Ok(()) } else { deleted }
    }

    /// Checks that the store keeps the promises of this interface, with an object that it then deletes. Some stores with
    /// S3's API ignore the conditions of writes. Nothing else may use `folder`.
    ///
    /// # Errors
    /// If a request fails, or the store breaks a promise.
    pub async fn check_contract(&self, folder: &str) -> Result<(), ObjectError> {
        let key = format!("{folder}/probe");
        let random = || Bytes::from(crate::rand::uuid().to_string());
        let broken = |what: &str| Err(ObjectError::Failed(format!("the store {what}: use one that works as S3 does")));

        let contents = random();
        let old = self.put(&key, random(), PutCondition::Always).await?;
        let new = self.put(&key, contents.clone(), PutCondition::Matches(old.clone())).await?;
        for condition in [PutCondition::Absent, PutCondition::Matches(old)] {
            match self.put(&key, random(), condition).await {
                Err(ObjectError::Conflict) => {}
                Err(error) => return Err(error),
                Ok(_) => return broken("ignores If-Match or If-None-Match"),
            }
        }

        if self.get_range(&key, 2..5).await? != contents.slice(2..5) || self.get(&key).await? != (contents, new) {
            return broken("does not return what was written");
        }
        if self.list(folder).await?.objects != ["probe"] {
            return broken("does not list what was written");
        }
        self.delete(&key).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn assert_contract(store: ObjectStore) {
        assert_eq!(store.check_contract("probes/1").await, Ok(()));

        let version = store.put("a/b/c", Bytes::from_static(b"x"), PutCondition::Absent).await.unwrap();
        assert_eq!(store.list("").await, Ok(ObjectListing { folders: vec!["a".to_owned()], objects: Vec::new() }));
        for _ in 0..2 {
            assert_eq!(store.delete("a/b/c").await, Ok(()));
        }
        assert_eq!(store.get("a/b/c").await, Err(ObjectError::NotFound));
        assert_eq!(store.put("a/b/c", Bytes::new(), PutCondition::Matches(version)).await, Err(ObjectError::Conflict));
        assert_eq!(store.list("").await, Ok(ObjectListing::default()));
        assert_eq!(store.list("a").await, Ok(ObjectListing::default()));
    }

    #[test]
    fn directory_keeps_contract() {
        let root = tempfile::tempdir().unwrap();
        let store = ObjectStore::open(&format!("file://{}", root.path().display())).unwrap();
        crate::task::block_on_real(assert_contract(store));
    }

    #[cfg(feature = "simulation")]
    #[test]
    fn simulated_store_keeps_contract() {
        let test = || async { assert_contract(ObjectStore::open("s3://any").unwrap()).await };
        crate::simulation::run(1, crate::simulation::SimOptions::default(), test).result.unwrap();
    }

    #[test]
    fn missing_directory_is_not_taken_for_empty_store() {
        let root = tempfile::tempdir().unwrap();
        let store = ObjectStore::open(&format!("file://{}/unmounted", root.path().display())).unwrap();
        assert!(matches!(crate::task::block_on_real(store.get("a")), Err(ObjectError::Failed(_))));
    }

    #[test]
    fn invalid_url_is_rejected_without_being_quoted() {
        for url in ["secret", "file://secret", "s3://", "s3://key:secret@bucket", "s3://bucket?token=secret"] {
            let error = ObjectStore::open(url).err().expect(url);
            assert!(!error.to_string().contains("secret"), "{error}");
        }
    }
}
