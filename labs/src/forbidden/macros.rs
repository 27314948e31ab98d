//! Finds paths that a file's own macros assemble, as in `pick!(std, fs)` with `$a::$b`, and code in
//! the strings of serde attributes.

use super::Findings;
use super::names::{Names, is_path_separator, is_punct, unraw};
use proc_macro2::{Delimiter, Ident, TokenStream, TokenTree};

/// A macro call with more names than this is treated as data.
const MAX_NAMES: usize = 64;

/// What a file's macros can do with the names in their arguments.
#[derive(Clone, Copy)]
struct Macros {
    joins_paths: bool,
    /// Whether one may capture only the `a` of `a::b` or `a.b`.
    splits_arguments: bool,
}

/// A name in the arguments of a macro call.
struct Argument {
    name: Ident,
    /// Whether it is the `a` of `a::b` or `a.b`.
    is_prefix: bool,
}

pub(super) fn scan(names: &Names, tokens: &TokenStream, findings: &mut Findings) {
    let joins_paths = builds_paths(tokens);
    let macros = Macros { joins_paths, splits_arguments: joins_paths && splits_arguments(tokens) };
    check_calls(names, tokens, macros, findings);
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

/// Returns whether a macro may capture the start of a path or expression without the rest. Only
/// `ident` and `tt` fragments can, and any unusual use of them counts.
fn splits_arguments(tokens: &TokenStream) -> bool {
    let mut words = Vec::new();
    flatten(tokens, &mut words);
    let words = Vec::from_iter(words.iter().map(String::as_str));
    (0..words.len()).any(|index| match words[..=index] {
        [.., ":", "ident"] => !ends_argument(&words[index + 1..]),
        [.., "$", name, ":", "tt"] => !is_forwarded_whole(name, &words),
        [.., "ident" | "tt"] => true,
        _ => false,
    })
}

/// Returns whether a pattern continues with `,`, `;` or `=>`, once its brackets have closed.
fn ends_argument(mut rest: &[&str]) -> bool {
    while let [")", "," | ";", "*" | "+", after @ ..]
    | [")", "=", ">", "*" | "+", after @ ..]
    | [")" | "*" | "+" | "?", after @ ..] = rest
    {
        rest = after;
    }
    matches!(rest, ["," | ";", ..] | ["=", ">", ..])
}

/// Returns whether `$name` only occurs in `$($name:tt)*` and `$($name)*`.
fn is_forwarded_whole(name: &str, words: &[&str]) -> bool {
    let mut uses = (0..words.len()).filter(|index| words[*index..].starts_with(&["$", name]));
    uses.all(|index| {
        words[..index].ends_with(&["$", "("])
            && matches!(words[index + 2..], [")", "*" | "+", ..] | [":", "tt", ")", "*" | "+", ..])
    })
}

/// Appends the text of each token. All brackets become parentheses.
fn flatten(tokens: &TokenStream, words: &mut Vec<String>) {
    for token in tokens.clone() {
        match token {
            TokenTree::Group(group) => {
                words.push("(".to_owned());
                flatten(&group.stream(), words);
                words.push(")".to_owned());
            }
            TokenTree::Ident(word) => words.push(unraw(&word)),
            _ => words.push(token.to_string()),
        }
    }
}

/// Checks attributes and, if the file's macros join paths, the arguments of calls to them.
fn check_calls(names: &Names, tokens: &TokenStream, macros: Macros, findings: &mut Findings) {
    let tokens: Vec<TokenTree> = tokens.clone().into_iter().collect();
    for (index, token) in tokens.iter().enumerate() {
        let TokenTree::Group(group) = token else { continue };
        check_calls(names, &group.stream(), macros, findings);
        match &tokens[..index] {
            // `name!(…)`
            [.., TokenTree::Ident(name), punct]
                if macros.joins_paths
                    && is_punct(Some(punct), '!')
                    && names.defined_names.contains(&unraw(name)) =>
            {
                let mut arguments = Vec::new();
                collect_arguments(&group.stream(), &mut arguments);
                check_pairs(names, &arguments, macros, findings);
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

fn collect_arguments(tokens: &TokenStream, arguments: &mut Vec<Argument>) {
    let tokens: Vec<TokenTree> = tokens.clone().into_iter().collect();
    for (index, token) in tokens.iter().enumerate() {
        match token {
            TokenTree::Ident(name) if arguments.len() < MAX_NAMES => {
                let rest = &tokens[index + 1..];
                let is_prefix = match rest {
                    [dot, TokenTree::Ident(_), ..] => is_punct(Some(dot), '.'),
                    [_, _, TokenTree::Ident(_), ..] => is_path_separator(rest),
                    _ => false,
                };
                arguments.push(Argument { name: name.clone(), is_prefix });
            }
            TokenTree::Group(group) => collect_arguments(&group.stream(), arguments),
            _ => {}
        }
    }
}

/// Checks every pair of names that the macro may join.
fn check_pairs(names: &Names, arguments: &[Argument], macros: Macros, findings: &mut Findings) {
    for first in arguments {
        // In `std::cmp::min(net, 1)`, nothing but `cmp` can follow `std`.
        if first.is_prefix && !macros.splits_arguments {
            continue;
        }
        for Argument { name: second, .. } in arguments {
            names.check_all(&[unraw(&first.name), unraw(second)], second.span(), findings);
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
