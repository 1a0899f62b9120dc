//! Pure. The contents of a simulated file: the written bytes, and an undo log that restores the durable ones.
//!
//! One vector holds the written bytes. The durable state is derived from the length of the synced prefix and an undo
//! log of later overwrites and truncations, so that the cost of an append or a sync is proportional to what it changes.

use std::{ops::Range, sync::Arc};

/// The atomic write unit in bytes: after a power loss, a sector is entirely old or entirely new.
pub const SECTOR: usize = 512;
/// The physical sector of most devices. One without protection from a power loss can destroy all of it while it changes
/// stored bytes in it.
const PHYSICAL_SECTOR: usize = 4_096;

/// An undo record for an unsynced change to the synced prefix.
#[derive(Clone, Debug)]
enum Undo {
    /// An overwrite of the bytes `old` at `position`. If `dropped`, a failed sync dropped the new bytes, which stay
    /// readable only until a power loss.
    Overwrite { order: u64, position: usize, old: Vec<u8>, dropped: bool },
    /// A truncation to length `to` that removed the bytes `old`.
    Truncate { order: u64, to: usize, old: Vec<u8> },
}

/// A sync in progress, which covers the bytes before `until`.
#[derive(Clone, Copy, Debug)]
struct RunningSync {
    order: u64,
    until: usize,
}

/// The caller's token for a sync in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncToken(u64);

/// The written and durable state of one simulated file.
#[derive(Clone, Debug, Default)]
pub struct FileContents {
    /// The file's key for random draws.
    pub key: u64,
    /// Whether a sync has failed since the file was opened, with no caller waiting for the error.
    pub has_unreported_error: bool,
    /// The last-modified time, in milliseconds on the node's wall clock.
    pub modified: i64,
    /// Shared with the images of the file, so that taking one copies nothing.
    written: Arc<Vec<u8>>,
    /// The length of the prefix that is durable, except for the changes in `undo`.
    synced: usize,
    undo: Vec<Undo>,
    running: Vec<RunningSync>,
    /// The sequence number of the latest change or sync.
    order: u64,
    /// Appended ranges that a failed sync dropped. They stay readable until a power loss, and then read as zeroes.
    dropped: Vec<Range<usize>>,
}

impl FileContents {
    /// Creates an empty file.
    pub fn new(key: u64) -> Self {
        Self { key, ..Self::default() }
    }

    /// Returns the bytes visible to the running system, unsynced writes included.
    pub fn written(&self) -> &[u8] {
        &self.written
    }

    /// Writes at a position, overwriting or extending the file. A gap is filled with zeroes.
    pub fn write(&mut self, position: usize, data: &[u8]) {
        if self.written.len() < position {
            self.written_mut().resize(position, 0);
        }
        let end = position + data.len();
        let overlap = end.min(self.written.len());
        if position < overlap {
            // Bytes covered by a sync in progress are treated as durable here: the sync may or may not include the
            // overwrite.
            let covered = self.running.iter().map(|sync| sync.until).fold(self.synced, usize::max);
            let kept = overlap.min(covered);
            if position < kept {
                let order = self.next_order();
                let old = self.written[position..kept].to_vec();
                self.undo.push(Undo::Overwrite { order, position, old, dropped: false });
            }
            self.written_mut()[position..overlap].copy_from_slice(&data[..overlap - position]);
            self.dropped = self.dropped.drain(..).flat_map(|range| without(range, position..overlap)).collect();
        }
        self.written_mut().extend_from_slice(&data[overlap.max(position) - position..]);
    }

    /// Truncates the file to `length`, or extends it with zeroes.
    pub fn truncate(&mut self, length: usize) {
        if length >= self.written.len() {
            self.written_mut().resize(length, 0);
            return;
        }
        let order = self.next_order();
        if length < self.synced {
            let old = self.written[length..self.synced].to_vec();
            self.undo.push(Undo::Truncate { order, to: length, old });
            self.synced = length;
        }
        for sync in &mut self.running {
            sync.until = sync.until.min(length);
        }
        self.written_mut().truncate(length);
        self.dropped = self.dropped.drain(..).flat_map(|range| without(range, length..usize::MAX)).collect();
    }

    /// Starts a sync that covers all earlier writes.
    pub fn begin_sync(&mut self) -> SyncToken {
        let order = self.next_order();
        self.running.push(RunningSync { order, until: self.written.len() });
        SyncToken(order)
    }

