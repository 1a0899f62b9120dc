//! Pure. The I/O faults and the kinds of corruption that a simulated disk can inject.

/// The faults that a disk injects. Numbers without a unit are probabilities in parts per thousand, drawn for each
/// operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskFaults {
    /// A read fails with EIO.
    pub read_error: u64,
    /// A write fails with EIO and writes nothing.
    pub append_error: u64,
    /// A write fails with EIO after writing a random prefix of its data.
    pub short_write: u64,
    /// A sync fails with EIO, and the data that it covered never reaches the device.
    pub sync_error: u64,
    /// A sync takes `slow_sync_ms` longer.
    pub slow_sync: u64,
    /// How much longer a slow sync takes, in milliseconds, unless the fault ends first. With 0, it takes 50 ms to 3 s.
    pub slow_sync_ms: u64,
    /// How long a slow write to a log takes, in milliseconds, unless the fault ends first. Writes are slow as often as
    /// syncs are. Only the writer waits ([`crate::disk::DiskLock::simulated_write_time`]); the node runs on.
    pub slow_write_ms: u64,
    /// No sync completes while this is set. A stalled sync loses no data once it completes.
    pub stalled_sync: bool,
    /// A read misses the page cache and takes 5 to 100 ms. Outside [`crate::disk::cached_only`] it blocks the whole
    /// node.
    pub slow_read: u64,
    /// A write blocks its thread, and therefore the whole node, for 20 ms to 1 s.
    pub slow_append: u64,
    /// Each [`crate::disk::DiskLock::write`] keeps its lock busy for so many milliseconds. The node runs on.
    pub throttled_write_ms: u64,
    /// An attempt to acquire a [`crate::disk::DiskLock`] finds it stalled, for the next 1 ms to 4 s. The disk's other
    /// locks and its operations work.
    pub stalled_lock: u64,
    /// Writes and creations fail with ENOSPC. Every other write first takes the space that is left for a part of its data.
    pub no_space: bool,
    /// All operations fail with EIO, as if the disk had been unplugged.
    pub offline: bool,
    /// The disk is stalled, and no asynchronous operation completes until it times out
    /// ([`crate::disk::Disk::monitor`]).
    pub hung: bool,
}

/// Silent corruption of data at rest, as caused by media decay or faulty hardware. No error is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileCorruption {
    /// One bit is flipped.
    FlipBit {
        /// The byte position in the file. A position past the end has no effect.
        position: u64,
        /// The bit within the byte; 0 is the least significant.
        bit: u8,
    },
    /// A misdirected write: one sector's worth of bytes is overwritten with bytes from elsewhere in the file.
    Misdirect {
        /// The source position in bytes.
        from: u64,
        /// The destination position in bytes.
        to: u64,
    },
    /// The end of the file is lost.
    LoseTail {
        /// The remaining length in bytes.
        length: u64,
    },
    /// The whole file is lost.
    Remove,
}

/// The purpose of a disk's random draw.
#[derive(Clone, Copy)]
#[repr(u64)]
pub(super) enum DiskDraw {
    Read = 1,
    Append,
    ShortWrite,
    ShortWriteLength,
    Sync,
    SlowSync,
    SlowAppend,
    SyncTime,
    SlowSyncTime,
    SlowAppendTime,
    Directory,
    SlowRead,
    SlowReadTime,
    LockStall,
    LockStallTime,
    LockLoss,
    LastBlock,
}

impl DiskDraw {
    /// Returns the name under which the corresponding fault is counted.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "disk read error",
            Self::Append => "disk write error",
            Self::ShortWrite | Self::ShortWriteLength => "disk short write",
            Self::Sync | Self::SyncTime | Self::Directory => "disk sync error",
            Self::SlowSync | Self::SlowSyncTime => "disk slow sync",
            Self::SlowRead | Self::SlowReadTime => "disk slow read",
            Self::SlowAppend | Self::SlowAppendTime => "disk slow append",
            Self::LockStall | Self::LockStallTime => "disk stalled lock",
            Self::LockLoss => "disk lost lock",
            Self::LastBlock => "disk full",
        }
    }
}
