//! The attribute `#[mutate]`, which generates automatic mutants. Use it as `instrumentation::mutate`.
//!
//! All mutants are compiled into one program and enabled one at a time (mutant schemata: Untch, Offutt and Harrold,
//! 1993). The `mutagen` crate does the same, but it needs a nightly compiler and is no longer maintained; `cargo-mutants`
//! rebuilds the program for every mutant, which takes minutes here.

mod rewrite;

use proc_macro::TokenStream;
use quote::{ToTokens, quote};
use syn::{ImplItem, Item, parse_macro_input};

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
/// These are left as they are: constants; the arguments of macros, except the correct value of `mutated!`; branches and
/// variables that only a hand-written mutant uses; branches that only call macros; and methods named `assert_*`. A build
/// without the simulator compiles the item unchanged, and Clippy checks it unchanged.
#[proc_macro_attribute]
pub fn mutate(arguments: TokenStream, item: TokenStream) -> TokenStream {
    parse_macro_input!(arguments as syn::parse::Nothing);
    let original = proc_macro2::TokenStream::from(item.clone());
    let mut item = parse_macro_input!(item as Item);
    match &mut item {
        Item::Fn(function) => rewrite::function("", &function.sig, &mut function.block),
        Item::Impl(block) => {
            let implemented = block.trait_.as_ref().map(|(_, path, _)| path);
            let owner = format!("{} {}", implemented.to_token_stream(), block.self_ty.to_token_stream());
            for member in &mut block.items {
                if let ImplItem::Fn(function) = member {
                    rewrite::function(&owner, &function.sig, &mut function.block);
                }
            }
        }
        other => {
            let error = syn::Error::new_spanned(other, "#[mutate] applies to a function or an impl block");
            return error.into_compile_error().into();
        }
    }
    quote! {
        #[cfg(any(not(madsim), clippy))]
        #original
        #[cfg(all(madsim, not(clippy)))]
        #[allow(unused_parens)]
        #item
    }
    .into()
}
