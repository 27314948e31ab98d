//! Finds paths that a file's own macros assemble, as in `pick!(std, fs)` with `$a::$b`, and code in
//! the strings of serde attributes.

use super::Findings;
use super::names::{Names, is_path_separator, is_punct, unraw};
use proc_macro2::{Delimiter, Ident, TokenStream, TokenTree};

/// A macro call with more names than this is treated as data.
const MAX_NAMES: usize = 64;

pub(super) fn scan(names: &Names, tokens: &TokenStream, findings: &mut Findings) {
    let joins_paths = builds_paths(tokens);
    check_calls(names, tokens, joins_paths, findings);
}

/// Returns whether a macro in the file contains `$a::` or `::$a`.
fn builds_paths(tokens: &TokenStream) -> bool {
    let tokens: Vec<TokenTree> = tokens.clone().into_iter().collect();
    (0..tokens.len()).any(|index| {
        let rest = &tokens[index..];
        match rest {
            [TokenTree::Group(group), ..] => builds_paths(&group.stream()),
            // `$a::`
            [punct, TokenTree::Ident(word), after @ ..]
                if is_punct(Some(punct), '$') && word != "crate" =>
            {
                is_path_separator(after)
            }
            // `::$`
            [_, _, punct, ..] => is_path_separator(rest) && is_punct(Some(punct), '$'),
            _ => false,
        }
    })
}

/// Checks attributes and, if the file's macros join paths, the arguments of calls to them.
fn check_calls(names: &Names, tokens: &TokenStream, joins_paths: bool, findings: &mut Findings) {
    let tokens: Vec<TokenTree> = tokens.clone().into_iter().collect();
    for (index, token) in tokens.iter().enumerate() {
        let TokenTree::Group(group) = token else { continue };
        check_calls(names, &group.stream(), joins_paths, findings);
        match &tokens[..index] {
            // `name!(…)`
            [.., TokenTree::Ident(name), punct]
                if joins_paths
                    && is_punct(Some(punct), '!')
                    && names.defined_names.contains(&unraw(name)) =>
            {
                let mut idents = Vec::new();
                collect_idents(&group.stream(), &mut idents);
                check_pairs(names, &idents, findings);
            }
            // `#[…]`
            [.., punct]
                if is_punct(Some(punct), '#') && group.delimiter() == Delimiter::Bracket =>
            {
                check_attribute_strings(names, group.stream(), findings)
            }
            _ => {}
        }
    }
}

fn collect_idents(tokens: &TokenStream, idents: &mut Vec<Ident>) {
    for token in tokens.clone() {
        match token {
            TokenTree::Ident(word) if idents.len() < MAX_NAMES => idents.push(word),
            TokenTree::Group(group) => collect_idents(&group.stream(), idents),
            _ => {}
        }
    }
}

/// Checks every pair of names, because the macro may join any two.
fn check_pairs(names: &Names, idents: &[Ident], findings: &mut Findings) {
    for first in idents {
        for second in idents {
            names.check_all(&[unraw(first), unraw(second)], second.span(), findings);
        }
    }
}

/// Checks attributes such as `#[serde(default = "std::env::temp_dir")]`, which calls that function.
fn check_attribute_strings(names: &Names, attribute: TokenStream, findings: &mut Findings) {
    let mut tokens = attribute.into_iter();
    let (Some(TokenTree::Ident(name)), Some(TokenTree::Group(arguments))) =
        (tokens.next(), tokens.next())
    else {
        return;
    };
    if name != "serde" {
        return;
    }
    for token in arguments.stream() {
        let TokenTree::Literal(literal) = token else { continue };
        let code = literal.to_string().trim_start_matches('r').trim_matches(['"', '#']).to_owned();
        let path: Vec<String> =
            code.split("::").map(|word| word.trim().trim_start_matches("r#").to_owned()).collect();
        names.check_all(&path, literal.span(), findings);
    }
}
