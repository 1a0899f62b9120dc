//! Checks the code and the errors to which `#[mutant]` expands.
//!
//! It includes the macro's source, because that crate has no tests: the workspace's `Cargo.toml` says why.

#[path = "../../macros/src/hand_written.rs"]
mod hand_written;

use proc_macro2::TokenStream;
use quote::quote;

/// Returns the expansion of a function that has this body and one attribute.
fn expand(arguments: TokenStream, body: TokenStream) -> String {
    hand_written::expand(arguments, quote!(fn f() { #body })).to_string()
}

#[track_caller]
fn assert_body(expansion: String, body: TokenStream) {
    let expansion = expansion.replace(":: instrumentation :: ", "").replace(' ', "");
    assert_eq!(expansion, quote!(fn f() { #body }).to_string().replace(' ', ""));
}

#[track_caller]
fn assert_error(expansion: String, message: &str) {
    assert!(expansion.contains("compile_error") && expansion.contains(message), "{expansion}");
}

#[test]
fn parentheses_and_trailing_commas_do_not_matter() {
    assert_body(expand(quote!("m", a < b => true), quote!(!(a < b))), quote!(!mutated!("m", a < b, true)));
    assert_body(expand(quote!("m", (a < b) => true), quote!(a < b)), quote!(mutated!("m", a < b, true)));
    assert_body(expand(quote!("m", g(a) => 0), quote!(g(a,))), quote!(mutated!("m", g(a,), 0)));
}

#[test]
fn enclosing_expression_or_position_chooses_occurrence() {
    let expected = quote!(g(a) + h(mutated!("m", a, 0)) + a);
    assert_body(expand(quote!("m", a => 0, in h(a)), quote!(g(a) + h(a) + a)), expected.clone());
    assert_body(expand(quote!("m", a => 0, 2 of 3), quote!(g(a) + h(a) + a)), expected);
}

#[test]
fn later_attribute_sees_body_as_written() {
    let function = quote!(
        #[mutant("outer", g(a) => a)]
        fn f() {
            g(a)
        }
    );
    let expansion = hand_written::expand(quote!("inner", a => 0), function).to_string();
    assert_body(expansion, quote!(mutated!("outer", g(mutated!("inner", a, 0)), a)));
}

#[test]
fn missing_expression_is_error() {
    assert_error(expand(quote!("m", a < b => true), quote!(a <= b)), r#"mutant \"m\" is not found"#);
    assert_error(expand(quote!("m", b + c => 0), quote!(a * b + c)), "is not found");
    assert_error(expand(quote!("m", a => 0, in h(a)), quote!(g(a))), "the one after `in`");
}

#[test]
fn macro_calls_and_nested_functions_are_not_searched() {
    assert_error(expand(quote!("m", a => true), quote!(assert!(a); fn g(a: bool) -> bool { a })), "is not found");
}

#[test]
fn ambiguous_expression_is_error() {
    assert_error(expand(quote!("m", a => 0), quote!(a + a)), "occurs 2 times");
    assert_error(expand(quote!("m", a => 0, in g(a)), quote!(g(a) + g(a))), "occurs 2 times");
}

#[test]
fn wrong_count_or_position_is_error() {
    assert_error(expand(quote!("m", a => 0, 1 of 2), quote!(a + a + a)), "occurs 3 times");
    assert_error(expand(quote!("m", a => 0, 1 of 2), quote!(a)), "occurs once: remove `1 of 2`");
    assert_error(expand(quote!("m", a => 0, 3 of 2), quote!(a + a)), "write a number from 1 to 2");
}

#[test]
fn malformed_attribute_or_other_item_is_error() {
    assert_error(expand(quote!("m", a, 0), quote!(a)), "expected `=>`");
    let expansion = hand_written::expand(quote!("m", a => 0), quote!(impl Log {})).to_string();
    assert_error(expansion, "applies to a function");
}
