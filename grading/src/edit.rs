//! Source edits. Each edit replaces a code fragment within a function.
//!
//! Choice: an edit names its function and the smallest fragment that is unique within it; fragments
//! are compared token by token. Reason: a refactoring then breaks an edit only if it changes that
//! fragment, not if it moves the function to another file or changes the surrounding code, comments
//! or layout. An edit that no longer applies is an error, so stale edits cannot go unnoticed.
//! Rejected: patches with context, which can apply in the wrong place; switches in the core, which
//! students would see.

use anyhow::{Context, anyhow, bail};
use labs::error::CliError;
use labs::files::Files;
use labs::run::Suite;
use labs::student_files::project_of_file;
use labs::suggest;
use mutator::tree::{BuildOutcome, Tree};
use proc_macro2::{LexError, TokenStream, TokenTree};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::OnceLock;
use syn::spanned::Spanned;
use syn::{Ident, ImplItem, Item, ItemImpl, ItemMod, ItemTrait, TraitItem, Type};

/// One edit.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Edit {
    /// What to change: a function (`Core::on_vote`, `main`), a type (`Core`), a constant, or the
    /// path of a whole file.
    #[serde(rename = "in")]
    pub item: String,
    /// The code to replace; it must occur exactly once. Not needed for a whole file.
    #[serde(default)]
    pub old: String,
    /// The replacement.
    pub new: String,
    /// The package whose tests it is for, if any. It then ignores the other projects, whose authors
    /// choose their names freely.
    #[serde(skip)]
    pub package: Option<String>,
}

/// Assigns these edits to a package.
pub(crate) fn assign(edits: &mut [Edit], package: &str) {
    for edit in edits {
        edit.package = Some(package.to_owned());
    }
}

/// A hand-written mutant or variant.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    /// Its id, such as `01-votes-twice`.
    pub id: &'a str,
    /// The package whose scenarios test it.
    pub package: &'a str,
    /// Its edits.
    pub edits: &'a [Edit],
}

/// Returns the full text of each edited file, keyed by path. Edits are applied in order.
///
/// # Errors
/// Returns an error for the first edit that does not apply; the message starts with its number.
pub fn apply(edits: &[Edit], files: &Files) -> anyhow::Result<BTreeMap<String, String>> {
    Sources::parse(files)?.apply(edits)
}

/// Builds a package's scenarios with these edits applied. The programs remain valid until the next
/// build with the same `name`.
pub fn build(
    tree: &mut Tree<'_>,
    edits: &[Edit],
    package: &str,
    name: &str,
) -> Result<BuildOutcome, CliError> {
    tree.build_with(&apply(edits, tree.files()).map_err(CliError::usage)?, package, name)
}

/// Like [`build`], but fails if the mutant does not compile.
pub(crate) fn build_mutant(
    tree: &mut Tree<'_>,
    Change { id, package, edits }: Change<'_>,
    name: &str,
) -> Result<Vec<Suite>, CliError> {
    match build(tree, edits, package, name)? {
        BuildOutcome::Suites(suites) => Ok(suites),
        BuildOutcome::CompileError(errors) => {
            Err(CliError::failed(format!("{id} does not compile:\n{errors}")))
        }
    }
}

/// The sources that edits may change, with their items. A file is parsed once, when an edit first
/// needs it.
#[derive(Debug)]
pub struct Sources<'a> {
    by_path: BTreeMap<&'a str, Source<'a>>,
    /// The files that may define each name; see [`defined_names`].
    paths_by_name: BTreeMap<&'a str, Vec<&'a str>>,
}

#[derive(Debug)]
struct Source<'a> {
    text: &'a str,
    items: OnceLock<anyhow::Result<Items>>,
}

impl Source<'_> {
    fn items(&self, path: &str) -> anyhow::Result<&Items> {
        self.items
            .get_or_init(|| items(path, self.text))
            .as_ref()
            .map_err(|error| anyhow!("{error:#}"))
    }
}

/// Names and byte ranges of a file's items.
type Items = Vec<(String, Range<usize>)>;

/// Where an item is defined.
struct Definition<'a> {
    path: &'a str,
    /// The text of the whole file.
    text: &'a str,
    range: Range<usize>,
}

