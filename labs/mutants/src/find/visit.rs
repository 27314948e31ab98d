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
        self.scope(|this| {
            for (number, statement) in block.stmts.iter().enumerate() {
                this.mutate_statement(block, number);
                this.visit_stmt(statement);
            }
        });
    }

    fn visit_local(&mut self, local: &'ast syn::Local) {
        if let Some(first) = &local.init {
            self.mutate_value(&first.expr);
        }
        visit::visit_local(self, local);
        self.declare(&local.pat, None);
    }

    fn visit_expr_if(&mut self, one: &'ast syn::ExprIf) {
        self.scope(|this| {
            this.mutate_condition(&one.cond);
            this.visit_expr(&one.cond);
            this.visit_block(&one.then_branch);
        });
        if let Some((word, other)) = &one.else_branch {
            let from = one.then_branch.span().byte_range().end;
            if matches!(**other, Expr::Block(_)) {
                self.add(Kind::Removed, from..other.span().byte_range().end, "");
            }
            let _ = word;
            self.visit_expr(other);
        }
    }

    fn visit_expr_let(&mut self, one: &'ast syn::ExprLet) {
        visit::visit_expr_let(self, one);
        self.declare(&one.pat, None);
    }

    fn visit_expr_while(&mut self, one: &'ast syn::ExprWhile) {
        self.replace(Kind::Operator, &one.while_token, "if");
        self.scope(|this| visit::visit_expr_while(this, one));
    }

    fn visit_expr_for_loop(&mut self, one: &'ast syn::ExprForLoop) {
        self.visit_expr(&one.expr);
        self.scope(|this| {
            this.declare(&one.pat, None);
            this.visit_block(&one.body);
        });
    }

    fn visit_expr_match(&mut self, one: &'ast syn::ExprMatch) {
        self.visit_expr(&one.expr);
        for (number, arm) in one.arms.iter().enumerate() {
            let neighbours = [number.checked_sub(1), Some(number + 1)];
            for neighbour in neighbours.into_iter().flatten().filter_map(|place| one.arms.get(place)) {
                let new = self.source(&neighbour.body).to_owned();
                self.replace(Kind::Arm, &arm.body, new);
            }
            self.scope(|this| {
                this.declare(&arm.pat, None);
                if let Pat::Guard(guarded) = &arm.pat {
                    let from = guarded.pat.span().byte_range().end;
                    this.add(Kind::Condition, from..guarded.guard.span().byte_range().end, "");
                    this.mutate_condition(&guarded.guard);
                    this.visit_expr(&guarded.guard);
                }
                this.mutate_value(&arm.body);
                this.visit_expr(&arm.body);
            });
        }
    }

    fn visit_expr_closure(&mut self, one: &'ast syn::ExprClosure) {
        self.closure_depth += 1;
        self.scope(|this| {
            one.inputs.iter().for_each(|input| this.declare(input, None));
            this.mutate_value(&one.body);
            this.visit_expr(&one.body);
        });
        self.closure_depth -= 1;
    }

    fn visit_expr_async(&mut self, one: &'ast syn::ExprAsync) {
        self.closure_depth += 1;
        visit::visit_expr_async(self, one);
        self.closure_depth -= 1;
    }

    fn visit_expr_binary(&mut self, one: &'ast syn::ExprBinary) {
        let (left, right) = (self.source(&one.left).to_owned(), self.source(&one.right).to_owned());
        match one.op {
            BinOp::And(_) | BinOp::Or(_) => {
                self.replace(Kind::Condition, one, left);
                self.replace(Kind::Condition, one, right);
                let other = if matches!(one.op, BinOp::And(_)) { "||" } else { "&&" };
                self.replace(Kind::Operator, &one.op, other);
                for side in [&one.left, &one.right] {
                    if returns_bool(side) {
                        let not = format!("!{}", self.source(&**side));
                        self.replace(Kind::Condition, side, not);
                    }
                }
            }
            _ => {
                let as_expression = Expr::Binary(one.clone());
                for other in comparison_replacements(&as_expression).unwrap_or_default() {
                    self.replace(Kind::Comparison, &one.op, *other);
                }
                for other in arithmetic_replacements(&one.op) {
                    self.replace(Kind::Operator, &one.op, *other);
                }
                if matches!(one.op, BinOp::Add(_) | BinOp::Sub(_)) {
                    self.replace(Kind::OffByOne, one, left);
                }
            }
        }
        visit::visit_expr_binary(self, one);
    }

    fn visit_expr_unary(&mut self, one: &'ast syn::ExprUnary) {
        if matches!(one.op, UnOp::Not(_)) {
            let inside = self.source(&one.expr).to_owned();
            self.replace(Kind::Condition, one, inside);
        }
        visit::visit_expr_unary(self, one);
    }

    fn visit_expr_lit(&mut self, one: &'ast syn::ExprLit) {
        match &one.lit {
            Lit::Bool(value) => {
                let other = !value.value;
                self.replace(Kind::Condition, one, other.to_string());
            }
            Lit::Int(value) => {
                if let Ok(number) = value.base10_parse::<u64>() {
                    self.replace(Kind::OffByOne, one, format!("{}{}", number + 1, value.suffix()));
                    if let Some(less) = number.checked_sub(1) {
                        self.replace(Kind::OffByOne, one, format!("{less}{}", value.suffix()));
                    }
                }
            }
            _ => {}
        }
    }

    fn visit_expr_range(&mut self, one: &'ast syn::ExprRange) {
        if one.end.is_some() {
            let other = if matches!(one.limits, syn::RangeLimits::Closed(_)) { ".." } else { "..=" };
            self.replace(Kind::Operator, &one.limits, other);
        }
        for end in [&one.start, &one.end].into_iter().flatten() {
            self.mutate_value(end);
        }
        visit::visit_expr_range(self, one);
    }

    fn visit_expr_assign(&mut self, one: &'ast syn::ExprAssign) {
        self.mutate_value(&one.right);
        visit::visit_expr_assign(self, one);
    }

    fn visit_expr_call(&mut self, one: &'ast syn::ExprCall) {
        if self.source(&one.func) == "Some" {
            self.replace(Kind::Name, one, "None");
        }
        self.mutate_arguments(&one.args);
        visit::visit_expr_call(self, one);
    }

    fn visit_expr_method_call(&mut self, one: &'ast syn::ExprMethodCall) {
        let name = one.method.to_string();
        for pair in METHOD_PAIRS.iter().filter(|pair| pair.contains(&name.as_str())) {
            let other = if pair[0] == name { pair[1] } else { pair[0] };
            self.replace(Kind::Operator, &one.method, other);
        }
        // If the call is a whole statement, removing only the call would leave a statement with no effect. Removing the
        // whole statement is a separate change.
        let is_statement = self.statements.contains(&one.span().byte_range().start);
        if !NEVER_REMOVED.contains(&name.as_str()) && !is_statement {
            let receiver = self.source(&one.receiver).to_owned();
            self.replace(Kind::Call, one, receiver);
            if let Some(argument) = one.args.first().filter(|_| one.args.len() == 1) {
                let argument = self.source(argument).to_owned();
                self.replace(Kind::Call, one, argument);
            }
        }
        self.mutate_arguments(&one.args);
        visit::visit_expr_method_call(self, one);
    }

    fn visit_field_value(&mut self, one: &'ast syn::FieldValue) {
        if one.colon_token.is_some() {
            self.mutate_value(&one.expr);
            self.visit_expr(&one.expr);
        } else if let syn::Member::Named(name) = &one.member {
            let (name, at) = (name.to_string(), one.span().byte_range());
            for new in ["+ 1", "- 1"] {
                self.add(Kind::OffByOne, at.clone(), format!("{name}: {name} {new}"));
            }
            self.mutate_variable(&name, at, &format!("{name}: "));
        }
    }

    fn visit_expr_field(&mut self, one: &'ast syn::ExprField) {
        if let syn::Member::Named(name) = &one.member {
            let others: Vec<String> = self.names.fields_like(&name.to_string()).cloned().collect();
            for other in others {
                self.replace(Kind::Name, name, other);
            }
        }
        visit::visit_expr_field(self, one);
    }

    fn visit_expr_path(&mut self, one: &'ast syn::ExprPath) {
        if let Some(name) = one.path.get_ident() {
            let (name, at) = (name.to_string(), one.span().byte_range());
            self.mutate_variable(&name, at, "");
            return;
        }
        let mut last = one.path.segments.iter().rev();
        if let (Some(variant), Some(of)) = (last.next(), last.next()) {
            let names = self.names;
            let (of, name) = (of.ident.to_string(), variant.ident.to_string());
            for other in names.variants_like(&of, &name) {
                self.replace(Kind::Name, &variant.ident, other);
            }
        }
    }

    fn visit_expr_return(&mut self, one: &'ast syn::ExprReturn) {
        if let Some(value) = &one.expr {
            self.mutate_value(value);
        }
        visit::visit_expr_return(self, one);
    }

    fn visit_expr_break(&mut self, one: &'ast syn::ExprBreak) {
        if one.expr.is_none() && one.label.is_none() {
            self.replace(Kind::Operator, one, "continue");
        }
        visit::visit_expr_break(self, one);
    }

    fn visit_expr_continue(&mut self, one: &'ast syn::ExprContinue) {
        if one.label.is_none() {
            self.replace(Kind::Operator, one, "break");
        }
    }

    fn visit_macro(&mut self, one: &'ast syn::Macro) {
        match one.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated) {
            Ok(arguments) => {
                // `Visit` requires the tree and the file to have the same lifetime, but this tree is local to this
                // function.
                let mut inside = Finder {
                    found: &mut *self.found,
                    variables: self.variables.clone(),
                    bytes: self.bytes.clone(),
                    statements: BTreeSet::new(),
                    seen: std::mem::take(&mut self.seen),
                    output: self.output.clone(),
                    ..*self
                };
                arguments.iter().for_each(|argument| inside.visit_expr(argument));
                self.seen = inside.seen;
            }
            Err(_) => self.found.not_covered.push(one.span().start().line),
        }
    }
}