    /// Completes a sync. A failed sync drops the data that it covered: as in Linux, the pages are marked clean and stay
    /// readable, the error is reported once, and the bytes never reach the device. Does nothing if a power loss
    /// occurred since the sync started.
    pub fn end_sync(&mut self, token: SyncToken, succeeded: bool) {
        let Some(at) = self.running.iter().position(|sync| sync.order == token.0) else { return };
        let RunningSync { order: sync_order, until } = self.running.swap_remove(at);
        if succeeded {
            self.synced = self.synced.max(until);
            self.undo.retain(|undo| match undo {
                Undo::Overwrite { order, dropped, .. } => *order > sync_order || *dropped,
                Undo::Truncate { order, .. } => *order > sync_order,
            });
        } else {
            if self.synced < until {
                self.dropped.push(self.synced..until);
            }
            for undo in &mut self.undo {
                match undo {
                    Undo::Overwrite { order, dropped, .. } if *order < sync_order => *dropped = true,
                    Undo::Overwrite { .. } | Undo::Truncate { .. } => {}
                }
            }
        }
    }

    /// Returns the bytes that are guaranteed to be durable: the synced prefix as of its last sync.
    pub fn durable(&self) -> Vec<u8> {
        let mut copy = self.clone();
        copy.drop_unsynced_tail();
        copy.roll_back(|_| false, || false);
        copy.drop_unsynced_tail();
        copy.zero_dropped();
        Arc::unwrap_or_clone(copy.written)
    }

    /// Returns the written bytes without copying them.
    pub fn share(&self) -> Arc<Vec<u8>> {
        self.written.clone()
    }

    /// Returns the number of leading bytes that no power loss can change.
    pub fn stable_length(&self) -> usize {
        let first_dropped = self.dropped.iter().map(|range| range.start);
        let first_overwritten = self.undo.iter().filter_map(|undo| match undo {
            Undo::Overwrite { position, old, .. } => {
                let is_unchanged = self.written.get(*position..position + old.len()) == Some(old);
                (!is_unchanged).then_some(position - position % PHYSICAL_SECTOR)
            }
            Undo::Truncate { to, .. } => Some(*to),
        });
        first_dropped.chain(first_overwritten).fold(self.synced, usize::min)
    }

    /// Returns whether a power loss can bring back bytes that a truncation has removed.
    pub fn has_unsynced_truncation(&self) -> bool {
        self.undo.iter().any(|undo| matches!(undo, Undo::Truncate { .. }))
    }

    /// Simulates a power loss. The synced bytes survive, with a random prefix of later truncations and random sectors
    /// of later overwrites. If no truncation is reverted, a random length of the appended bytes survives too, with
    /// random sectors zeroed (the file size reached the device but the sector did not). A physical sector in which an
    /// overwrite was changing bytes may be zeroed, with the synced bytes that share it.
    pub fn power_loss(&mut self, mut draw: impl FnMut() -> u64) {
        let mut torn = self.changing_sectors();
        torn.retain(|_| draw().is_multiple_of(4));
        self.dropped.extend(torn.into_iter().map(|sector| sector * PHYSICAL_SECTOR..(sector + 1) * PHYSICAL_SECTOR));
        let truncations = self.undo.iter().filter(|undo| matches!(undo, Undo::Truncate { .. })).count();
        let kept_truncations = if truncations == 0 { 0 } else { draw() as usize % (truncations + 1) };
        let reverted = self.roll_back(|truncation| truncation < kept_truncations, || draw().is_multiple_of(2));
        if !reverted && self.written.len() > self.synced {
            let first = self.synced / SECTOR;
            let kept = draw() as usize % (self.written.len().div_ceil(SECTOR) - first + 1);
            let end = ((first + kept) * SECTOR).clamp(self.synced, self.written.len());
            self.written_mut().truncate(end);
            for sector in first..first + kept {
                if draw().is_multiple_of(4) {
                    let range = (sector * SECTOR).clamp(self.synced, end)..((sector + 1) * SECTOR).min(end);
                    self.written_mut()[range].fill(0);
                }
            }
        } else {
            self.drop_unsynced_tail();
        }
        self.zero_dropped();
        self.synced = self.written.len();
        self.running.clear();
    }

