//! Pure. The id of the cluster's object store, which is a dynamic default of all brokers.
//!
//! The store has the same id in its owner record. A broker writes only to a store in which it finds that id, so a wrong
//! `remote.log.storage.url` gets no records, even if all brokers have it.

use super::{ConfigError, broker_keys};
use crate::image::Image;
use crate::record::ConfigResource;
use collections::SortedMap;

/// The name of the config.
pub const KEY: &str = broker_keys::GREGOR_REMOTE_STORAGE_ID.name();
/// The value with which an operator asks the brokers to take over the store that they reach.
pub const TAKE_OVER: &str = "take-over";

/// What the metadata says about the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreId<'a> {
    /// No broker has used a store yet. The first to do so records its id.
    Unknown,
    /// Like `Unknown`, but the store may also belong to a copy of the cluster.
    TakeOver,
    /// The store with this id.
    Known(&'a str),
}

impl<'a> StoreId<'a> {
    /// Reads the cluster's config.
    pub fn of(image: &'a Image) -> Self {
        match image.configs.get(&ConfigResource::Broker(None), KEY) {
            None => Self::Unknown,
            Some(TAKE_OVER) => Self::TakeOver,
            Some(id) => Self::Known(id),
        }
    }

    /// Returns whether the store with `id` may be the cluster's.
    pub fn admits(self, id: &str) -> bool {
        match self {
            Self::Unknown | Self::TakeOver => true,
            Self::Known(known) => known == id,
        }
    }
}

/// Checks a change of the dynamic configs of brokers, and keeps the id in `after`.
///
/// # Errors
/// If the change would replace one id by another. Of two brokers with different stores, the first wins.
pub fn apply_change(
    before: &SortedMap<String, String>,
    after: &mut SortedMap<String, String>,
) -> Result<(), ConfigError> {
    let Some(old) = before.get(KEY) else { return Ok(()) };
    let new = after.entry(KEY.to_owned()).or_insert_with(|| old.clone());
    if new == old || old == TAKE_OVER || new == TAKE_OVER {
        return Ok(());
    }
    Err(ConfigError::Conflict(format!("The cluster has another object store: {KEY} cannot be changed")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(old: Option<&str>, new: Option<&str>) -> Option<String> {
        let configs = |id: Option<&str>| id.map(|id| (KEY.to_owned(), id.to_owned())).into_iter().collect();
        let mut after = configs(new);
        apply_change(&configs(old), &mut after).ok()?;
        after.get(KEY).cloned()
    }

    #[test]
    fn first_id_stays_until_store_is_taken_over() {
        assert_eq!(change(None, Some("a")).as_deref(), Some("a"));
        assert_eq!(change(Some("a"), Some("b")), None);
        assert_eq!(change(Some("a"), None).as_deref(), Some("a"));
        assert_eq!(change(Some("a"), Some(TAKE_OVER)).as_deref(), Some(TAKE_OVER));
        assert_eq!(change(Some(TAKE_OVER), Some("b")).as_deref(), Some("b"));
    }
}
