//! Rewrites the body of a function so that each mutable expression consults its `instrumentation::auto::AutoMutant`.
//!
//! While no mutant is enabled, the rewritten code evaluates the same operands once each, in the same order.

#![allow(clippy::disallowed_types, reason = "a procedural macro is not part of the programs, and has one map")]

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use std::{collections::BTreeMap, hash::Hasher};
use syn::{
    BinOp, Block, Expr, ExprBinary, ExprIf, ExprMethodCall, Lit, Signature, Stmt, Token,
    parse::Parser,
    punctuated::Punctuated,
    spanned::Spanned,
    visit_mut::{self, VisitMut},
};

/// Adds the mutants to one function. `owner` names the `impl` block, and makes the ids of its mutants unique.
pub fn function(layer: &TokenStream, owner: &str, signature: &Signature, body: &mut Block) {
    if signature.constness.is_some() || is_assertion(&signature.ident) {
        return;
    }
    // The path starts at the crate, so that an id does not depend on where the workspace keeps that crate.
    let file = proc_macro::Span::call_site().file();
    let scope = format!("{} {owner} {}", path_from_crate(&file), signature.ident);
    let mut rewriter = Rewriter {
        layer: quote!(::instrumentation::auto::Layer::#layer),
        scope,
        mutants: Vec::new(),
        occurrences: BTreeMap::new(),
    };
    rewriter.visit_block_mut(body);
    let mutants = &rewriter.mutants;
    let count = rewriter.mutants.len();
    if count > 0 {
        body.stmts.insert(0, statement(quote!(::instrumentation::__auto_mutants!(__MUTANTS, #count, #(#mutants),*);)));
    }
}

/// Drops the folders above a file's crate: `broker/groups/src/shard.rs` becomes `groups/src/shard.rs`.
fn path_from_crate(file: &str) -> &str {
    let crate_end = file.find("/src/").or_else(|| file.find("/tests/")).unwrap_or(0);
    let crate_start = file[..crate_end].rfind('/').map_or(0, |slash| slash + 1);
    &file[crate_start..]
}

struct Rewriter {
    layer: TokenStream,
    scope: String,
    /// The constructor call of each mutant of the function.
    mutants: Vec<TokenStream>,
    /// How often each combination of change and code has occurred in the function.
    occurrences: BTreeMap<String, u32>,
}

impl Rewriter {
    /// Declares a mutant of `code`, which must not be rewritten yet. Returns the expression that refers to the mutant.
    ///
    /// The id does not depend on the line, so that it survives edits elsewhere in the file.
    fn declare(&mut self, change: &str, code: &impl ToTokens) -> TokenStream {
        let line = code.span().unwrap().line() as u32;
        let code = text(code);
        let key: String = format!("{}{change}{code}", self.scope).split_whitespace().collect();
        let occurrence = self.occurrences.entry(key.clone()).and_modify(|count| *count += 1).or_default();
        let mut hasher = fnv::FnvHasher::default();
        hasher.write(key.as_bytes());
        hasher.write(&occurrence.to_be_bytes());
        let hash = hasher.finish();
        // FNV-1a leaves the high bits of similar keys similar, and a sample takes neighbouring ids.
        let id = format!("A{:08x}", (hash ^ hash >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32);
        let index = self.mutants.len();
        let layer = &self.layer;
        self.mutants
            .push(quote!(::instrumentation::auto::AutoMutant::new(#id, #layer, file!(), #line, #change, #code)));
        quote!(__MUTANTS[#index])
    }

    /// Rewrites a condition, and adds the mutant that always yields `forced`.
    fn force(&mut self, condition: &mut Expr, forced: bool) {
        if binds(condition) || is_injected(condition) {
            return self.visit_expr_mut(condition);
        }
        let mutant = self.declare(if forced { "always true" } else { "always false" }, condition);
        self.visit_expr_mut(condition);
        *condition = Expr::Verbatim(quote!(#mutant.choose((#condition, #forced))));
    }

    /// Gives each operand of a chain of `&&`, or of `||`, the mutant that drops it.
    fn drop_operands(&mut self, chain: &mut Expr, is_and: bool) {
        match chain {
            Expr::Binary(binary) if conjunction(&binary.op) == Some(is_and) => {
                self.drop_operands(&mut binary.left, is_and);
                self.drop_operands(&mut binary.right, is_and);
            }
            operand => self.force(operand, is_and),
        }
    }

    fn comparison(&mut self, binary: &mut ExprBinary, neighbour: Option<TokenStream>) -> TokenStream {
        let inverted = self.declare("inverted", binary);
        let off_by_one = neighbour.map(|neighbour| (self.declare("off by one", binary), neighbour));
        visit_mut::visit_expr_binary_mut(self, binary);
        let ExprBinary { left, op, right, .. } = &*binary;
        match off_by_one {
            None => quote!(#inverted.invert(#binary)),
            Some((mutant, neighbour)) => quote! {
                #inverted.invert(#mutant.choose(match (&(#left), &(#right)) {
                    (left, right) => (*left #op *right, *left #neighbour *right),
                }))
            },
        }
    }

    fn bound(&mut self, call: &mut ExprMethodCall) -> TokenStream {
        let mutant = self.declare("unbounded", call);
        visit_mut::visit_expr_method_call_mut(self, call);
        let ExprMethodCall { receiver, method, args, .. } = &*call;
        let beyond = if method == "min" { quote!(>) } else { quote!(<) };
        quote! {
            (match (#receiver, #args) {
                (value, bound) => if value #beyond bound && #mutant.diverges() { value } else { value.#method(bound) },
            })
        }
    }

    fn skip(&mut self, expr: &mut Expr) -> TokenStream {
        let mutant = self.declare("skipped", expr);
        self.visit_expr_mut(expr);
        quote!(if !#mutant.diverges() { #expr; })
    }

    fn branch(&mut self, branch: &mut ExprIf) {
        let is_instrumentation = branch.else_branch.is_none() && only_calls_macros(&branch.then_branch);
        if !is_instrumentation {
            match &mut *branch.cond {
                Expr::Binary(binary) if conjunction(&binary.op).is_some() => self.visit_expr_mut(&mut branch.cond),
                condition => self.force(condition, false),
            }
        }
        if let Some((_, otherwise)) = &mut branch.else_branch {
            self.visit_expr_mut(otherwise);
        }
    }
}

impl VisitMut for Rewriter {
    fn visit_expr_mut(&mut self, expr: &mut Expr) {
        let rewritten = match expr {
            Expr::Binary(binary) => match binary.op {
                BinOp::And(_) => return self.drop_operands(expr, true),
                BinOp::Or(_) => return self.drop_operands(expr, false),
                BinOp::Eq(_) | BinOp::Ne(_) => self.comparison(binary, None),
                BinOp::Lt(_) => self.comparison(binary, Some(quote!(<=))),
                BinOp::Le(_) => self.comparison(binary, Some(quote!(<))),
                BinOp::Gt(_) => self.comparison(binary, Some(quote!(>=))),
                BinOp::Ge(_) => self.comparison(binary, Some(quote!(>))),
                BinOp::Add(_) | BinOp::Sub(_) if is_one(&binary.right) => {
                    let mutant = self.declare("off by one", binary);
                    self.visit_expr_mut(&mut binary.left);
                    *binary.right = Expr::Verbatim(quote!((if #mutant.diverges() { 0 } else { 1 })));
                    return;
                }
                _ => return visit_mut::visit_expr_binary_mut(self, binary),
            },
            Expr::MethodCall(call) if call.args.len() == 1 => match (&*call.method.to_string(), &mut call.args[0]) {
                ("min" | "max", _) => self.bound(call),
                ("filter" | "retain", Expr::Closure(predicate)) if !is_compound(&predicate.body) => {
                    self.visit_expr_mut(&mut call.receiver);
                    return self.force(&mut predicate.body, true);
                }
                _ => return visit_mut::visit_expr_method_call_mut(self, call),
            },
            Expr::If(branch) => {
                self.branch(branch);
                return self.visit_block_mut(&mut branch.then_branch);
            }
            Expr::Macro(call) => {
                if let Some([name, mut correct, mutant]) = hand_written_mutant(&call.mac) {
                    self.visit_expr_mut(&mut correct);
                    call.mac.tokens = quote!(#name, #correct, #mutant);
                }
                return;
            }
            Expr::Const(_) => return,
            Expr::Repeat(array) => return self.visit_expr_mut(&mut array.expr),
            _ => return visit_mut::visit_expr_mut(self, expr),
        };
        *expr = Expr::Verbatim(rewritten);
    }

    fn visit_arm_mut(&mut self, arm: &mut syn::Arm) {
        match &mut arm.pat {
            syn::Pat::Guard(pat) if is_compound(&pat.guard) => self.visit_expr_mut(&mut pat.guard),
            syn::Pat::Guard(pat) => self.force(&mut pat.guard, true),
            _ => {}
        }
        if matches!(*arm.body, Expr::Assign(_)) && is_skippable(&arm.body) {
            *arm.body = Expr::Verbatim(self.skip(&mut arm.body));
        } else {
            self.visit_expr_mut(&mut arm.body);
        }
    }

    fn visit_stmt_mut(&mut self, stmt: &mut Stmt) {
        match stmt {
            Stmt::Expr(expr, Some(_)) if is_skippable(expr) => *stmt = statement(self.skip(expr)),
            _ => visit_mut::visit_stmt_mut(self, stmt),
        }
    }

    // Nested items and the expressions in types are compiled outside the function, or are constant.
    fn visit_item_mut(&mut self, _: &mut syn::Item) {}

    fn visit_type_mut(&mut self, _: &mut syn::Type) {}
}

/// Returns the name, the correct value and the mutant's value if this is a call of `mutated!`.
fn hand_written_mutant(call: &syn::Macro) -> Option<[Expr; 3]> {
    if !is_macro(call, "mutated") {
        return None;
    }
    Vec::from_iter(Punctuated::<Expr, Token![,]>::parse_terminated.parse2(call.tokens.clone()).ok()?).try_into().ok()
}

/// Returns whether a function with this name only asserts. Skipping it cannot change a correct program.
fn is_assertion(name: &syn::Ident) -> bool {
    name.to_string().starts_with("assert_")
}

fn statement(tokens: TokenStream) -> Stmt {
    Stmt::Expr(Expr::Verbatim(tokens), None)
}

/// Returns the code on one line, spaced roughly as rustfmt would.
fn text(code: &impl ToTokens) -> String {
    let text = code.to_token_stream().to_string().split_whitespace().collect::<Vec<_>>().join(" ");
    [(" :: ", "::"), ("(& ", "(&"), (", & ", ", &"), ("&& ", "&&  "), ("& mut", "&mut"), ("! ", "!"), (" ?", "?")]
        .iter()
        .fold(text, |text, (spaced, tight)| text.replace(spaced, tight))
        .replace("  ", " ")
}

/// Returns `true` for `&&` and `false` for `||`.
fn conjunction(operator: &BinOp) -> Option<bool> {
    match operator {
        BinOp::And(_) => Some(true),
        BinOp::Or(_) => Some(false),
        _ => None,
    }
}

/// Returns whether the condition consists of parts that get their own mutants.
fn is_compound(condition: &Expr) -> bool {
    match condition {
        Expr::Binary(binary) => conjunction(&binary.op).is_some(),
        other => matches!(other, Expr::Block(_)),
    }
}

fn binds(condition: &Expr) -> bool {
    matches!(condition, Expr::Let(_))
}

fn is_one(expr: &Expr) -> bool {
    matches!(expr, Expr::Lit(literal) if matches!(&literal.lit, Lit::Int(number) if number.base10_digits() == "1"))
}

fn is_macro(call: &syn::Macro, name: &str) -> bool {
    call.path.segments.last().is_some_and(|segment| segment.ident == name)
}

/// Returns whether the simulator chooses the value with `buggify!`.
fn is_injected(condition: &Expr) -> bool {
    match condition {
        Expr::Unary(negation) => is_injected(&negation.expr),
        Expr::Macro(call) => is_macro(&call.mac, "buggify"),
        _ => false,
    }
}

/// Returns whether the block only logs, asserts or counts a coverage point.
fn only_calls_macros(block: &Block) -> bool {
    block.stmts.iter().all(|stmt| matches!(stmt, Stmt::Macro(_)))
}

/// Returns whether the function still compiles without this statement. An assignment to a variable may initialize it.
fn is_skippable(expr: &Expr) -> bool {
    match expr {
        Expr::Assign(assignment) => matches!(*assignment.left, Expr::Field(_) | Expr::Index(_) | Expr::Unary(_)),
        Expr::MethodCall(call) => !is_assertion(&call.method),
        // The compiler may need a borrow or a lock guard to end there.
        Expr::Call(call) => !matches!(&*call.func, Expr::Path(function) if function.path.is_ident("drop")),
        Expr::Await(_) | Expr::Binary(_) | Expr::Try(_) => true,
        _ => false,
    }
}