    /// Returns the numbers of the physical sectors in which an unsynced overwrite has changed bytes. Filling in zeroes
    /// is like an append, which every log relies on to leave the earlier bytes of its sector alone.
    fn changing_sectors(&self) -> Vec<usize> {
        let mut sectors = Vec::new();
        for undo in &self.undo {
            if let Undo::Overwrite { position, old, .. } = undo
                && self
                    .written
                    .get(*position..position + old.len())
                    .is_some_and(|new| new.iter().zip(old).any(|(new, old)| *old != 0 && new != old))
            {
                sectors.extend(position / PHYSICAL_SECTOR..(position + old.len()).div_ceil(PHYSICAL_SECTOR));
            }
        }
        sectors
    }

    /// Flips one bit, also in the durable state.
    pub fn flip_bit(&mut self, position: usize, bit: u8) {
        if let Some(byte) = self.written_mut().get_mut(position) {
            *byte ^= 1 << (bit % 8);
        }
    }

    /// Discards all bytes from `length` on, also in the durable state.
    pub fn lose_tail(&mut self, length: usize) {
        if length < self.synced {
            self.truncate(length);
            self.undo.pop(); // a power loss must not revert this truncation
        } else if length < self.written.len() {
            self.truncate(length);
        }
    }

    /// Simulates a misdirected write: copies one sector's worth of bytes from `from` to `to`, also in the durable
    /// state.
    pub fn misdirect(&mut self, from: usize, to: usize) {
        let count = SECTOR.min(self.written.len().saturating_sub(from.max(to)));
        if count > 0 {
            self.written_mut().copy_within(from..from + count, to);
        }
    }

    fn written_mut(&mut self) -> &mut Vec<u8> {
        Arc::make_mut(&mut self.written)
    }

    fn drop_unsynced_tail(&mut self) {
        Arc::make_mut(&mut self.written).truncate(self.synced);
    }

    fn next_order(&mut self) -> u64 {
        self.order += 1;
        self.order
    }

    /// Applies the undo log in reverse. `truncation_is_kept` decides whether each truncation, numbered from the oldest,
    /// survives; `sector_is_kept` decides the same for each sector of each overwrite. Returns whether a truncation was
    /// reverted.
    fn roll_back(
        &mut self,
        truncation_is_kept: impl Fn(usize) -> bool,
        mut sector_is_kept: impl FnMut() -> bool,
    ) -> bool {
        let mut truncation = self.undo.iter().filter(|undo| matches!(undo, Undo::Truncate { .. })).count();
        let mut reverted = false;
        let mut ceiling = usize::MAX;
        for undo in std::mem::take(&mut self.undo).into_iter().rev() {
            match undo {
                Undo::Truncate { to, old, .. } => {
                    truncation -= 1;
                    if truncation_is_kept(truncation) {
                        ceiling = ceiling.min(to); // older overwrites beyond this point were truncated
                    } else {
                        self.written_mut().truncate(to);
                        self.written_mut().extend_from_slice(&old);
                        self.synced = to + old.len();
                        reverted = true;
                    }
                }
                Undo::Overwrite { position, old, dropped, .. } => {
                    let end = (position + old.len()).min(ceiling).min(self.written.len());
                    let mut at = position;
                    while at < end {
                        let next = ((at / SECTOR + 1) * SECTOR).min(end);
                        if dropped || !sector_is_kept() {
                            self.written_mut()[at..next].copy_from_slice(&old[at - position..next - position]);
                        }
                        at = next;
                    }
                }
            }
        }
        reverted
    }

    fn zero_dropped(&mut self) {
        for range in std::mem::take(&mut self.dropped) {
            let end = range.end.min(self.written.len());
            self.written_mut()[range.start.min(end)..end].fill(0);
        }
    }
}

