//! Reads the functions and constants of a Rust file, without comments, layout and local names.

use super::definition::{Body, Definition, number_placeholders};
use super::rust_tokens::Tokens;
use anyhow::Context;
use proc_macro2::{Ident, Span, TokenStream};
use syn::parse::ParseStream;
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Expr, Pat, Stmt, Token};

/// Limits on what is parsed, far above those of a whole Raft in one file.
const MAX_TOKENS: usize = 100_000;
const MAX_DEPTH: usize = 5_000;
/// Enough for [`MAX_DEPTH`] in an unoptimized build. Only what is used takes memory.
const STACK_BYTES: usize = 256 << 20;
const STUB_MACROS: [&str; 3] = ["not_implemented", "todo", "unimplemented"];

/// Returns the definitions in a file. It has none if it is not valid Rust, or exceeds the limits.
pub(super) fn definitions(source: &str) -> anyhow::Result<Vec<Definition>> {
    // The thread's end also frees the copy of the source that the lexer keeps for its spans.
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().stack_size(STACK_BYTES);
        let thread = builder.spawn_scoped(scope, || parse(source));
        let parsed = thread.context("cannot start a thread")?.join();
        Ok(parsed.ok().flatten().unwrap_or_default())
    })
}

fn parse(source: &str) -> Option<Vec<Definition>> {
    let stream: TokenStream = source.parse().ok()?;
    let tokens = Tokens::new(stream.clone());
    if tokens.depth > MAX_DEPTH || tokens.list.len() > MAX_TOKENS {
        return None;
    }
    let mut normalizer = Normalizer { tokens, ..Normalizer::default() };
    normalizer.visit_file(&syn::parse2(stream).ok()?);
    Some(normalizer.definitions)
}

/// Rewrites a file's tokens as it walks the syntax tree.
#[derive(Default)]
struct Normalizer {
    tokens: Tokens,
    /// The local names in scope, innermost last. A name's index is its number.
    locals: Vec<String>,
    /// Inside `A(x) | B(x)`, the index of the pattern's first name. Its cases share their names.
    alternatives_start: Option<usize>,
    definitions: Vec<Definition>,
}

impl Normalizer {
    fn define(&mut self, name: &Ident, end: Span, body: Body) {
        let code = self.tokens.join(name.span(), end);
        self.definitions.push(Definition { name: name.to_string(), code, body });
    }

    fn define_function(&mut self, signature: &syn::Signature, block: &syn::Block) {
        let outer_locals = std::mem::take(&mut self.locals);
        self.visit_signature(signature);
        self.visit_block(block);
        self.locals = outer_locals;
        self.define(&signature.ident, block.brace_token.span.close(), classify(block));
    }

    fn in_scope(&mut self, visit: impl FnOnce(&mut Normalizer)) {
        let count = self.locals.len();
        visit(self);
        self.locals.truncate(count);
    }

    fn number_of(&self, name: &str) -> Option<usize> {
        self.locals.iter().rposition(|local| local == name)
    }

    fn number_if_local(&mut self, name: &str, span: Span) {
        if let Some(number) = self.number_of(name) {
            self.tokens.edit(span, |_| format!("${number}"));
        }
    }

    /// Writes `Reply { term }` as `Reply { term: term }`, which a renamed variable requires.
    fn expand_shorthand(&mut self, member: &syn::Member, value: Span) {
        if let syn::Member::Named(name) = member {
            self.tokens.edit(value, |text| format!("{name} : {text}"));
        }
    }

    /// Erases the braces that rustfmt puts around the body of a long match arm or closure.
    fn erase_optional_braces(&mut self, body: &Expr) {
        if let Expr::Block(syn::ExprBlock { block, .. }) = body
            && block.stmts.len() == 1
        {
            self.tokens.erase(block.brace_token.span.open());
            self.tokens.erase(block.brace_token.span.close());
        }
    }

