//! Splits untrusted Rust into tokens. It does not recurse, so no nesting can overflow the stack.

use proc_macro2::{Delimiter, Group, LineColumn, Span, TokenStream, TokenTree, token_stream};

/// What a pair of brackets adds to [`Tokens::depth`]. Any other token adds 1.
const GROUP_DEPTH: usize = 50;

pub(super) struct Token {
    pub(super) start: LineColumn,
    pub(super) text: String,
}

/// The tokens of a file, without its documentation.
#[derive(Default)]
pub(super) struct Tokens {
    /// In the order of the file.
    pub(super) list: Vec<Token>,
    /// An upper bound on the depth of the syntax tree. Every token since the last `;` counts,
    /// because `!!!x` and `a + b + c` are nested too.
    pub(super) depth: usize,
}

/// The file, or a pair of brackets in it.
struct Level {
    rest: token_stream::IntoIter,
    closing_bracket: Option<Token>,
    initial_depth: usize,
    depth: usize,
}

impl Level {
    fn new(stream: TokenStream, closing_bracket: Option<Token>, depth: usize) -> Level {
        Level { rest: stream.into_iter(), closing_bracket, initial_depth: depth, depth }
    }
}

impl Tokens {
    pub(super) fn new(stream: TokenStream) -> Tokens {
        let token = |span: Span, text: String| Token { start: span.start(), text };
        let mut tokens = Tokens::default();
        let mut levels = vec![Level::new(stream, None, 0)];
        while let Some(level) = levels.last_mut() {
            level.depth += 1;
            tokens.depth = tokens.depth.max(level.depth);
            match level.rest.next() {
                None => tokens.list.extend(levels.pop().and_then(|level| level.closing_bracket)),
                Some(TokenTree::Group(group)) if is_documentation(&group) => {
                    tokens.list.pop_if(|token| token.text == "!");
                    tokens.list.pop_if(|token| token.text == "#");
                }
                Some(TokenTree::Group(group)) => {
                    let (open, close) = match group.delimiter() {
                        Delimiter::Brace => ("{", "}"),
                        Delimiter::Bracket => ("[", "]"),
                        Delimiter::Parenthesis | Delimiter::None => ("(", ")"),
                    };
                    tokens.list.push(token(group.span_open(), open.to_owned()));
                    let close = token(group.span_close(), close.to_owned());
                    let depth = level.depth + GROUP_DEPTH;
                    levels.push(Level::new(group.stream(), Some(close), depth));
                }
                Some(tree) => {
                    let text = tree.to_string();
                    if text == ";" {
                        level.depth = level.initial_depth;
                    }
                    tokens.list.push(token(tree.span(), text));
                }
            }
        }
        tokens
    }

    /// Returns the index of the first token that does not start before this span.
    pub(super) fn position(&self, span: Span) -> usize {
        let start = span.start();
        self.list.partition_point(|token| token.start < start)
    }

    /// Replaces the first token of a span.
    pub(super) fn edit(&mut self, span: Span, new_text: impl FnOnce(&str) -> String) {
        let position = self.position(span);
        if let Some(token) = self.list.get_mut(position) {
            token.text = new_text(&token.text);
        }
    }

    pub(super) fn erase(&mut self, span: Span) {
        self.edit(span, |_| String::new());
    }

    /// Joins the tokens from `first` to `last`, without trailing commas.
    pub(super) fn join(&self, first: Span, last: Span) -> String {
        let mut words = Vec::new();
        for Token { text, .. } in &self.list[self.position(first)..=self.position(last)] {
            // A `where` clause ends at `{`.
            if matches!(text.as_str(), ")" | "]" | "}" | ">" | "{") {
                words.pop_if(|word| *word == ",");
            }
            if !text.is_empty() {
                words.push(text.as_str());
            }
        }
        words.join(" ")
    }
}

/// The lexer turns a doc comment into `#[doc = "…"]`.
fn is_documentation(group: &Group) -> bool {
    use TokenTree::{Ident, Literal, Punct};
    group.delimiter() == Delimiter::Bracket
        && matches!(
            &Vec::from_iter(group.stream())[..],
            [Ident(name), Punct(sign), Literal(_)] if name == "doc" && sign.as_char() == '='
        )
}