/// Returns the parts of `range` that are outside `hole`.
fn without(range: Range<usize>, hole: Range<usize>) -> impl Iterator<Item = Range<usize>> {
    let before = range.start..range.end.min(hole.start);
    let after = range.start.max(hole.end)..range.end;
    [before, after].into_iter().filter(|part| part.start < part.end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[derive(Clone, Debug)]
    enum Step {
        Append(Vec<u8>),
        Write(usize, Vec<u8>),
        Truncate(usize),
        Sync,
    }

    fn step() -> impl Strategy<Value = Step> {
        let data = || proptest::collection::vec(1..=255u8, 1..1500);
        prop_oneof![
            4 => data().prop_map(Step::Append),
            1 => (0..4000usize, data()).prop_map(|(at, data)| Step::Write(at, data)),
            1 => (0..4000usize).prop_map(Step::Truncate),
            2 => Just(Step::Sync),
        ]
    }

    fn apply(contents: &mut FileContents, step: &Step) {
        match step {
            Step::Append(data) => contents.write(contents.written().len(), data),
            Step::Write(at, data) => contents.write((*at).min(contents.written().len()), data),
            Step::Truncate(length) => contents.truncate((*length).min(contents.written().len())),
            Step::Sync => {
                let token = contents.begin_sync();
                contents.end_sync(token, true);
            }
        }
    }

    proptest! {
        #[test]
        fn durable_contents_match_last_sync(steps in proptest::collection::vec(step(), 1..40)) {
            let mut contents = FileContents::default();
            let mut written = Vec::new();
            let mut durable = Vec::new();
            for step in &steps {
                apply(&mut contents, step);
                match step {
                    Step::Append(data) => written.extend_from_slice(data),
                    Step::Write(at, data) => {
                        let at = (*at).min(written.len());
                        let end = (at + data.len()).max(written.len());
                        written.resize(end, 0);
                        written[at..at + data.len()].copy_from_slice(data);
                    }
                    Step::Truncate(length) => written.truncate(*length),
                    Step::Sync => durable = written.clone(),
                }
                prop_assert_eq!(contents.written(), &written[..]);
                prop_assert_eq!(&contents.durable(), &durable);
                let stable = contents.stable_length();
                prop_assert_eq!(&written[..stable], &durable[..stable]);
                if matches!(step, Step::Sync) {
                    prop_assert_eq!(stable, written.len());
                }
            }
        }

        #[test]
        fn synced_appends_survive_any_power_loss(
            sizes in proptest::collection::vec((1..2000usize, any::<bool>()), 1..20),
            draws in proptest::collection::vec(any::<u64>(), 64),
        ) {
            let mut contents = FileContents::default();
            let mut durable = 0;
            for (size, sync) in sizes {
                contents.write(contents.written().len(), &vec![7; size]);
                if sync {
                    let token = contents.begin_sync();
                    contents.end_sync(token, true);
                    durable = contents.written().len();
                }
            }
            let before = contents.written().len();
            let mut draws = draws.into_iter().cycle();
            contents.power_loss(|| draws.next().expect("a cycle is infinite"));
            let after = contents.written();
            prop_assert!(durable <= after.len() && after.len() <= before);
            prop_assert!(after[..durable].iter().all(|byte| *byte == 7));
            prop_assert_eq!(contents.durable().len(), after.len());
        }
    }

    #[test]
    fn failed_sync_leaves_data_readable_but_zeroed_after_power_loss() {
        let mut contents = FileContents::default();
        contents.write(0, &[1; 600]);
        let token = contents.begin_sync();
        contents.end_sync(token, false);
        let token = contents.begin_sync();
        contents.end_sync(token, true);
        assert_eq!(contents.written(), [1; 600]);
        assert_eq!(contents.stable_length(), 0);
        contents.power_loss(|| 1);
        assert_eq!(contents.written(), [0; 600]);
    }

    #[test]
    fn sync_excludes_concurrent_writes() {
        let mut contents = FileContents::default();
        contents.write(0, &[1; 100]);
        let token = contents.begin_sync();
        contents.write(50, &[2; 100]);
        contents.end_sync(token, true);
        assert_eq!(contents.durable(), [1; 100]);
        let mut lost = contents.clone();
        lost.power_loss(|| 1);
        assert_eq!(&lost.written()[..100], &[1; 100][..]);
    }

    #[test]
    fn unsynced_truncation_may_revert_after_power_loss() {
        let mut contents = FileContents::default();
        contents.write(0, &[1; 100]);
        let token = contents.begin_sync();
        contents.end_sync(token, true);
        contents.truncate(10);
        contents.write(10, &[2; 20]);
        let mut undone = contents.clone();
        let mut kept = contents;
        undone.power_loss(|| 0);
        assert_eq!(undone.written(), [1; 100]);
        kept.power_loss(|| 1);
        assert_eq!(&kept.written()[..10], [1; 10]);
        assert!(kept.written().len() <= 30);
    }
}
