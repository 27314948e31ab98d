//! Finds every possible small change to the functions in a file.
//!
//! The result includes changes that do not compile, because this module has no type information.

mod replacements;
mod visit;

use crate::bodies::{byte_range, for_each_function};
use crate::{Kind, Mutant, Names};
use replacements::{comparison_replacements, has_let, returns_bool};
use std::collections::BTreeSet;
use std::ops::Range;
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::visit::Visit;
use syn::{Block, Expr, Pat, ReturnType, Stmt, Token};

/// The maximum number of replacements to try for a variable without a type annotation.
const MAX_UNTYPED_CANDIDATES: usize = 3;

/// The changes found in a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileMutants {
    /// The changes, in source order.
    pub mutants: Vec<Mutant>,
    /// The line numbers of macro calls whose arguments are not expressions. These calls are not
    /// mutated.
    pub not_covered: Vec<usize>,
}

/// Returns every possible small change to the functions in `text`. `names` contains the types that
/// the file uses.
///
/// # Errors
/// Returns an error if the file is not valid Rust.
pub fn find(text: &str, names: &Names) -> syn::Result<FileMutants> {
    let mut result = FileMutants::default();
    let mut index = 0;
    for_each_function(&crate::parse(text)?, |_, signature, block| {
        let mut finder = Finder {
            text,
            names,
            body_index: index,
            body_bytes: byte_range(block),
            return_type: match &signature.output {
                ReturnType::Default => None,
                ReturnType::Type(_, output) => Some(&text[output.span().byte_range()]),
            },
            variables: Vec::new(),
            statement_starts: BTreeSet::new(),
            closure_depth: 0,
            seen_bodies: BTreeSet::new(),
            file_mutants: &mut result,
        };

        for input in &signature.inputs {
            if let syn::FnArg::Typed(input) = input {
                finder.declare(&input.pat, Some(text[input.ty.span().byte_range()].to_owned()));
            }
        }

        // A change that reproduces the original body is not a mutant.
        finder.seen_bodies.insert(without_spaces(&text[byte_range(block)]));
        if !finder.return_type.is_some_and(is_opaque) {
            finder.visit_block(block);
            finder.mutate_tail(block);
        }
        index += 1;
    });

    result.mutants.sort_by_key(|mutant| (mutant.body, mutant.at.start, mutant.at.end));
    Ok(result)
}

/// Whether a return type contains `impl Trait`. Such a function cannot have several bodies, because
/// each might return a different closure type.
fn is_opaque(return_type: &str) -> bool {
    return_type.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == "impl")
}

fn without_spaces(text: &str) -> String {
    text.split_whitespace().collect()
}

/// A variable in scope.
#[derive(Clone)]
struct Variable {
    name: String,
    /// Its type annotation, if any.
    ty: Option<String>,
}

/// Finds the changes to one function.
struct Finder<'a> {
    text: &'a str,
    names: &'a Names,
    /// The number of the current function.
    body_index: usize,
    /// The byte range of its body.
    body_bytes: Range<usize>,
    /// Its return type, as written; `None` if it returns nothing.
    return_type: Option<&'a str>,
    /// The variables in scope, the innermost last.
    variables: Vec<Variable>,
    /// The start offsets of the statements whose value is not used.
    statement_starts: BTreeSet<usize>,
    /// The number of enclosing closures and async blocks. Inside them, `return` does not exit the
    /// function.
    closure_depth: usize,
    /// The mutated bodies found so far for this function, used to skip duplicates.
    seen_bodies: BTreeSet<String>,
    file_mutants: &'a mut FileMutants,
}

