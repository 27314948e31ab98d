//! Resolves names to paths, following plain, renamed and glob imports.
//!
//! Imports apply to the whole file, regardless of the module that contains them.

use super::Findings;
use super::list::{contains_forbidden, find, starts_with};
use proc_macro2::{Delimiter, Ident, Spacing, Span, TokenStream, TokenTree};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of chained import aliases to follow.
const MAX_ALIAS_DEPTH: usize = 8;

/// Keywords that can precede a path.
const PATH_KEYWORDS: &[&str] = &[
    "as", "await", "box", "break", "dyn", "else", "for", "if", "impl", "in", "match", "move",
    "mut", "ref", "return", "where", "while", "yield",
];
/// Keywords that precede the name of an item.
const ITEM_KEYWORDS: &[&str] = &["fn", "mod", "struct", "enum", "trait", "type"];
/// Keywords that precede a newly defined name.
const DEFINITION_KEYWORDS: &[&str] =
    &["fn", "mod", "struct", "enum", "trait", "type", "let", "use", "macro_rules"];

pub(super) struct Names {
    /// The name of the file's crate, and the module path of the file.
    module: Vec<String>,
    imports: Vec<Import>,
    /// Maps each imported name to its path.
    aliases: BTreeMap<String, Vec<String>>,
    /// The names that the file defines itself.
    pub(super) defined_names: BTreeSet<String>,
    /// Those of them that are macros.
    defined_macros: BTreeSet<String>,
    /// Whether the file names `Path` or `PathBuf`, whose methods can access files.
    mentions_paths: bool,
}

struct Import {
    path: Vec<String>,
    span: Span,
    name: String,
    is_glob: bool,
    is_public: bool,
}

impl Names {
    pub(super) fn collect(path: &str, tokens: &TokenStream) -> Names {
        let mut names = Names {
            module: module_path(path),
            imports: Vec::new(),
            aliases: BTreeMap::new(),
            defined_names: BTreeSet::new(),
            defined_macros: BTreeSet::new(),
            mentions_paths: false,
        };
        names.gather(tokens);
        names.aliases = names
            .imports
            .iter()
            .filter(|import| !import.is_glob)
            .map(|import| (import.name.clone(), import.path.clone()))
            .collect();
        names.mentions_paths = names.imports.iter().any(|import| names.is_std_path(&import.path))
            || names.contains_std_path(tokens);
        names
    }

    /// Whether a path may name the standard library's `Path` or `PathBuf`.
    fn is_std_path(&self, path: &[String]) -> bool {
        if !path.iter().any(|segment| segment.starts_with("Path")) {
            return false;
        }

        // The import may be in another file, as with `use super::*`. But `Path` is also a common
        // name for one's own type, so an import by name decides.
        let is_imported = self.aliases.contains_key(&path[0]);
        if starts_with(path, "PathBuf") || (starts_with(path, "Path::new") && !is_imported) {
            return !self.defined_names.contains(&path[0]);
        }
        self.resolve_all(path).iter().any(|target| {
            starts_with(target, "std::path::Path") || starts_with(target, "std::path::PathBuf")
        })
    }

    fn contains_std_path(&self, tokens: &TokenStream) -> bool {
        let tokens: Vec<TokenTree> = tokens.clone().into_iter().collect();
        tokens.iter().enumerate().any(|(index, token)| match token {
            TokenTree::Group(group) => self.contains_std_path(&group.stream()),
            TokenTree::Ident(_) if can_start_path(&tokens[..index]) => {
                let (path, _) = path_at(&tokens[index..]);
                self.is_std_path(&path)
            }
            _ => false,
        })
    }

    /// Collects the file's imports and the names that it defines.
    fn gather(&mut self, tokens: &TokenStream) {
        let tokens: Vec<TokenTree> = tokens.clone().into_iter().collect();
        for (index, token) in tokens.iter().enumerate() {
            match token {
                TokenTree::Group(group) => self.gather(&group.stream()),
                // `impl Trait + use<'a>` is not an import.
                TokenTree::Ident(word)
                    if word == "use" && !is_punct(tokens.get(index + 1), '<') =>
                {
                    let tree =
                        tokens[index + 1..].iter().take_while(|token| !is_punct(Some(token), ';'));
                    let is_public = index > 0 && follows_pub(&tokens[..index]);
                    self.import(&tree.cloned().collect::<Vec<_>>(), &[], is_public);
                }
                TokenTree::Ident(word) if ITEM_KEYWORDS.iter().any(|keyword| word == keyword) => {
                    self.define(tokens.get(index + 1));
                }
                // The macro's name follows the `!`.
                TokenTree::Ident(word) if word == "macro_rules" => {
                    if let Some(TokenTree::Ident(name)) = tokens.get(index + 2) {
                        self.defined_names.insert(unraw(name));
                        self.defined_macros.insert(unraw(name));
                    }
                }
                _ => {}
            }
        }
    }

