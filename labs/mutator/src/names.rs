//! Finds replacements for fields and variants: their siblings of the same type.

use std::collections::{BTreeMap, BTreeSet};
use syn::visit::{self, Visit};

/// The fields and variants of all types that a solution may use.
#[derive(Clone, Debug, Default)]
pub struct Names {
    /// For each field, the other fields of the struct with the same type.
    fields: BTreeMap<String, BTreeSet<String>>,
    /// For each enum, its variants.
    variants: BTreeMap<String, Vec<Member>>,
}

/// A field or a variant.
#[derive(Clone, Debug)]
struct Member {
    name: String,
    /// The type of the field or the contents of the variant, as text.
    ty: String,
}

/// Returns the names of the other members that have the same type as the one with this `name`.
fn siblings<'a>(members: &'a [Member], name: &'a str) -> impl Iterator<Item = &'a String> {
    let ty = members.iter().find(|member| member.name == name).map(|member| &member.ty);
    members
        .iter()
        .filter(move |other| other.name != name && Some(&other.ty) == ty)
        .map(|other| &other.name)
}

impl Names {
    /// Adds the types defined in a file. Files that are not valid Rust are ignored.
    pub fn read(&mut self, text: &str) {
        if let Ok(file) = crate::parse(text) {
            self.visit_file(&file);
        }
    }

    /// Returns the possible replacements for a field.
    pub(crate) fn similar_fields(&self, field: &str) -> impl Iterator<Item = &String> {
        self.fields.get(field).into_iter().flatten()
    }

    /// Returns the possible replacements for a variant.
    pub(crate) fn similar_variants<'a>(
        &'a self,
        enum_name: &str,
        variant: &'a str,
    ) -> impl Iterator<Item = &'a String> {
        let variants = self.variants.get(enum_name).map_or(&[][..], Vec::as_slice);
        siblings(variants, variant)
    }
}

/// Returns the type as text. Types are considered equal if they are spelled the same.
fn type_text(tokens: &impl syn::spanned::Spanned) -> String {
    tokens.span().source_text().unwrap_or_default().split_whitespace().collect()
}

impl<'ast> Visit<'ast> for Names {
    fn visit_item_struct(&mut self, item: &'ast syn::ItemStruct) {
        let mut fields = Vec::new();
        for field in &item.fields {
            if let Some(name) = &field.ident {
                fields.push(Member { name: name.to_string(), ty: type_text(&field.ty) });
            }
        }
        for Member { name, .. } in &fields {
            self.fields.entry(name.clone()).or_default().extend(siblings(&fields, name).cloned());
        }
        visit::visit_item_struct(self, item);
    }

    fn visit_item_enum(&mut self, item: &'ast syn::ItemEnum) {
        let variants = item.variants.iter().map(|variant| {
            let ty = match &variant.fields {
                syn::Fields::Unit => String::new(),
                fields => type_text(fields),
            };
            Member { name: variant.ident.to_string(), ty }
        });
        self.variants.insert(item.ident.to_string(), variants.collect());
        visit::visit_item_enum(self, item);
    }
}