impl Finder<'_> {
    fn source(&self, part: &impl Spanned) -> &str {
        &self.text[part.span().byte_range()]
    }

    fn add(&mut self, kind: Kind, range: Range<usize>, replacement: impl Into<String>) {
        let replacement = replacement.into();
        let body = [
            &self.text[self.body_bytes.start..range.start],
            &replacement,
            &self.text[range.end..self.body_bytes.end],
        ]
        .concat();
        // Two different edits may have the same result.
        let is_new = self.seen_bodies.insert(without_spaces(&body));
        if is_new {
            let line = self.text[..range.start].matches('\n').count() + 1;
            self.file_mutants.mutants.push(Mutant {
                kind,
                body: self.body_index,
                line,
                at: range,
                new: replacement,
            });
        }
    }

    fn replace(&mut self, kind: Kind, part: &impl Spanned, replacement: impl Into<String>) {
        self.add(kind, part.span().byte_range(), replacement);
    }

    /// Adds the variables that a pattern binds.
    fn declare(&mut self, pattern: &Pat, ty: Option<String>) {
        match pattern {
            Pat::Ident(binding) => {
                self.variables.push(Variable { name: binding.ident.to_string(), ty })
            }
            Pat::Type(typed) => {
                let ty = self.source(&typed.ty).to_owned();
                self.declare(&typed.pat, Some(ty));
            }
            Pat::Reference(reference) => self.declare(&reference.pat, None),
            Pat::Paren(inner) => self.declare(&inner.pat, ty),
            Pat::Guard(guarded) => self.declare(&guarded.pat, ty),
            Pat::Tuple(tuple) => {
                for element in &tuple.elems {
                    self.declare(element, None);
                }
            }
            Pat::TupleStruct(tuple) => {
                for element in &tuple.elems {
                    self.declare(element, None);
                }
            }
            Pat::Struct(record) => {
                for field in &record.fields {
                    self.declare(&field.pat, None);
                }
            }
            _ => {}
        }
    }

    /// Runs `visit`, and then removes the variables that it declared.
    fn scope(&mut self, visit: impl FnOnce(&mut Self)) {
        let outer_count = self.variables.len();
        visit(self);
        self.variables.truncate(outer_count);
    }

    // ---- Statements -----------------------------------------------------------------------------

    /// Removes a statement, swaps it with the next one, and returns before it.
    fn mutate_statement(&mut self, block: &Block, index: usize) {
        let statement = &block.stmts[index];
        if is_assertion(statement) {
            return;
        }
        if let Stmt::Expr(_, Some(_)) = statement {
            self.statement_starts.insert(statement.span().byte_range().start);
        }
        if matches!(statement, Stmt::Expr(..) | Stmt::Macro(_)) {
            self.replace(Kind::Removed, statement, "");
        }
        if let Some(next) = block.stmts.get(index + 1) {
            self.swap_statements(statement, next);
        }
        self.return_before(statement, index + 1 == block.stmts.len());
    }

    fn swap_statements(&mut self, statement: &Stmt, next: &Stmt) {
        if matches!(statement, Stmt::Item(_))
            || matches!(next, Stmt::Item(_) | Stmt::Expr(_, None))
            || is_assertion(next)
            || self.are_independent(statement, next)
        {
            return;
        }
        let first = statement.span().byte_range();
        let second = next.span().byte_range();
        let separator = &self.text[first.end..second.start];
        let swapped_text =
            [&self.text[second.clone()], separator, &self.text[first.clone()]].concat();
        self.add(Kind::Swapped, first.start..second.end, swapped_text);
    }

    /// Inserts each possible `return` before a statement. `is_last` says whether it ends its block.
    fn return_before(&mut self, statement: &Stmt, is_last: bool) {
        let is_jump = matches!(
            statement,
            Stmt::Expr(Expr::Return(_) | Expr::Break(_) | Expr::Continue(_), _)
        );
        if self.closure_depth > 0 || is_jump || (is_last && self.return_type.is_none()) {
            return;
        }

        // If the statement starts its line, keep it on a line of its own.
        let offset = statement.span().byte_range().start;
        let gap = match self.text[..offset].rsplit_once('\n') {
            Some((_, indent)) if indent.trim().is_empty() => format!("\n{indent}"),
            _ => " ".to_owned(),
        };

        for early_return in early_returns(self.return_type) {
            // At the end of the function, returning the same value early would change nothing.
            if is_last && *early_return == format!("return {};", self.source(statement)) {
                continue;
            }
            self.add(Kind::Return, offset..offset, format!("{early_return}{gap}"));
        }
    }

    /// Whether swapping these statements would be a no-op: each assigns to a place that the other
    /// does not reference, or both only bind variables without side effects.
    fn are_independent(&self, statement: &Stmt, next: &Stmt) -> bool {
        let is_pure_binding = |statement: &Stmt| {
            matches!(statement, Stmt::Local(_))
                && !["await", "mut", "take", "next()"]
                    .iter()
                    .any(|word| self.source(statement).contains(word))
        };
        if is_pure_binding(statement) && is_pure_binding(next) {
            return true;
        }
        let (Stmt::Expr(Expr::Assign(first), _), Stmt::Expr(Expr::Assign(second), _)) =
            (statement, next)
        else {
            return false;
        };
        let mentions =
            |statement: &Stmt, target: &Expr| self.source(statement).contains(self.source(target));
        !mentions(next, &first.left) && !mentions(statement, &second.left)
    }

    /// Changes the value of the block's last expression, which the function returns.
    fn mutate_tail(&mut self, block: &Block) {
        if let Some(Stmt::Expr(value, None)) = block.stmts.last()
            && self.return_type.is_some()
        {
            self.mutate_value(value);
        }
    }

    // ---- Values ---------------------------------------------------------------------------------

    /// Mutates a value that is passed on: adds or subtracts one, or negates a method call that
    /// returns a boolean.
    fn mutate_value(&mut self, value: &Expr) {
        let source = self.source(value).to_owned();
        match value {
            Expr::Path(_)
            | Expr::Field(_)
            | Expr::MethodCall(_)
            | Expr::Call(_)
            | Expr::Index(_) => {
                let is_type = source
                    .rsplit("::")
                    .next()
                    .is_some_and(|last| last.starts_with(char::is_uppercase));
                if !is_type {
                    self.replace(Kind::OffByOne, value, format!("{source} + 1"));
                    self.replace(Kind::OffByOne, value, format!("{source} - 1"));
                }
                if returns_bool(value) {
                    self.replace(Kind::Condition, value, format!("!{source}"));
                }
            }
            Expr::Cast(_) => {
                self.replace(Kind::OffByOne, value, format!("({source}) + 1"));
                self.replace(Kind::OffByOne, value, format!("({source}) - 1"));
            }
            _ => {}
        }
    }

    fn mutate_condition(&mut self, condition: &Expr) {
        if matches!(condition, Expr::Let(_)) || has_let(condition) {
            return;
        }
        let source = self.source(condition).to_owned();
        self.replace(Kind::Condition, condition, "true");
        self.replace(Kind::Condition, condition, "false");
        if !matches!(condition, Expr::Unary(_)) && comparison_replacements(condition).is_none() {
            self.replace(Kind::Condition, condition, format!("!({source})"));
        }
    }

    /// Replaces a variable with others of the same type. `prefix` is put in front of the new name.
    fn mutate_variable(&mut self, name: &str, range: Range<usize>, prefix: &str) {
        let Some(variable) = self.variables.iter().rfind(|variable| variable.name == name) else {
            return;
        };

        // If either type is unknown, try only the few variables that were declared last.
        let mut untyped_count = 0;
        let mut others = Vec::new();
        for Variable { name: other, ty: other_type } in self.variables.iter().rev() {
            let is_compatible = match (&variable.ty, other_type) {
                (Some(left), Some(right)) => {
                    left.trim_start_matches('&') == right.trim_start_matches('&')
                }
                _ => {
                    untyped_count += 1;
                    untyped_count <= MAX_UNTYPED_CANDIDATES
                }
            };
            if is_compatible && other != name && !others.contains(other) {
                others.push(other.clone());
            }
        }
        for other in others {
            self.add(Kind::Name, range.clone(), format!("{prefix}{other}"));
        }
    }

    fn mutate_arguments(&mut self, arguments: &Punctuated<Expr, Token![,]>) {
        for argument in arguments {
            self.mutate_value(argument);
        }
    }
}

/// Returns the `return` statements to try in a function with this return type.
fn early_returns(return_type: Option<&str>) -> &'static [&'static str] {
    let Some(output) = return_type else { return &["return;"] };
    match output {
        "bool" => &["return true;", "return false;"],
        _ if output.starts_with("Option<") => &["return None;"],
        _ if output.starts_with("Result<()") => &["return Ok(());"],
        _ if output.starts_with("Result<bool") => &["return Ok(false);", "return Ok(true);"],
        _ if output.starts_with("Result<") => &["return Ok(Default::default());"],
        _ if output.starts_with("Vec<") => &["return Vec::new();"],
        _ => &[],
    }
}

/// Whether the statement is only an assertion. A correct program behaves the same without it.
fn is_assertion(statement: &Stmt) -> bool {
    let Stmt::Macro(invocation) = statement else { return false };
    let name =
        invocation.mac.path.segments.last().map(|last| last.ident.to_string()).unwrap_or_default();
    name.starts_with("assert") || name.starts_with("debug_assert")
}