    /// Notes that the file defines the name in this token, if it is an identifier.
    fn define(&mut self, token: Option<&TokenTree>) {
        if let Some(name) = token.and_then(name) {
            self.defined_names.insert(name);
        }
    }

    /// Collects the imports in a use tree whose path prefix is `prefix`.
    fn import(&mut self, tree: &[TokenTree], prefix: &[String], is_public: bool) {
        for branch in tree.split(|token| is_punct(Some(token), ',')) {
            let mut path = prefix.to_vec();
            let mut alias = None;
            let mut last_span = None;
            let mut is_glob = false;
            let mut after_as = false;
            for token in branch {
                match token {
                    TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                        self.import(
                            &group.stream().into_iter().collect::<Vec<_>>(),
                            &path,
                            is_public,
                        );
                        last_span = None;
                    }
                    TokenTree::Ident(word) if word == "as" => after_as = true,
                    TokenTree::Ident(word) if after_as => alias = Some(unraw(word)),
                    TokenTree::Ident(word) => {
                        last_span = Some(word.span());
                        // `std::io::{self}` imports `std::io`.
                        if word != "self" || path.is_empty() {
                            path.push(unraw(word));
                        }
                    }
                    TokenTree::Punct(punct) if punct.as_char() == '*' => {
                        last_span = Some(punct.span());
                        is_glob = true;
                    }
                    _ => {}
                }
            }

            // A branch that ends in braces has no span, and imports nothing itself.
            if let (Some(span), Some(name)) = (last_span, alias.or_else(|| path.last().cloned())) {
                self.imports.push(Import { path, span, name, is_glob, is_public });
            }
        }
    }

    /// Returns the paths that this path could resolve to. `core` and `alloc` are replaced by `std`.
    pub(super) fn resolve_all(&self, path: &[String]) -> Vec<Vec<String>> {
        // An explicit import shadows a glob. Scopes are unknown, so it does so in the whole file.
        let path = self.resolve(path);
        let mut targets = vec![path.clone()];
        // Any glob import may provide a name that the file does not define.
        for import in &self.imports {
            if import.is_glob && !self.defined_names.contains(&path[0]) {
                targets.push(self.resolve(&[&import.path[..], &path].concat()));
            }
        }
        targets
    }

    /// Returns a path with its first name replaced by what that name imports, repeatedly.
    fn resolve(&self, path: &[String]) -> Vec<String> {
        let mut path = path.to_vec();
        for _ in 0..MAX_ALIAS_DEPTH {
            let relative_segments =
                path.iter().take_while(|segment| *segment == "super" || *segment == "self").count();
            // `self::name` and `super::name` may refer to imports of this file.
            let name = path.get(relative_segments).cloned().unwrap_or_default();
            let Some(target) = self.aliases.get(&name) else { break };
            path.splice(..=relative_segments, target.iter().cloned());
            // Stop at an import such as `use name::name`, which would expand forever.
            if target.first() == Some(&name) {
                break;
            }
        }
        match path.first().map(String::as_str) {
            Some("core" | "alloc") if path.len() > 1 => path[0] = "std".to_owned(),
            Some("crate") => path[0] = self.module.first().cloned().unwrap_or_default(),
            _ => {}
        }
        path
    }

    /// Finds uses of forbidden paths.
    pub(super) fn scan(&self, tokens: &TokenStream, findings: &mut Findings) {
        for import in &self.imports {
            let path = self.resolve(&import.path);
            if import.is_public && contains_forbidden(&path) {
                let problem = format!(
                    "`{}` is re-exported as a whole, which hides which of its items are used",
                    path.join("::")
                );
                findings.forbid(
                    import.span,
                    problem,
                    "import it where it is needed, without `pub`",
                );
            } else if path.len() > 1 {
                // An import brings in both the module and the macro of that name.
                self.check_all(&import.path, import.span, findings);
                self.check(&as_macro(path), import.span, findings);
            }
        }
        self.scan_paths(tokens, findings);
    }

    /// Checks every path and every method call in these tokens.
    fn scan_paths(&self, tokens: &TokenStream, findings: &mut Findings) {
        let tokens: Vec<TokenTree> = tokens.clone().into_iter().collect();
        for (index, token) in tokens.iter().enumerate() {
            match token {
                TokenTree::Group(group) => self.scan_paths(&group.stream(), findings),
                TokenTree::Ident(first) if can_start_path(&tokens[..index]) => {
                    self.check_path_at(&tokens[index..], first.span(), findings);
                }
                TokenTree::Ident(method) if is_method_call(&tokens, index) => {
                    self.check_method(method, findings)
                }
                _ => {}
            }
        }
    }

    /// Checks the path with which these tokens start.
    fn check_path_at(&self, tokens: &[TokenTree], span: Span, findings: &mut Findings) {
        let (path, length) = path_at(tokens);
        let next = &tokens[length..];
        let is_macro = is_punct(next.first(), '!') && !is_punct(next.get(1), '=');
        let is_called = matches!(
            next.first(),
            Some(TokenTree::Group(group)) if group.delimiter() == Delimiter::Parenthesis
        );

        // A single name is a variable or a type unless it is called. The file's own items excuse
        // only single names, because `fn std() {}` does not hide the crate.
        if let [name] = &path[..] {
            let own_names = if is_macro { &self.defined_macros } else { &self.defined_names };
            if own_names.contains(name) || !(is_macro || is_called) {
                return;
            }
        }

        for target in self.resolve_all(&path) {
            // The roots of these crates have no forbidden functions. After `use std::*`,
            // `process(x)` calls a closure, not the module.
            if is_called && target.len() == 2 && ["std", "tokio"].contains(&target[0].as_str()) {
                continue;
            }
            let target = if is_macro { as_macro(target) } else { target };
            self.check(&target, span, findings);
        }
    }

    /// Checks a call that may be a method of `Path`. Tokens do not show the receiver's type.
    fn check_method(&self, method: &Ident, findings: &mut Findings) {
        let name = unraw(method);
        if self.mentions_paths && !self.defined_names.contains(&name) {
            self.check(&["std", "path", "Path", &name].map(str::to_owned), method.span(), findings);
        }
    }

    /// Checks every path that this path could resolve to.
    pub(super) fn check_all(&self, path: &[String], span: Span, findings: &mut Findings) {
        for target in self.resolve_all(path) {
            self.check(&target, span, findings);
        }
    }

    fn check(&self, path: &[String], span: Span, findings: &mut Findings) {
        if let Some(entry) = find(path) {
            let advice = entry.advice.text(findings.code);
            findings.forbid(span, format!("`{}` {}", path.join("::"), entry.problem), advice);
        }
    }
}

