//! Visits the syntax tree, and adds the changes for each kind of expression.

use super::Finder;
use super::replacements::{
    METHOD_PAIRS, NEVER_REMOVED, arithmetic_replacements, comparison_replacements, returns_bool,
};
use crate::Kind;
use std::collections::BTreeSet;
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{BinOp, Block, Expr, Lit, Pat, Token, UnOp};

impl<'ast> Visit<'ast> for Finder<'_> {
    fn visit_block(&mut self, block: &'ast Block) {
        self.scope(|finder| {
            for (index, statement) in block.stmts.iter().enumerate() {
                finder.mutate_statement(block, index);
                finder.visit_stmt(statement);
            }
        });
    }

    fn visit_local(&mut self, local: &'ast syn::Local) {
        if let Some(init) = &local.init {
            self.mutate_value(&init.expr);
        }
        visit::visit_local(self, local);
        self.declare(&local.pat, None);
    }

    fn visit_expr_if(&mut self, node: &'ast syn::ExprIf) {
        self.scope(|finder| {
            finder.mutate_condition(&node.cond);
            finder.visit_expr(&node.cond);
            finder.visit_block(&node.then_branch);
        });
        if let Some((_, else_branch)) = &node.else_branch {
            // Remove a final `else` block.
            let from = node.then_branch.span().byte_range().end;
            if matches!(**else_branch, Expr::Block(_)) {
                self.add(Kind::Removed, from..else_branch.span().byte_range().end, "");
            }

            self.visit_expr(else_branch);
        }
    }

    fn visit_expr_let(&mut self, node: &'ast syn::ExprLet) {
        visit::visit_expr_let(self, node);
        self.declare(&node.pat, None);
    }

    fn visit_expr_while(&mut self, node: &'ast syn::ExprWhile) {
        self.replace(Kind::Operator, &node.while_token, "if");
        self.scope(|finder| visit::visit_expr_while(finder, node));
    }

    fn visit_expr_for_loop(&mut self, node: &'ast syn::ExprForLoop) {
        self.visit_expr(&node.expr);
        self.scope(|finder| {
            finder.declare(&node.pat, None);
            finder.visit_block(&node.body);
        });
    }

    fn visit_expr_match(&mut self, node: &'ast syn::ExprMatch) {
        self.visit_expr(&node.expr);
        for (number, arm) in node.arms.iter().enumerate() {
            // Replace the body with that of the previous arm, and with that of the next.
            let previous = node.arms[..number].last();
            for neighbor in previous.into_iter().chain(node.arms.get(number + 1)) {
                let replacement = self.source(&neighbor.body).to_owned();
                self.replace(Kind::Arm, &arm.body, replacement);
            }

            self.scope(|finder| {
                finder.declare(&arm.pat, None);
                if let Pat::Guard(guarded) = &arm.pat {
                    // Remove the guard, and change its condition.
                    let from = guarded.pat.span().byte_range().end;
                    finder.add(Kind::Condition, from..guarded.guard.span().byte_range().end, "");
                    finder.mutate_condition(&guarded.guard);
                    finder.visit_expr(&guarded.guard);
                }
                finder.mutate_value(&arm.body);
                finder.visit_expr(&arm.body);
            });
        }
    }

    fn visit_expr_closure(&mut self, node: &'ast syn::ExprClosure) {
        self.closure_depth += 1;
        self.scope(|finder| {
            for input in &node.inputs {
                finder.declare(input, None);
            }
            finder.mutate_value(&node.body);
            finder.visit_expr(&node.body);
        });
        self.closure_depth -= 1;
    }

    fn visit_expr_async(&mut self, node: &'ast syn::ExprAsync) {
        self.closure_depth += 1;
        visit::visit_expr_async(self, node);
        self.closure_depth -= 1;
    }

    fn visit_expr_binary(&mut self, node: &'ast syn::ExprBinary) {
        let left = self.source(&node.left).to_owned();
        let right = self.source(&node.right).to_owned();
        match node.op {
            BinOp::And(_) | BinOp::Or(_) => {
                // Keep only one side, swap the operator, and negate each side.
                self.replace(Kind::Condition, node, left);
                self.replace(Kind::Condition, node, right);
                let replacement = if matches!(node.op, BinOp::And(_)) { "||" } else { "&&" };
                self.replace(Kind::Operator, &node.op, replacement);
                for side in [&node.left, &node.right] {
                    if returns_bool(side) {
                        let negated = format!("!{}", self.source(&**side));
                        self.replace(Kind::Condition, side, negated);
                    }
                }
            }
            _ => {
                // Replace the operator, and drop the right side of a sum or difference.
                let as_expression = Expr::Binary(node.clone());
                for replacement in comparison_replacements(&as_expression).unwrap_or_default() {
                    self.replace(Kind::Comparison, &node.op, *replacement);
                }
                for replacement in arithmetic_replacements(&node.op) {
                    self.replace(Kind::Operator, &node.op, *replacement);
                }
                if matches!(node.op, BinOp::Add(_) | BinOp::Sub(_)) {
                    self.replace(Kind::OffByOne, node, left);
                }
            }
        }
        visit::visit_expr_binary(self, node);
    }

    fn visit_expr_unary(&mut self, node: &'ast syn::ExprUnary) {
        if matches!(node.op, UnOp::Not(_)) {
            let operand = self.source(&node.expr).to_owned();
            self.replace(Kind::Condition, node, operand);
        }
        visit::visit_expr_unary(self, node);
    }

    fn visit_expr_lit(&mut self, node: &'ast syn::ExprLit) {
        match &node.lit {
            Lit::Bool(value) => {
                let negation = !value.value;
                self.replace(Kind::Condition, node, negation.to_string());
            }
            Lit::Int(value) => {
                let Ok(number) = value.base10_parse::<u64>() else { return };
                for neighbor in [number.checked_add(1), number.checked_sub(1)].into_iter().flatten()
                {
                    self.replace(Kind::OffByOne, node, format!("{neighbor}{}", value.suffix()));
                }
            }
            _ => {}
        }
    }

    fn visit_expr_range(&mut self, node: &'ast syn::ExprRange) {
        if node.end.is_some() {
            let replacement =
                if matches!(node.limits, syn::RangeLimits::Closed(_)) { ".." } else { "..=" };
            self.replace(Kind::Operator, &node.limits, replacement);
        }
        for end in [&node.start, &node.end].into_iter().flatten() {
            self.mutate_value(end);
        }
        visit::visit_expr_range(self, node);
    }

    fn visit_expr_assign(&mut self, node: &'ast syn::ExprAssign) {
        self.mutate_value(&node.right);
        visit::visit_expr_assign(self, node);
    }

    fn visit_expr_call(&mut self, node: &'ast syn::ExprCall) {
        if self.source(&node.func) == "Some" {
            self.replace(Kind::Name, node, "None");
        }
        self.mutate_arguments(&node.args);
        visit::visit_expr_call(self, node);
    }

    fn visit_expr_method_call(&mut self, node: &'ast syn::ExprMethodCall) {
        let name = node.method.to_string();
        for pair in METHOD_PAIRS.iter().filter(|pair| pair.contains(&name.as_str())) {
            let replacement = if pair[0] == name { pair[1] } else { pair[0] };
            self.replace(Kind::Operator, &node.method, replacement);
        }

        // Replace the call with its receiver, or its only argument. Skip a call that is a whole
        // statement: what remains would have no effect, and removing it is a separate change.
        let is_statement = self.statement_starts.contains(&node.span().byte_range().start);
        if !NEVER_REMOVED.contains(&name.as_str()) && !is_statement {
            let receiver = self.source(&node.receiver).to_owned();
            self.replace(Kind::Call, node, receiver);
            if node.args.len() == 1 {
                let argument = self.source(&node.args[0]).to_owned();
                self.replace(Kind::Call, node, argument);
            }
        }
        self.mutate_arguments(&node.args);
        visit::visit_expr_method_call(self, node);
    }

    fn visit_field_value(&mut self, node: &'ast syn::FieldValue) {
        if node.colon_token.is_some() {
            self.mutate_value(&node.expr);
            self.visit_expr(&node.expr);
        } else if let syn::Member::Named(name) = &node.member {
            // Expand the shorthand `name` to `name: …`, with a changed value.
            let name = name.to_string();
            let range = node.span().byte_range();
            for suffix in ["+ 1", "- 1"] {
                self.add(Kind::OffByOne, range.clone(), format!("{name}: {name} {suffix}"));
            }
            self.mutate_variable(&name, range, &format!("{name}: "));
        }
    }

    fn visit_expr_field(&mut self, node: &'ast syn::ExprField) {
        if let syn::Member::Named(name) = &node.member {
            let others: Vec<String> =
                self.names.similar_fields(&name.to_string()).cloned().collect();
            for other in others {
                self.replace(Kind::Name, name, other);
            }
        }
        visit::visit_expr_field(self, node);
    }

    fn visit_expr_path(&mut self, node: &'ast syn::ExprPath) {
        if let Some(name) = node.path.get_ident() {
            let name = name.to_string();
            let range = node.span().byte_range();
            self.mutate_variable(&name, range, "");
            return;
        }

        // Replace the variant in a path such as `Role::Leader` with similar ones.
        let mut segments = node.path.segments.iter().rev();
        if let (Some(variant), Some(enum_name)) = (segments.next(), segments.next()) {
            let names = self.names;
            let enum_name = enum_name.ident.to_string();
            let name = variant.ident.to_string();
            for other in names.similar_variants(&enum_name, &name) {
                self.replace(Kind::Name, &variant.ident, other);
            }
        }
    }

    fn visit_expr_return(&mut self, node: &'ast syn::ExprReturn) {
        if let Some(value) = &node.expr {
            self.mutate_value(value);
        }
        visit::visit_expr_return(self, node);
    }

    fn visit_expr_break(&mut self, node: &'ast syn::ExprBreak) {
        if node.expr.is_none() && node.label.is_none() {
            self.replace(Kind::Operator, node, "continue");
        }
        visit::visit_expr_break(self, node);
    }

    fn visit_expr_continue(&mut self, node: &'ast syn::ExprContinue) {
        if node.label.is_none() {
            self.replace(Kind::Operator, node, "break");
        }
    }

    fn visit_macro(&mut self, node: &'ast syn::Macro) {
        match node.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated) {
            Ok(arguments) => {
                // `Visit` requires the tree and the file to have the same lifetime, but this tree
                // is local to this function.
                let mut nested = Finder {
                    file_mutants: &mut *self.file_mutants,
                    variables: self.variables.clone(),
                    body_bytes: self.body_bytes.clone(),
                    statement_starts: BTreeSet::new(),
                    seen_bodies: std::mem::take(&mut self.seen_bodies),
                    ..*self
                };
                for argument in &arguments {
                    nested.visit_expr(argument);
                }
                self.seen_bodies = nested.seen_bodies;
            }
            Err(_) => self.file_mutants.not_covered.push(node.span().start().line),
        }
    }
}
