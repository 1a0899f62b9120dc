//! Keyed randomness: every draw is a function of the seed, a purpose, the entities concerned and an ordinal.

use super::{
    ProcessId,
    context::{sim, try_sim},
};
use crate::observe::{fold, name_hash};

/// A keyed pseudo-random function, mixing as wyhash does: multiply to 128 bits, fold, repeat.
#[inline]
pub fn prf(seed: u64, words: &[u64]) -> u64 {
    let begin = fold(seed ^ 0xa076_1d64_78bd_642f, 0xe703_7ed1_a0b4_28db);
    let mixed = words.iter().fold(begin, |state, word| {
        fold(state ^ 0x8ebc_6af0_9c88_c6e3, word ^ 0x5899_65cc_7537_4cc3) ^ state.rotate_left(29)
    });
    fold(mixed ^ words.len() as u64, 0x1d8e_4e27_c47d_124f)
}

/// Returns the next random number for a purpose and a pair of ids, such as the ends of a link, or a disk and a file.
/// The sequence is independent of all draws with another purpose or other ids.
///
/// # Panics
/// Panics outside a simulation.
pub fn draw(purpose: &'static str, a: u64, b: u64) -> u64 {
    let purpose = name_hash(purpose);
    sim(|sim| {
        let mut ordinals = sim.ordinals.borrow_mut();
        let ordinal = ordinals.entry((purpose, a, b)).or_default();
        *ordinal += 1;
        prf(sim.seed, &[purpose, a, b, *ordinal])
    })
}

/// Maps a draw to a number from `low` to `high`, inclusive.
pub fn between(draw: u64, low: u64, high: u64) -> u64 {
    assert!(low <= high, "{low} <= {high}");
    low + ((u128::from(draw) * (u128::from(high - low) + 1)) >> 64) as u64
}

/// Maps a draw to a decision that is true with probability `per_thousand` / 1000.
pub fn chance(draw: u64, per_thousand: u64) -> bool {
    between(draw, 0, 999) < per_thousand
}

/// Returns the date at which a run starts, in milliseconds since the Unix epoch. It is a whole second of the year 2022.
pub(super) fn start_date_ms(seed: u64) -> i64 {
    const FIRST_SECOND: u64 = 1_640_995_200;
    const SECONDS: u64 = 365 * 24 * 60 * 60;
    let second = between(prf(seed, &[name_hash("start-date")]), FIRST_SECOND, FIRST_SECOND + SECONDS - 1);
    second as i64 * 1_000
}

/// Returns the next number in the current task's random sequence.
pub(crate) fn program_draw(process: ProcessId) -> u64 {
    const PROGRAM: u64 = name_hash("program");
    sim(|sim| {
        let mut current = sim.current.get();
        current.draws += 1;
        sim.current.set(current);
        let process_key = u64::from(process.node.0) << 32 | u64::from(process.incarnation);
        prf(sim.seed, &[PROGRAM, process_key, current.task, current.draws])
    })
}

/// Returns whether the `buggify!` site with this name fires now.
///
/// # Panics
/// Never. Returns `false` outside a simulation and in a run that does not enable buggify.
pub fn buggify(name: &'static str) -> bool {
    const SITE: u64 = name_hash("buggify.site");
    let enabled = try_sim(|sim| sim.buggify.get().then_some(sim.seed)).flatten();
    let (Some(process), Some(seed)) = (super::current_process(), enabled) else { return false };
    let key = name_hash(name);
    let active = prf(seed, &[SITE, key]).is_multiple_of(4);
    let process_key = u64::from(process.node.0) << 32 | u64::from(process.incarnation);
    let taken = active && draw("buggify", key, process_key).is_multiple_of(4);
    if taken {
        count_reached(name);
    }
    taken
}

/// Disables all `buggify!` sites for the rest of the run, so that the cluster can be checked without interference.
///
/// # Panics
/// Panics outside a simulation.
pub fn end_buggify() {
    sim(|sim| sim.buggify.set(false));
}

/// Calls `watcher` for each hit that [`super::SimOutcome::reached`] counts from now on. A hit is not an event, so it does
/// not change the hash of the run.
///
/// # Panics
/// Panics outside a simulation.
pub fn watch_coverage(watcher: super::context::CoverageWatcher) {
    sim(|sim| *sim.coverage_watcher.borrow_mut() = Some(watcher));
}

pub(super) fn count_reached(name: &'static str) {
    try_sim(|sim| {
        *sim.counts.borrow_mut().reached.entry(name).or_default() += 1;
        if let Some(watcher) = &*sim.coverage_watcher.borrow()
            && let Some(process) = super::current_process()
        {
            watcher(process.node, name);
        }
    });
}

pub(super) fn count_diverged(id: &'static str) {
    try_sim(|sim| *sim.counts.borrow_mut().diverged.entry(id).or_default() += 1);
}

/// Returns how often [`count_fault`] has counted this name so far.
pub fn fault_count(name: &'static str) -> u64 {
    sim(|sim| sim.counts.borrow().faults.get(&name).copied().unwrap_or(0))
}

/// Counts an injected fault in the outcome of the run.
pub fn count_fault(name: &'static str) {
    try_sim(|sim| *sim.counts.borrow_mut().faults.entry(name).or_default() += 1);
}