    /// Numbers the local names in a macro call of unknown syntax, such as `info!(%peer, "…")`.
    fn number_tokens(&mut self, call: &syn::Macro) {
        let brackets = call.delimiter.span();
        let mut dots = 0;
        for index in self.tokens.position(brackets.open())..self.tokens.position(brackets.close()) {
            let text = &self.tokens.list[index].text;
            let is_field = dots == 1;
            dots = if text == "." { dots + 1 } else { 0 };
            self.tokens.list[index].text = match self.number_of(text) {
                Some(number) if !is_field => format!("${number}"),
                _ => number_placeholders(text, |name| self.number_of(name)),
            };
        }
    }
}

impl Visit<'_> for Normalizer {
    fn visit_attribute(&mut self, _: &syn::Attribute) {}

    fn visit_item_mod(&mut self, module: &syn::ItemMod) {
        // Skip the student's own tests.
        if !module.attrs.iter().any(|attribute| attribute.path().is_ident("cfg")) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_fn(&mut self, function: &syn::ItemFn) {
        self.define_function(&function.sig, &function.block);
    }

    fn visit_impl_item_fn(&mut self, function: &syn::ImplItemFn) {
        self.define_function(&function.sig, &function.block);
    }

    fn visit_trait_item_fn(&mut self, function: &syn::TraitItemFn) {
        if let Some(block) = &function.default {
            self.define_function(&function.sig, block);
        }
    }

    fn visit_item_const(&mut self, constant: &syn::ItemConst) {
        self.visit_expr(&constant.expr);
        self.define(&constant.ident, constant.semi_token.span, Body::Code);
    }

    fn visit_impl_item_const(&mut self, constant: &syn::ImplItemConst) {
        self.visit_expr(&constant.expr);
        self.define(&constant.ident, constant.semi_token.span, Body::Code);
    }

    fn visit_item_static(&mut self, constant: &syn::ItemStatic) {
        self.visit_expr(&constant.expr);
        self.define(&constant.ident, constant.semi_token.span, Body::Code);
    }

    fn visit_block(&mut self, block: &syn::Block) {
        self.in_scope(|this| visit::visit_block(this, block));
        // Rustfmt adds this semicolon when the block takes several lines.
        if let Some(Stmt::Expr(last, Some(semicolon))) = block.stmts.last()
            && matches!(last, Expr::Return(_) | Expr::Break(_) | Expr::Continue(_))
        {
            self.tokens.erase(semicolon.span);
        }
    }

    fn visit_local(&mut self, local: &syn::Local) {
        // The value comes first, because it cannot see the new names.
        if let Some(value) = &local.init {
            self.visit_local_init(value);
        }
        self.visit_pat(&local.pat);
    }

    fn visit_expr_let(&mut self, condition: &syn::ExprLet) {
        self.visit_expr(&condition.expr);
        self.visit_pat(&condition.pat);
    }

    fn visit_expr_if(&mut self, branch: &syn::ExprIf) {
        self.in_scope(|this| {
            this.visit_expr(&branch.cond);
            this.visit_block(&branch.then_branch);
        });
        if let Some((_, otherwise)) = &branch.else_branch {
            self.visit_expr(otherwise);
        }
    }

    fn visit_expr_while(&mut self, repetition: &syn::ExprWhile) {
        self.in_scope(|this| visit::visit_expr_while(this, repetition));
    }

    fn visit_expr_for_loop(&mut self, repetition: &syn::ExprForLoop) {
        self.visit_expr(&repetition.expr);
        self.in_scope(|this| {
            if let Some(label) = &repetition.label {
                this.visit_label(label);
            }
            this.visit_pat(&repetition.pat);
            this.visit_block(&repetition.body);
        });
    }

    fn visit_expr_closure(&mut self, closure: &syn::ExprClosure) {
        self.in_scope(|this| visit::visit_expr_closure(this, closure));
        self.erase_optional_braces(&closure.body);
    }

    fn visit_arm(&mut self, arm: &syn::Arm) {
        self.in_scope(|this| visit::visit_arm(this, arm));
        self.erase_optional_braces(&arm.body);
        if let Some(comma) = arm.comma {
            self.tokens.erase(comma.span);
        }
    }

    fn visit_pat_or(&mut self, pattern: &syn::PatOr) {
        let outer = self.alternatives_start;
        self.alternatives_start = outer.or(Some(self.locals.len()));
        visit::visit_pat_or(self, pattern);
        self.alternatives_start = outer;
    }

    fn visit_pat_ident(&mut self, pattern: &syn::PatIdent) {
        let name = pattern.ident.to_string();
        let shared = self.alternatives_start.and_then(|start| self.locals.get(start..));
        // To a parser, `None` and constants look like variables.
        if !name.starts_with(char::is_uppercase) && !shared.unwrap_or_default().contains(&name) {
            self.locals.push(name.clone());
        }
        self.number_if_local(&name, pattern.ident.span());
        visit::visit_pat_ident(self, pattern);
    }

    fn visit_expr_path(&mut self, path: &syn::ExprPath) {
        if let Some(name) = path.path.get_ident() {
            self.number_if_local(&name.to_string(), name.span());
        }
    }

    fn visit_label(&mut self, label: &syn::Label) {
        self.locals.push(label.name.to_string());
        self.visit_lifetime(&label.name);
    }

    fn visit_lifetime(&mut self, label: &syn::Lifetime) {
        self.number_if_local(&label.to_string(), label.ident.span());
    }

    fn visit_field_value(&mut self, field: &syn::FieldValue) {
        self.visit_expr(&field.expr);
        if field.colon_token.is_none() {
            self.expand_shorthand(&field.member, field.expr.span());
        }
    }

    fn visit_field_pat(&mut self, field: &syn::FieldPat) {
        self.visit_pat(&field.pat);
        if field.colon_token.is_none() {
            self.expand_shorthand(&field.member, field.pat.span());
        }
    }

    fn visit_lit_str(&mut self, literal: &syn::LitStr) {
        let mut text = number_placeholders(&literal.value(), |name| self.number_of(name));
        // The scripts of lab 4B are strings with their own comments and layout.
        if text.contains('\n') {
            let steps = text.lines().filter_map(|line| line.split('#').next());
            text = Vec::from_iter(steps.flat_map(str::split_whitespace)).join(" ");
        }
        self.tokens.edit(literal.span(), |_| format!("{text:?}"));
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        if call.path.is_ident("matches")
            && let Ok(Matches { value, pattern, guard }) = call.parse_body_with(Matches::parse)
        {
            self.visit_expr(&value);
            self.in_scope(|this| {
                this.visit_pat(&pattern);
                if let Some(guard) = &guard {
                    this.visit_expr(guard);
                }
            });
        } else if let Ok(list) = call.parse_body_with(Punctuated::<_, Token![,]>::parse_terminated)
        {
            for argument in &list {
                self.visit_expr(argument);
            }
        } else {
            self.number_tokens(call);
        }
    }
}

/// The arguments of `matches!`.
struct Matches {
    value: Expr,
    pattern: Pat,
    guard: Option<Expr>,
}

impl Matches {
    fn parse(input: ParseStream<'_>) -> syn::Result<Matches> {
        let value = input.parse()?;
        input.parse::<Token![,]>()?;
        let pattern = Pat::parse_multi_with_leading_vert(input)?;
        let guard = input.parse::<Option<Token![if]>>()?.map(|_| input.parse()).transpose()?;
        input.parse::<Option<Token![,]>>()?;
        Ok(Matches { value, pattern, guard })
    }
}

fn classify(block: &syn::Block) -> Body {
    let call = match &block.stmts[..] {
        [] => return Body::Empty,
        [.., Stmt::Macro(statement)] => &statement.mac,
        [.., Stmt::Expr(Expr::Macro(expression), _)] => &expression.mac,
        _ => return Body::Code,
    };
    match call.path.segments.last() {
        Some(name) if STUB_MACROS.iter().any(|stub| name.ident == stub) => Body::Stub,
        _ => Body::Code,
    }
}