impl<'a> Sources<'a> {
    /// Selects the source files among these workspace files.
    ///
    /// # Errors
    /// Returns an error if a source file is not valid UTF-8.
    pub fn parse(files: &'a Files) -> anyhow::Result<Sources<'a>> {
        let sources =
            files.iter().filter(|(path, _)| path.contains("/src/") && path.ends_with(".rs"));
        let mut by_path = BTreeMap::new();
        let mut paths_by_name: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (path, bytes) in sources {
            let text =
                std::str::from_utf8(bytes).map_err(|_| anyhow!("{path} is not valid UTF-8"))?;
            by_path.insert(path.as_str(), Source { text, items: OnceLock::new() });
            for name in defined_names(text) {
                paths_by_name.entry(name).or_default().push(path);
            }
        }
        Ok(Sources { by_path, paths_by_name })
    }

    /// Like the [`apply`] function, but uses the already parsed sources.
    ///
    /// # Errors
    /// Returns an error for the first edit that does not apply.
    pub fn apply(&self, edits: &[Edit]) -> anyhow::Result<BTreeMap<String, String>> {
        let mut edited = BTreeMap::new();
        for (number, edit) in (1..).zip(edits) {
            let (path, text) = self
                .apply_one(edit, &edited)
                .with_context(|| format!("edit {number}, in `{}`", edit.item))?;
            edited.insert(path, text);
        }
        Ok(edited)
    }

    /// Returns the path and new text of the file that this edit changes, taking into account the
    /// files already `edited`.
    fn apply_one(
        &self,
        Edit { item, old, new, package }: &Edit,
        edited: &BTreeMap<String, String>,
    ) -> anyhow::Result<(String, String)> {
        if old.is_empty() && self.by_path.contains_key(item.as_str()) {
            return Ok((item.clone(), new.clone()));
        }

        let old = old.trim();
        let new = new.trim();
        let fragment = parse_fragment("old", old)?;
        let replacement = parse_fragment("new", new)?;
        if fragment.tokens.is_empty() {
            bail!("`old` is empty; set it to the code to be replaced");
        }
        if fragment == replacement {
            bail!("`new` is identical to `old`, so the edit has no effect");
        }

        // Search every item of this name. The fragment must occur exactly once in total.
        let mut files = BTreeSet::new();
        let mut occurrences = Vec::new();
        for Definition { path, text, range } in self.definitions(item, edited)? {
            if let (Some(project), Some(package)) = (project_of_file(path), package)
                && project != package
            {
                continue;
            }
            files.insert(path);
            for offsets in fragment.find(&text[range.clone()]) {
                let bytes = range.start + offsets.start..range.start + offsets.end;
                occurrences.push((path, text, bytes));
            }
        }

        let files = files.into_iter().collect::<Vec<_>>().join(" and ");
        match &occurrences[..] {
            [(path, text, range)] => {
                Ok(((*path).to_owned(), [&text[..range.start], new, &text[range.end..]].concat()))
            }
            [] if files.is_empty() => bail!("{}", self.unknown_item_message(item)),
            [] => bail!("`{old}` does not occur in this item; copy `old` again from {files}"),
            all_matches => bail!(
                "`{old}` occurs {} times; include more of the surrounding code in `old` and `new`, \
                 from {files}",
                all_matches.len()
            ),
        }
    }

    /// Returns every definition of an item, taking into account the files already `edited`.
    fn definitions<'s>(
        &'s self,
        item: &str,
        edited: &'s BTreeMap<String, String>,
    ) -> anyhow::Result<Vec<Definition<'s>>> {
        let (owner, name) = item.rsplit_once("::").unwrap_or(("", item));
        // Parsing is slow, so files that do not mention the item are skipped.
        let mut paths = BTreeSet::from_iter(edited.keys().map(String::as_str));
        paths.extend(self.paths_by_name.get(name).into_iter().flatten());

        let mut definitions = Vec::new();
        for path in paths {
            let source = &self.by_path[path];
            let (text, items) = match edited.get(path) {
                Some(text) if text.contains(name) => (text.as_str(), &items(path, text)?),
                None if source.text.contains(owner) => (source.text, source.items(path)?),
                _ => continue,
            };
            for (_, range) in items.iter().filter(|(name, _)| name == item) {
                definitions.push(Definition { path, text, range: range.clone() });
            }
        }
        Ok(definitions)
    }

    /// Returns the error message for an unknown item.
    fn unknown_item_message(&self, item: &str) -> String {
        let items =
            self.by_path.iter().filter_map(|(path, source)| source.items(path).ok()).flatten();
        let names: BTreeSet<&String> = items.map(|(name, _)| name).collect();
        let suggestions =
            suggest::nearest(item, &names.into_iter().cloned().collect::<Vec<_>>()).join(" or ");
        let hint = if suggestions.is_empty() {
            String::new()
        } else {
            format!("; did you mean {suggestions}?")
        };
        format!("no function, type or constant has this name{hint}")
    }
}

/// Tokenizes the value of an edit's `key`.
fn parse_fragment(key: &str, text: &str) -> anyhow::Result<Fragment> {
    Fragment::parse(text)
        .map_err(|_| anyhow!("`{key}` is incomplete: brackets and quotes must be balanced"))
}

/// Returns the names that follow a keyword that defines an item. This is much quicker than parsing
/// the text.
fn defined_names(text: &str) -> BTreeSet<&str> {
    let keywords = ["fn ", "struct ", "enum ", "const ", "static ", "mut ", "type "];
    let after = keywords.into_iter().flat_map(|keyword| text.split(keyword).skip(1));
    after
        .filter_map(|rest| {
            rest.trim_start().split([' ', '\r', '\n', '(', '<', ':', ';', '{', '=']).next()
        })
        .collect()
}

/// Returns the names and byte ranges of a file's items. A nested function belongs to the outer one.
fn items(path: &str, text: &str) -> anyhow::Result<Items> {
    let file = mutator::parse(text).with_context(|| format!("{path} is no longer valid Rust"))?;
    let mut definitions = Vec::new();
    collect(&file.items, &mut definitions);
    Ok(definitions)
}

