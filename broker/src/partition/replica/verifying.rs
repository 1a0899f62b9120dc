//! The steps between locating records and sending them, which do not need the replica's lock: checking their CRCs, and
//! making sure that no truncation has changed them.

use super::Partition;
use super::fetching::{FetchError, LogReadResult};
use protocol::ids::Offset;
use protocol::record_batch::BatchHeader;
use runtime::disk::DiskWork;
use runtime::{disk, mutant};
use storage::log::InvalidSlice;
use storage::{LogError, LogSlice, ReadError};

/// The maximum number of cached bytes that a fetch verifies on an async thread before other tasks run.
pub const INLINE_CHECK_BYTES_MAX: u64 = 2 << 20;

impl Partition {
    /// Verifies the CRCs of the fetched records without the lock, and drops the first corrupt batch and all later ones.
    /// Kafka leaves this check to the receiver. The call waits only if the records are large or not in the page cache.
    ///
    /// # Errors
    /// `Read` if the first batch is corrupt or the disk fails.
    pub async fn verify(&self, kind: DiskWork, fetched: &mut LogReadResult) -> Result<(), FetchError> {
        let Some(records) = &fetched.records else { return Ok(()) };
        let is_small = records.bytes_to_check() <= INLINE_CHECK_BYTES_MAX;
        let checked = match is_small.then(|| disk::cached_only(|| records.check_prefix())) {
            Some(Ok(checked)) => checked,
            Some(Err(_)) | None => {
                let records = records.clone();
                self.on_disk_thread(kind, move || records.check_prefix()).await?
            }
        };
        let Err(corrupt) = checked else { return Ok(()) };
        let InvalidSlice { error, prefix } = *corrupt;
        let is_current = self.on_read_error(&error, fetched.generation);
        fetched.records = Some(prefix.filter(|_| is_current).ok_or(ReadError::Log(error))?);
        Ok(())
    }

    /// Like [`Self::verify`], but first drops the batches after the one that reaches `end`. Returns the others' headers.
    ///
    /// # Errors
    /// See [`Self::verify`].
    pub async fn verify_until(&self, end: Offset, fetched: &mut LogReadResult) -> Result<Vec<BatchHeader>, FetchError> {
        let Some(records) = fetched.records.take() else { return Ok(Vec::new()) };
        let scanned = match disk::cached_only(|| records.prefix_until(end)) {
            Ok(scanned) => scanned,
            Err(_) => self.on_disk_thread(DiskWork::Read, move || records.prefix_until(end)).await?,
        };
        let (prefix, mut headers) = scanned.map_err(|error| {
            self.on_read_error(&error, fetched.generation);
            ReadError::Log(error)
        })?;
        fetched.records = Some(prefix);
        self.verify(DiskWork::Read, fetched).await?;
        let verified_bytes = fetched.records.as_ref().map_or(0, |records| records.slice.length);
        let mut bytes = 0;
        headers.retain(|header| {
            bytes += header.size() as u64;
            bytes <= verified_bytes
        });
        Ok(headers)
    }

    /// Makes the sending of these records fail if a truncation removes them, which closes the connection. Returns false
    /// if the log was truncated or moved already, or if it is stalled, because sending might then block.
    ///
    /// A follower also copies the records, because it may truncate at any time. A leader keeps `sendfile`, with the
    /// remaining risk that [`disk::PinMode::ZeroCopy`] describes.
    #[must_use]
    #[mutant("truncated-while-sent", !slice.is_empty() => false)]
    pub fn pin(&self, fetched: &mut LogReadResult) -> bool {
        let Some(LogSlice { slice, .. }) = &mut fetched.records else { return true };
        // The pin was taken under the lock, so it also notices a truncation that the summary does not show yet.
        if let Some(pinned) = fetched.pinned.take().filter(|_| !slice.is_empty()) {
            slice.file = pinned;
        }
        self.summary().log_generation == fetched.generation && self.is_responsive()
    }

    pub(super) async fn on_disk_thread<T: Send + 'static>(
        &self,
        kind: DiskWork,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let done = self.disk().blocking(kind, work).await;
        done.map_err(|error| LogError::io("read", self.directory_name(), error).into())
    }
}
