//! Reads the functions and constants of a Python file, without comments, layout and local names.

use super::definition::{Body, Definition, number_placeholders};
use super::python_tokens::{Statement, Token, statements};
use std::collections::BTreeMap;

/// A formatter puts parentheses around a long expression after one of these tokens.
const BEFORE_EXPRESSION: [&str; 9] =
    ["=", "+=", "-=", "return", "if", "elif", "while", "assert", ","];

/// Returns the definitions in a file and in its classes.
pub(super) fn definitions(source: &str) -> Vec<Definition> {
    let mut statements = statements(source);
    for statement in &mut statements {
        remove_optional_parentheses(statement);
    }

    let mut definitions = Vec::new();
    let mut rest = &statements[..];
    while let Some((first, after)) = rest.split_first() {
        let mut length = 0;
        if first.word(0) == "def" {
            length = after.iter().take_while(|inner| inner.level > first.level).count();
            definitions.push(Definition {
                name: first.word(1).to_owned(),
                code: function_code(&rest[..=length]),
                body: classify(&after[..length]),
            });
        } else if assignment_sign(first).is_some() {
            let code = statement_code(first, |_| None);
            definitions.push(Definition { name: first.word(0).to_owned(), code, body: Body::Code });
        }
        rest = &after[length..];
    }
    definitions
}

fn classify(body: &[Statement]) -> Body {
    match body {
        [] => Body::Empty,
        [only] if only.word(0) == "pass" => Body::Empty,
        [.., last] if last.level == body[0].level && last.word(1) == "NotImplementedError" => {
            Body::Stub
        }
        _ => Body::Code,
    }
}

fn remove_optional_parentheses(statement: &mut Statement) {
    let outermost = (1..statement.tokens.len()).filter(|&index| statement.tokens[index].depth == 0);
    for pair in Vec::from_iter(outermost).windows(2) {
        if let [open, close] = *pair
            && statement.word(open) == "("
            && BEFORE_EXPRESSION.contains(&statement.word(open - 1))
            && ["", ":", ","].contains(&statement.word(close + 1))
        {
            statement.tokens[open].text.clear();
            statement.tokens[close].text.clear();
        }
    }
    statement.tokens.retain(|token| !token.text.is_empty());
}

/// Local names, numbered in the order in which they are first bound.
#[derive(Default)]
struct Scope<'a>(BTreeMap<&'a str, usize>);

impl<'a> Scope<'a> {
    fn bind(&mut self, name: &'a str) {
        let next = self.0.len();
        self.0.entry(name).or_insert(next);
    }
}

fn function_code(statements: &[Statement]) -> String {
    let mut function = Scope::default();
    let inner_scopes =
        Vec::from_iter(statements.iter().map(|statement| bind_names(statement, &mut function)));

    let mut code = String::new();
    for (statement, inner) in statements.iter().zip(inner_scopes) {
        let text = statement_code(statement, |name| match inner.0.get(name) {
            Some(number) => Some(function.0.len() + number),
            None => function.0.get(name).copied(),
        });
        code += &format!("{} {text} ; ", statement.level - statements[0].level);
    }
    code
}

/// Adds the names that a statement binds to its function. Returns those of its lambdas and
/// comprehensions, which no other statement sees.
fn bind_names<'a>(statement: &'a Statement, function: &mut Scope<'a>) -> Scope<'a> {
    let mut inner = Scope::default();
    let targets_end = assignment_sign(statement).unwrap_or(0);
    // The index of the `for` or `lambda` whose names are being read.
    let mut binder = None;
    let mut is_after_colon = false;
    for (index, Token { text, depth }) in statement.tokens.iter().enumerate() {
        let previous = index.checked_sub(1).map_or("", |index| statement.word(index));
        let next = statement.word(index + 1);
        let is_variable = text.starts_with(|ch: char| ch.is_alphabetic() || ch == '_')
            && previous != "."
            && !matches!(next, "." | "[" | "(");
        let is_parameter =
            statement.word(0) == "def" && *depth == 1 && matches!(previous, "(" | "," | "*");
        let is_target = index < targets_end && !is_after_colon && previous != "[" && next != "]";

        is_after_colon |= text == ":";
        match text.as_str() {
            "for" | "lambda" => binder = Some(index),
            "in" | ":" => binder = None,
            _ if !is_variable => {}
            _ if binder == Some(0) => function.bind(text),
            _ if binder.is_some() => inner.bind(text),
            _ if is_parameter || is_target || previous == "as" || next == ":=" => {
                function.bind(text);
            }
            _ => {}
        }
    }
    inner
}

/// Returns the index of the last `=` of an assignment.
fn assignment_sign(statement: &Statement) -> Option<usize> {
    statement.tokens.iter().rposition(|token| token.text == "=" && token.depth == 0)
}

fn statement_code(statement: &Statement, number_of: impl Fn(&str) -> Option<usize>) -> String {
    let mut words: Vec<String> = Vec::new();
    for (index, Token { text, depth }) in statement.tokens.iter().enumerate() {
        let is_member = words.last().is_some_and(|word| word == "." || word == "def");
        let is_keyword_argument =
            *depth > 0 && statement.word(index + 1) == "=" && statement.word(0) != "def";
        words.push(match number_of(text) {
            Some(number) if !is_member && !is_keyword_argument => format!("${number}"),
            _ if text.starts_with("f\"") => number_placeholders(text, &number_of),
            _ => text.clone(),
        });
    }
    words.join(" ")
}