fn collect(items: &[Item], definitions: &mut Items) {
    for item in items {
        match item {
            Item::Mod(ItemMod { content: Some((_, items)), .. }) => collect(items, definitions),
            Item::Trait(owner) => collect_trait_methods(owner, definitions),
            Item::Impl(block) => collect_methods(block, definitions),
            _ => {
                if let Some(name) = name_of(item) {
                    definitions.push((name.to_string(), item.span().byte_range()));
                }
            }
        }
    }
}

/// Returns the name of a function, type or constant.
fn name_of(item: &Item) -> Option<&Ident> {
    match item {
        Item::Fn(item) => Some(&item.sig.ident),
        Item::Struct(item) => Some(&item.ident),
        Item::Enum(item) => Some(&item.ident),
        Item::Const(item) => Some(&item.ident),
        Item::Static(item) => Some(&item.ident),
        Item::Type(item) => Some(&item.ident),
        _ => None,
    }
}

fn collect_trait_methods(owner: &ItemTrait, definitions: &mut Items) {
    for method in &owner.items {
        let TraitItem::Fn(method) = method else { continue };
        let name = format!("{}::{}", owner.ident, method.sig.ident);
        definitions.push((name, method.span().byte_range()));
    }
}

fn collect_methods(block: &ItemImpl, definitions: &mut Items) {
    let Type::Path(owner) = &*block.self_ty else { return };
    let Some(owner) = owner.path.segments.last() else { return };
    for method in &block.items {
        let ImplItem::Fn(method) = method else { continue };
        let name = format!("{}::{}", owner.ident, method.sig.ident);
        definitions.push((name, method.span().byte_range()));
    }
}

/// A tokenized piece of code, without comments.
///
/// A comma before a closing bracket is not a separate token, because rustfmt adds and removes it.
struct Fragment {
    tokens: Vec<Token>,
    /// Whether the fragment ends with a comma.
    has_trailing_comma: bool,
}

/// An identifier, a literal, an operator character or a bracket.
struct Token {
    text: String,
    bytes: Range<usize>,
    /// The end offset of the comma between this token and a closing bracket, if there is one.
    comma_end: Option<usize>,
}

impl PartialEq for Fragment {
    fn eq(&self, other: &Fragment) -> bool {
        self.has_trailing_comma == other.has_trailing_comma && self.tokens == other.tokens
    }
}

impl PartialEq for Token {
    fn eq(&self, other: &Token) -> bool {
        self.text == other.text
    }
}

impl Fragment {
    fn parse(text: &str) -> Result<Fragment, LexError> {
        let mut tokens = Vec::new();
        flatten(text.parse()?, text, &mut tokens);
        let has_trailing_comma = tokens.pop_if(|last| last.text == ",").is_some();
        Ok(Fragment { tokens, has_trailing_comma })
    }

    /// Returns the byte ranges of `code` that match this fragment, which must not be empty.
    fn find(&self, code: &str) -> Vec<Range<usize>> {
        let tokens = Fragment::parse(code).map(|code| code.tokens).unwrap_or_default();
        let mut matches = Vec::new();
        for (start, window) in tokens.windows(self.tokens.len()).enumerate() {
            if window == self.tokens
                && let Some(end) =
                    self.match_end(&window[window.len() - 1], tokens.get(start + window.len()))
            {
                matches.push(window[0].bytes.start..end);
            }
        }
        matches
    }

    /// Returns the offset at which a match ends, given its `last` token and the `next` one. Returns
    /// `None` if the fragment's trailing comma has no counterpart in the code.
    fn match_end(&self, last: &Token, next: Option<&Token>) -> Option<usize> {
        if !self.has_trailing_comma {
            return Some(last.bytes.end);
        }
        let next = next?;
        match next.text.as_str() {
            "," => Some(next.bytes.end),
            // Before a closing bracket, the comma is optional.
            ")" | "]" | "}" => Some(last.comma_end.unwrap_or(last.bytes.end)),
            _ => None,
        }
    }
}

/// Appends the tokens of `stream`, which was parsed from `text`, with brackets as tokens too.
fn flatten(stream: TokenStream, text: &str, tokens: &mut Vec<Token>) {
    let token_at = |bytes: Range<usize>| Token {
        text: text[bytes.clone()].to_owned(),
        bytes,
        comma_end: None,
    };
    for tree in stream {
        match tree {
            // The parser turns `/// …` into `#[doc = "…"]`, and each of these tokens spans the
            // whole comment.
            tree if text[tree.span().byte_range()].starts_with("//") => {}
            TokenTree::Group(group) => {
                tokens.push(token_at(group.span_open().byte_range()));
                flatten(group.stream(), text, tokens);
                // Remove a comma before the closing bracket, but remember where it was.
                if let Some(comma) = tokens.pop_if(|last| last.text == ",")
                    && let Some(last) = tokens.last_mut()
                {
                    last.comma_end = Some(comma.bytes.end);
                }
                tokens.push(token_at(group.span_close().byte_range()));
            }
            leaf => tokens.push(token_at(leaf.span().byte_range())),
        }
    }
}
