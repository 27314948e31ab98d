//! Finds the functions of a file whose bodies can be replaced.

use std::ops::Range;
use syn::visit::{self, Visit};

/// A function and its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Body {
    /// The name of the function, qualified by its type: `Counter::next`.
    pub name: String,
    /// The byte range of the body, including the braces.
    pub bytes: Range<usize>,
}

/// Returns the functions of a file in source order. A nested function is part of the function that
/// contains it. Tests are excluded, and so are `const` functions, because the compiler may evaluate
/// them.
///
/// # Errors
/// Returns an error if the file is not valid Rust.
pub fn bodies(text: &str) -> syn::Result<Vec<Body>> {
    let mut bodies = Vec::new();
    for_each_function(&crate::parse(text)?, |name, _, block| {
        bodies.push(Body { name, bytes: byte_range(block) })
    });
    Ok(bodies)
}

/// Returns the byte range of a block, including the braces.
pub(crate) fn byte_range(block: &syn::Block) -> Range<usize> {
    let braces = block.brace_token.span;
    braces.open().byte_range().start..braces.close().byte_range().end
}

/// Calls `visit` with the name, signature and block of each function that [`bodies`] returns.
pub(crate) fn for_each_function(
    file: &syn::File,
    visit: impl FnMut(String, &syn::Signature, &syn::Block),
) {
    FunctionVisitor { self_type: None, visit }.visit_file(file);
}

struct FunctionVisitor<F> {
    /// The type whose methods are being visited.
    self_type: Option<String>,
    visit: F,
}

impl<F: FnMut(String, &syn::Signature, &syn::Block)> FunctionVisitor<F> {
    fn add(&mut self, signature: &syn::Signature, block: &syn::Block) {
        if signature.constness.is_some() {
            return;
        }
        let name = match &self.self_type {
            Some(self_type) => format!("{self_type}::{}", signature.ident),
            None => signature.ident.to_string(),
        };
        (self.visit)(name, signature, block);
    }
}

impl<'ast, F: FnMut(String, &syn::Signature, &syn::Block)> Visit<'ast> for FunctionVisitor<F> {
    fn visit_item_mod(&mut self, item: &'ast syn::ItemMod) {
        // Skip modules with any `#[cfg]`, such as tests.
        if !item.attrs.iter().any(|attribute| attribute.path().is_ident("cfg")) {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_item_impl(&mut self, item: &'ast syn::ItemImpl) {
        let outer_type = self.self_type.take();
        if let syn::Type::Path(path) = &*item.self_ty {
            self.self_type = path.path.segments.last().map(|last| last.ident.to_string());
        }
        visit::visit_item_impl(self, item);
        self.self_type = outer_type;
    }

    fn visit_item_fn(&mut self, item: &'ast syn::ItemFn) {
        self.add(&item.sig, &item.block);
    }

    fn visit_impl_item_fn(&mut self, item: &'ast syn::ImplItemFn) {
        self.add(&item.sig, &item.block);
    }

    fn visit_trait_item_fn(&mut self, item: &'ast syn::TraitItemFn) {
        if let Some(block) = &item.default {
            self.add(&item.sig, block);
        }
    }
}
