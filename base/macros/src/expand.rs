//! The expansion of `#[mutate]` in a build with automatic mutants.

use crate::{hand_written, rewrite};
use proc_macro::TokenStream;
use quote::{ToTokens, quote};
use syn::{Attribute, Block, ImplItem, Item, parse_macro_input, parse_quote};

/// Returns the item with its mutants, and for Clippy the original.
pub fn with_mutants(layer: &proc_macro2::TokenStream, item: TokenStream) -> TokenStream {
    let original = proc_macro2::TokenStream::from(item.clone());
    let mut item = parse_macro_input!(item as Item);
    match &mut item {
        Item::Fn(function) => {
            apply_hand_written(&mut function.attrs, &mut function.block);
            rewrite::function(layer, "", &function.sig, &mut function.block);
        }
        Item::Impl(block) => {
            let implemented = block.trait_.as_ref().map(|(path, _)| path);
            let owner = format!("{} {}", implemented.to_token_stream(), block.self_ty.to_token_stream());
            for member in &mut block.items {
                if let ImplItem::Fn(function) = member {
                    apply_hand_written(&mut function.attrs, &mut function.block);
                    rewrite::function(layer, &owner, &function.sig, &mut function.block);
                }
            }
        }
        other => {
            let error = syn::Error::new_spanned(other, "#[mutate] applies to a function or an impl block");
            return error.into_compile_error().into();
        }
    }
    quote! {
        #[cfg(clippy)]
        #original
        #[cfg(not(clippy))]
        #[allow(unused_parens)]
        #item
    }
    .into()
}

/// Expands the `#[mutant]` attributes of a function, which would not find their expressions in the rewritten body.
fn apply_hand_written(attributes: &mut Vec<Attribute>, body: &mut Block) {
    let mutants = hand_written::take_attributes(attributes);
    let Some(first) = mutants.first() else { return };
    hand_written::apply(&mutants, body);

    // The compiler no longer sees the attributes, and would report their import as unused.
    let path = first.path();
    body.stmts.insert(0, parse_quote!(#[allow(unused_imports)] use #path as _;));
}
