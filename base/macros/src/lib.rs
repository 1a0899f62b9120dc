//! The attributes `#[mutant]`, which declares a hand-written mutant, and `#[mutate]`, which generates automatic ones.
//! No source file has `#[mutate]`: `sim/with-mutants` adds it to a copy of the broker and the controller.
//!
//! All mutants are compiled into one program and enabled one at a time (mutant schemata: Untch, Offutt and Harrold,
//! 1993). The `mutagen` crate does the same, but it needs a nightly compiler and is no longer maintained; `cargo-mutants`
//! rebuilds the program for every mutant, which takes minutes here.

#[cfg(feature = "auto-mutants")]
mod expand;
mod hand_written;
#[cfg(feature = "auto-mutants")]
mod rewrite;

use proc_macro::TokenStream;

/// Declares a mutant (injected bug) of a function: in a run that enables it, the expression before `=>` has the value
/// of the one after it.
///
/// ```text
/// #[mutant("reads-past-hw", self.high_watermark => self.log_end_offset)]
/// fn readable_end(&self) -> Offset {
///     self.high_watermark
/// }
/// ```
///
/// The attribute wraps the expression in `instrumentation::mutated!`, so the crate must depend on `instrumentation`.
/// The wrong expression can use any variable that is in scope at that place.
///
/// The build fails unless the correct expression occurs exactly once in the body. Parentheses around it and trailing
/// commas do not matter. The arguments of macros and nested functions are not searched. If the expression occurs more
/// often, a last argument says which occurrence is meant:
///
/// | Attribute | Meaning |
/// |---|---|
/// | `#[mutant("name", end => 0, in log.truncate_to(end))]` | The only `end` within that expression |
/// | `#[mutant("name", end => 0, 2 of 3)]` | The second `end`, of exactly three |
///
/// A function may have several mutants, and the expression of one may contain that of another.
#[proc_macro_attribute]
pub fn mutant(arguments: TokenStream, item: TokenStream) -> TokenStream {
    hand_written::expand(arguments.into(), item.into()).into()
}

/// Generates automatic mutants in a function, or in each function of an `impl` block. The argument is the variant of
/// `instrumentation::auto::Layer` to which the code belongs.
///
/// | Change | Code | Mutant |
/// |---|---|---|
/// | `inverted` | `a == b`, `a < b` | `a != b`, `a >= b` |
/// | `off by one` | `a < b`, `a >= b`, `a + 1` | `a <= b`, `a > b`, `a + 0` |
/// | `always true` | `a && b`, `x if a => ..`, `.filter(\|x\| a)`, `.retain(\|x\| a)` | `true` for `a`, or for `b` |
/// | `always false` | `a \|\| b`, `if a { .. }` | `false` for `a`, or for `b` |
/// | `unbounded` | `a.min(b)`, `a.max(b)` | `a` |
/// | `skipped` | `a.b = c;`, `a += b;`, `a.b();`, `a()?;`, `a().await;` | Nothing |
///
/// These are left as they are: constants; the wrong expression of a hand-written mutant; the arguments of other
/// macros; branches that only call macros; `drop`; and methods named `assert_*`. Clippy checks the item
/// unchanged.
#[cfg(feature = "auto-mutants")]
#[proc_macro_attribute]
pub fn mutate(layer: TokenStream, item: TokenStream) -> TokenStream {
    expand::with_mutants(&layer.into(), item)
}
