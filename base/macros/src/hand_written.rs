//! The expansion of `#[mutant]`: finds the expression of each hand-written mutant, and wraps it in `mutated!`.
//!
//! All mutants of a function are applied in one pass. So each is compared with the body as it is written, even if its
//! expression contains that of another.

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens, quote, quote_spanned};
use std::mem::discriminant;
use syn::{
    Attribute, Block, Error, Expr, FieldValue, Item, ItemFn, LitInt, LitStr, Token,
    parse::{Parse, ParseStream},
    parse_quote_spanned,
    spanned::Spanned,
    visit_mut::{self, VisitMut},
};

syn::custom_keyword!(of);

/// Expands the first `#[mutant]` of a function, which has these `arguments`, and those that follow it.
///
/// The function is returned even with an error, so that its callers cause no further ones.
pub fn expand(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let Ok(mut function) = syn::parse2::<ItemFn>(item.clone()) else {
        let error = Error::new_spanned(arguments, "#[mutant] applies to a function with a body").into_compile_error();
        return quote!(#error #item);
    };
    let mut attributes = vec![parse_quote_spanned!(arguments.span()=> #[mutant(#arguments)])];
    attributes.extend(take_attributes(&mut function.attrs));
    apply(&attributes, &mut function.block);
    function.into_token_stream()
}

/// Removes each `#[mutant]` from the attributes of a function, and returns them.
pub fn take_attributes(attributes: &mut Vec<Attribute>) -> Vec<Attribute> {
    let is_mutant = |attribute: &mut Attribute| attribute.path().segments.last().is_some_and(|it| it.ident == "mutant");
    attributes.extract_if(.., is_mutant).collect()
}

/// Wraps the expression of each of these `#[mutant]` attributes. Adds a `compile_error!` for each that is wrong.
pub fn apply(attributes: &[Attribute], body: &mut Block) {
    let mut mutants = Vec::new();
    let mut errors = Vec::new();
    for attribute in attributes {
        match attribute.parse_args() {
            Ok(mutant) => mutants.push(mutant),
            Err(error) => errors.push(error),
        }
    }

    let mut wrapper = Wrapper { mutants };
    wrapper.visit_block_mut(body);

    errors.extend(wrapper.mutants.iter().filter_map(Mutant::count_error));
    for error in errors {
        body.stmts.insert(0, syn::Stmt::Item(Item::Verbatim(error.into_compile_error())));
    }
}

/// The arguments of one attribute, and the progress of the search for its expression.
struct Mutant {
    name: LitStr,
    correct: Expr,
    wrong: Expr,
    /// The expression after `in`. The search ignores everything outside it.
    enclosing: Option<Expr>,
    /// Which occurrence of `correct` is meant, from 1.
    position: usize,
    /// How often `correct` must occur.
    expected: usize,
    /// How often it has occurred so far.
    found: usize,
    /// Whether the search has entered `enclosing`, and not left it yet.
    is_enclosed: bool,
}

impl Parse for Mutant {
    fn parse(input: ParseStream) -> syn::Result<Self> {
        let name = input.parse()?;
        input.parse::<Token![,]>()?;
        let correct = input.parse()?;
        input.parse::<Token![=>]>()?;
        let wrong = input.parse()?;
        let mut mutant =
            Self { name, correct, wrong, enclosing: None, position: 1, expected: 1, found: 0, is_enclosed: false };
        if input.is_empty() {
            return Ok(mutant);
        }

        input.parse::<Token![,]>()?;
        if input.peek(Token![in]) {
            input.parse::<Token![in]>()?;
            mutant.enclosing = Some(input.parse()?);
        } else if input.peek(LitInt) {
            let position: LitInt = input.parse()?;
            input.parse::<of>()?;
            mutant.position = position.base10_parse()?;
            mutant.expected = input.parse::<LitInt>()?.base10_parse()?;
            if !(1..=mutant.expected).contains(&mutant.position) {
                return Err(Error::new(position.span(), format!("write a number from 1 to {}", mutant.expected)));
            }
        }
        Ok(mutant)
    }
}

impl Mutant {
    /// Counts `expr` if it is an occurrence, and returns whether it is the one that is meant.
    fn count(&mut self, expr: &Expr) -> bool {
        let is_searched = self.enclosing.is_none() || self.is_enclosed;
        if !is_searched || !is_same(expr, &self.correct) {
            return false;
        }
        self.found += 1;
        self.found == self.position
    }

    /// Returns an error unless the search has found the expression as often as the attribute says.
    fn count_error(&self) -> Option<Error> {
        let problem = match self.found {
            found if found == self.expected => return None,
            0 if self.enclosing.is_some() => "is not found: copy it and the one after `in` from the body".to_owned(),
            0 => "is not found: copy a whole expression from the body, outside any macro call".to_owned(),
            1 => format!("occurs once: remove `{} of {}`", self.position, self.expected),
            found => format!("occurs {found} times: say which, with `in <enclosing expression>` or `<n> of {found}`"),
        };
        let message = format!("the expression of mutant \"{}\" {problem}", self.name.value());
        Some(Error::new_spanned(&self.correct, message))
    }
}

struct Wrapper {
    mutants: Vec<Mutant>,
}

impl VisitMut for Wrapper {
    fn visit_expr_mut(&mut self, expr: &mut Expr) {
        // Compare before the parts of the expression are wrapped.
        let mut chosen = Vec::new();
        let mut entered = Vec::new();
        for (index, mutant) in self.mutants.iter_mut().enumerate() {
            if mutant.count(expr) {
                chosen.push(index);
            }
            if mutant.enclosing.as_ref().is_some_and(|enclosing| is_same(expr, enclosing)) {
                mutant.is_enclosed = true;
                entered.push(index);
            }
        }

        // What is within parentheses has been counted with them.
        let mut inner = &mut *expr;
        while let Expr::Paren(parenthesized) = inner {
            inner = &mut parenthesized.expr;
        }
        visit_mut::visit_expr_mut(self, inner);

        for index in entered {
            self.mutants[index].is_enclosed = false;
        }
        for index in chosen {
            let Mutant { name, wrong, .. } = &self.mutants[index];
            let correct = without_parentheses(expr);
            let call = quote_spanned!(correct.span()=> ::instrumentation::mutated!(#name, #correct, #wrong));
            *expr = syn::parse2(call).expect("a macro call is an expression");
        }
    }

    fn visit_field_value_mut(&mut self, field: &mut FieldValue) {
        self.visit_expr_mut(&mut field.expr);
        // The shorthand `Point { x }` would print only the name.
        if matches!(field.expr, Expr::Macro(_)) {
            field.colon_token.get_or_insert_default();
        }
    }

    // A nested function has its own attributes.
    fn visit_item_mut(&mut self, _: &mut Item) {}
}

fn is_same(one: &Expr, other: &Expr) -> bool {
    let one = without_parentheses(one);
    let other = without_parentheses(other);
    // The first comparison only saves time.
    discriminant(one) == discriminant(other) && words(one) == words(other)
}

fn without_parentheses(expr: &Expr) -> &Expr {
    match expr {
        Expr::Paren(parenthesized) => without_parentheses(&parenthesized.expr),
        other => other,
    }
}

/// Returns the tokens of the code, without the trailing commas that rustfmt adds when it breaks a line.
fn words(code: &impl ToTokens) -> Vec<String> {
    let mut all = Vec::new();
    for token in code.to_token_stream() {
        match token {
            TokenTree::Group(group) => {
                all.push(format!("{:?}", group.delimiter()));
                all.extend(words(&group.stream()));
                all.push(")".to_owned());
            }
            other => all.push(other.to_string()),
        }
    }
    all.pop_if(|last| last == ",");
    all
}
