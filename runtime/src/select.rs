//! A deterministic `select!`: waits for the first of several futures, polling them in source order.
//!
//! tokio's macro starts at a random branch by default, and other crates may not depend on tokio. This macro builds a
//! list of the futures, polls it from the head and destructures the result.

use pin_project_lite::pin_project;
use std::{
    convert::Infallible,
    future::{Future, IntoFuture},
    pin::Pin,
    task::{Context, Poll},
};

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
/// As in tokio, the other futures are dropped before the winner's handler runs. A branch is disabled if its `if` is
/// false or its result does not match its pattern. If all branches are disabled, `else` runs; without `else`, the macro
/// panics. Patterns must not contain `mut` or `ref`.
#[macro_export]
macro_rules! select {
    (biased; $($branches:tt)+) => { $crate::select!(@normalize () $($branches)+) };

    (@normalize ($($done:tt)*) else => $handler:expr $(,)?) => {
        $crate::select!(@build ($($done)*) $handler)
    };
    (@normalize ($($done:tt)*)) => {
        $crate::select!(@build ($($done)*) panic!("all branches are disabled and there is no else branch"))
    };
    (@normalize ($($done:tt)*) $pattern:pat = $future:expr, if $enabled:expr => $handler:block, $($rest:tt)*) => {
        $crate::select!(@normalize ($($done)* ($pattern, $future, $enabled, $handler)) $($rest)*)
    };
    (@normalize ($($done:tt)*) $pattern:pat = $future:expr => $handler:block, $($rest:tt)*) => {
        $crate::select!(@normalize ($($done)* ($pattern, $future, true, $handler)) $($rest)*)
    };
    (@normalize ($($done:tt)*) $pattern:pat = $future:expr, if $enabled:expr => $handler:block $($rest:tt)*) => {
        $crate::select!(@normalize ($($done)* ($pattern, $future, $enabled, $handler)) $($rest)*)
    };
    (@normalize ($($done:tt)*) $pattern:pat = $future:expr => $handler:block $($rest:tt)*) => {
        $crate::select!(@normalize ($($done)* ($pattern, $future, true, $handler)) $($rest)*)
    };
    (@normalize ($($done:tt)*) $pattern:pat = $future:expr, if $enabled:expr => $handler:expr) => {
        $crate::select!(@normalize ($($done)* ($pattern, $future, $enabled, $handler)))
    };
    (@normalize ($($done:tt)*) $pattern:pat = $future:expr => $handler:expr) => {
        $crate::select!(@normalize ($($done)* ($pattern, $future, true, $handler)))
    };
    (@normalize ($($done:tt)*) $pattern:pat = $future:expr, if $enabled:expr => $handler:expr, $($rest:tt)*) => {
        $crate::select!(@normalize ($($done)* ($pattern, $future, $enabled, $handler)) $($rest)*)
    };
    (@normalize ($($done:tt)*) $pattern:pat = $future:expr => $handler:expr, $($rest:tt)*) => {
        $crate::select!(@normalize ($($done)* ($pattern, $future, true, $handler)) $($rest)*)
    };

    // The conditions are evaluated first, because they may read values that the futures borrow.
    (@build ($(($pattern:pat, $future:expr, $enabled:expr, $handler:expr))+) $otherwise:expr) => {{
        let mut enabled = [$($enabled),+].into_iter();
        let selected = $crate::__private::first_of($crate::select!(@list enabled $(($pattern, $future))+)).await;
        match selected {
            None => $otherwise,
            Some(selected) => $crate::select!(@take selected $(($pattern, $handler))+),
        }
    }};
    (@list $enabled:ident) => { $crate::__private::End };
    (@list $enabled:ident ($pattern:pat, $future:expr) $($rest:tt)*) => {
        $crate::__private::branch(
            $future,
            $enabled.next() == Some(true),
            |output| {
                #[allow(unused_variables, unreachable_patterns, clippy::all)]
                let accepted = match output {
                    $pattern => true,
                    _ => false,
                };
                accepted
            },
            $crate::select!(@list $enabled $($rest)*),
        )
    };
    (@take $selected:ident) => { match $selected {} };
    (@take $selected:ident ($pattern:pat, $handler:expr) $($rest:tt)*) => {
        match $selected {
            $crate::__private::Either::First($pattern) => $handler,
            #[allow(unreachable_patterns)]
            $crate::__private::Either::First(_) => unreachable!("the output already matched the pattern"),
            $crate::__private::Either::Later(selected) => $crate::select!(@take selected $($rest)*),
        }
    };

    ($($branches:tt)+) => { $crate::select!(@normalize () $($branches)+) };
}

/// The output of a branch list, from its first branch or a later one.
pub enum Either<First, Later> {
    /// The first branch won.
    First(First),
    /// A later branch won.
    Later(Later),
}

/// The result of polling a branch list.
pub enum BranchPoll<Output> {
    /// A branch completed and its output matches its pattern.
    Ready(Output),
    /// No enabled branch has completed yet.
    Pending,
    /// All branches are disabled.
    Disabled,
}

/// A list of `select!` branches.
pub trait Branches {
    /// The outputs of the branches, as nested [`Either`] values.
    type Output;

    /// Polls the branches in order until one completes with an output that matches its pattern.
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> BranchPoll<Self::Output>;
}

/// The empty branch list.
pub struct End;

pin_project! {
    /// A branch list: its first branch and the rest.
    pub struct Branch<F, Accepts, Rest> {
        #[pin] future: F,
        enabled: bool,
        accepts: Accepts,
        #[pin] rest: Rest,
    }
}

/// Prepends a branch to a list.
pub fn branch<F, Accepts, Rest>(
    future: F,
    enabled: bool,
    accepts: Accepts,
    rest: Rest,
) -> Branch<F::IntoFuture, Accepts, Rest>
where
    F: IntoFuture,
    Accepts: Fn(&F::Output) -> bool,
{
    Branch { future: future.into_future(), enabled, accepts, rest }
}

impl Branches for End {
    type Output = Infallible;

    fn poll(self: Pin<&mut Self>, _context: &mut Context<'_>) -> BranchPoll<Infallible> {
        BranchPoll::Disabled
    }
}

impl<F, Accepts, Rest> Branches for Branch<F, Accepts, Rest>
where
    F: Future,
    Accepts: Fn(&F::Output) -> bool,
    Rest: Branches,
{
    type Output = Either<F::Output, Rest::Output>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> BranchPoll<Self::Output> {
        let this = self.project();
        if *this.enabled
            && let Poll::Ready(output) = this.future.poll(context)
        {
            if (this.accepts)(&output) {
                return BranchPoll::Ready(Either::First(output));
            }
            *this.enabled = false;
        }
        match this.rest.poll(context) {
            BranchPoll::Ready(output) => BranchPoll::Ready(Either::Later(output)),
            BranchPoll::Disabled if !*this.enabled => BranchPoll::Disabled,
            BranchPoll::Disabled | BranchPoll::Pending => BranchPoll::Pending,
        }
    }
}

pin_project! {
    /// The future of a branch list. It resolves to `None` if all branches are disabled.
    pub struct Select<B> { #[pin] branches: B }
}

/// Returns the future that polls a branch list.
pub fn first_of<B: Branches>(branches: B) -> Select<B> {
    Select { branches }
}

impl<B: Branches> Future for Select<B> {
    type Output = Option<B::Output>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.project().branches.poll(context) {
            BranchPoll::Ready(output) => Poll::Ready(Some(output)),
            BranchPoll::Pending => Poll::Pending,
            BranchPoll::Disabled => Poll::Ready(None),
        }
    }
}
