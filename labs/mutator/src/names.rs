//! Finds replacements for fields and variants: their siblings of the same type.

use std::collections::{BTreeMap, BTreeSet};
use syn::visit::{self, Visit};

/// The fields and variants of all types that a solution may use.
#[derive(Clone, Debug, Default)]
pub struct Names {
    /// For each field, the other fields of the struct with the same type.
    fields: BTreeMap<String, BTreeSet<String>>,
    /// For each enum, its variants and their contents.
    variants: BTreeMap<String, Vec<(String, String)>>,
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
        let payload = variants.iter().find(|(name, _)| name == variant).map(|(_, payload)| payload);
        variants
            .iter()
            .filter(move |(name, other)| name != variant && Some(other) == payload)
            .map(|(name, _)| name)
    }
}

/// Returns the type as text. Types are considered equal if they are spelled the same.
fn type_text(tokens: &impl syn::spanned::Spanned) -> String {
    tokens.span().source_text().unwrap_or_default().split_whitespace().collect()
}

impl<'ast> Visit<'ast> for Names {
    fn visit_item_struct(&mut self, item: &'ast syn::ItemStruct) {
        let fields: Vec<(String, String)> = item
            .fields
            .iter()
            .filter_map(|field| Some((field.ident.as_ref()?.to_string(), type_text(&field.ty))))
            .collect();
        for (name, kind) in &fields {
            let similar_fields =
                fields.iter().filter(|(other, other_kind)| other != name && other_kind == kind);
            self.fields
                .entry(name.clone())
                .or_default()
                .extend(similar_fields.map(|(other, _)| other.clone()));
        }
        visit::visit_item_struct(self, item);
    }

    fn visit_item_enum(&mut self, item: &'ast syn::ItemEnum) {
        let variants = item.variants.iter().map(|variant| {
            let payload = match &variant.fields {
                syn::Fields::Unit => String::new(),
                fields => type_text(fields),
            };
            (variant.ident.to_string(), payload)
        });
        self.variants.insert(item.ident.to_string(), variants.collect());
        visit::visit_item_enum(self, item);
    }
}
