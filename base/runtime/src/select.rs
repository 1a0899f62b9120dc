//! A deterministic `select!`: waits for the first of several futures, polling them in source order.
//!
//! This is `tokio::select!` with `biased`, without which tokio starts at a random branch. On tokio's threads it yields
//! when the task has used up its cooperative budget. The thread of a simulation has no budget, so there it never does.

/// Waits for the first of several futures. The branches are polled in source order and the first ready branch wins, so
/// put a branch that may always be ready last.
///
/// ```text
/// runtime::select! {
///     () = shutdown.requested() => return,
///     Some(change) = changes.recv(), if !full => { apply(change) }
///     else => idle(),
/// }
/// ```
///
/// The futures are dropped in source order before the winner's handler runs. A branch is disabled if its `if` is false
/// or its result does not match its pattern. If all branches are disabled, `else` runs; without `else`, the macro
/// panics.
#[macro_export]
macro_rules! select {
    (biased; $($branches:tt)+) => { $crate::select!($($branches)+) };
    ($($branches:tt)+) => { $crate::__private::tokio_select! { biased; $($branches)+ } };
}