/// Returns the module path of a file: `raft::core` for `raft/src/core/mod.rs`.
fn module_path(file: &str) -> Vec<String> {
    let parts = file.trim_end_matches(".rs").split('/');
    let mut module: Vec<String> = parts.filter(|part| *part != "src").map(str::to_owned).collect();
    if module.last().is_some_and(|last| last == "mod" || last == "lib") {
        module.pop();
    }
    module
}

fn is_method_call(tokens: &[TokenTree], index: usize) -> bool {
    is_punct(tokens[..index].last(), '.')
        && matches!(tokens.get(index + 1), Some(TokenTree::Group(_)))
}

fn as_macro(mut path: Vec<String>) -> Vec<String> {
    if let Some(last) = path.last_mut() {
        last.push('!');
    }
    path
}

/// Returns the name without the `r#` prefix of a raw identifier.
pub(super) fn unraw(ident: &Ident) -> String {
    ident.to_string().trim_start_matches("r#").to_owned()
}

pub(super) fn name(token: &TokenTree) -> Option<String> {
    if let TokenTree::Ident(word) = token { Some(unraw(word)) } else { None }
}

pub(super) fn is_punct(token: Option<&TokenTree>, character: char) -> bool {
    matches!(token, Some(TokenTree::Punct(punct)) if punct.as_char() == character)
}

/// Returns whether the tokens start with `::`.
pub(super) fn is_path_separator(tokens: &[TokenTree]) -> bool {
    matches!(tokens, [TokenTree::Punct(first), TokenTree::Punct(second), ..]
        if first.as_char() == ':' && first.spacing() == Spacing::Joint && second.as_char() == ':')
}

fn follows_pub(before: &[TokenTree]) -> bool {
    let last = match before {
        [rest @ .., TokenTree::Group(_)] => rest.last(),
        _ => before.last(),
    };
    last.and_then(name).is_some_and(|word| word == "pub")
}

/// Returns whether a path can start after these tokens: not after `.`, in the middle of another
/// path, or as the name of a definition.
fn can_start_path(before: &[TokenTree]) -> bool {
    let is_one_of = |word: &Ident, list: &[&str]| list.iter().any(|name| word == name);
    match before {
        // In `return ::std::…`, the path does not start with `return`.
        [.., TokenTree::Ident(word), first, second]
            if is_path_separator(&[first.clone(), second.clone()]) =>
        {
            is_one_of(word, PATH_KEYWORDS)
        }
        // In `0..name`, `name` is not a field.
        [.., first, second] if is_punct(Some(second), '.') => is_punct(Some(first), '.'),
        [.., last] if is_punct(Some(last), '\'') => false,
        [.., TokenTree::Ident(word)] => !is_one_of(word, DEFINITION_KEYWORDS),
        _ => true,
    }
}

/// Returns the path that starts here and its length in tokens. Generic arguments (`<…>`) are
/// omitted.
fn path_at(tokens: &[TokenTree]) -> (Vec<String>, usize) {
    let mut path: Vec<String> = tokens.first().and_then(name).into_iter().collect();
    let mut index = 1;
    while is_path_separator(&tokens[index..])
        && let Some(TokenTree::Ident(word)) = tokens.get(index + 2)
    {
        path.push(unraw(word));
        // Skip the two colons and the name.
        index += 3;
    }
    (path, index)
}
