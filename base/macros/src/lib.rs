//! The attribute `#[mutate]`, which generates automatic mutants. Use it as `instrumentation::mutate`.
//!
//! All mutants are compiled into one program and enabled one at a time (mutant schemata: Untch, Offutt and Harrold,
//! 1993). The `mutagen` crate does the same, but it needs a nightly compiler and is no longer maintained; `cargo-mutants`
//! rebuilds the program for every mutant, which takes minutes here.

#[cfg(feature = "auto-mutants")]
mod expand;
#[cfg(feature = "auto-mutants")]
mod rewrite;

use proc_macro::TokenStream;

/// Generates automatic mutants in a function, or in each function of an `impl` block.
///
/// | Change | Code | Mutant |
/// |---|---|---|
/// | `inverted` | `a == b`, `a < b` | `a != b`, `a >= b` |
/// | `off by one` | `a < b`, `a >= b`, `a + 1` | `a <= b`, `a > b`, `a + 0` |
/// | `always true` | `a && b`, `x if a => ..`, `.filter(\|x\| a)`, `.retain(\|x\| a)` | `true` for `a`, or for `b` |
/// | `always false` | `a \|\| b`, `if a { .. }` | `false` for `a`, or for `b` |
/// | `unbounded` | `a.min(b)`, `a.max(b)` | `a` |
/// | `skipped` | `a.b = c;`, `a += b;`, `a.b();`, `a()?;` | Nothing |
///
/// These are left as they are: constants; the arguments of macros, except the correct value of `mutated!`; branches
/// that only call macros; and methods named `assert_*`. A build without the feature `auto-mutants` compiles the item
/// unchanged, and Clippy checks it unchanged.
#[proc_macro_attribute]
pub fn mutate(arguments: TokenStream, item: TokenStream) -> TokenStream {
    assert!(arguments.is_empty(), "#[mutate] takes no arguments");
    #[cfg(feature = "auto-mutants")]
    let item = expand::with_mutants(item);
    item
}
