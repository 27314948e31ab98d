//! Replacements for operators and methods.

use syn::{BinOp, Expr, Lit};

/// Pairs of methods with opposite or very similar meanings.
pub(super) const METHOD_PAIRS: [[&str; 2]; 13] = [
    ["all", "any"],
    ["first", "last"],
    ["is_none", "is_some"],
    ["is_err", "is_ok"],
    ["is_subset", "is_superset"],
    ["max", "min"],
    ["max_by_key", "min_by_key"],
    ["position", "rposition"],
    ["push", "insert"],
    ["skip", "take"],
    ["skip_while", "take_while"],
    ["start", "end"],
    ["union", "intersection"],
];
/// Methods that are never removed: either nothing would change, or the code would not compile.
pub(super) const NEVER_REMOVED: [&str; 22] = [
    "as_deref",
    "as_deref_mut",
    "as_mut",
    "as_ref",
    "as_slice",
    "as_str",
    "borrow",
    "borrow_mut",
    "clone",
    "cloned",
    "collect",
    "copied",
    "into",
    "into_iter",
    "iter",
    "iter_mut",
    "lock",
    "to_owned",
    "to_string",
    "to_vec",
    "unwrap",
    "expect",
];

/// Whether the expression is a method call that returns a boolean, judging by the method's name.
pub(super) fn returns_bool(value: &Expr) -> bool {
    let name = match value {
        Expr::MethodCall(call) => call.method.to_string(),
        Expr::Field(field) => match &field.member {
            syn::Member::Named(name) => name.to_string(),
            syn::Member::Unnamed(_) => return false,
        },
        _ => return false,
    };
    ["is_", "has_", "contains", "any", "all", "eq"].iter().any(|prefix| name.starts_with(prefix))
}

/// Whether the condition contains a `let` pattern.
pub(super) fn has_let(condition: &Expr) -> bool {
    match condition {
        Expr::Let(_) => true,
        Expr::Binary(binary) => has_let(&binary.left) || has_let(&binary.right),
        _ => false,
    }
}

/// Returns the replacements for a comparison: its negation, and variants that shift the boundary.
pub(super) fn comparison_replacements(expression: &Expr) -> Option<&'static [&'static str]> {
    let Expr::Binary(binary) = expression else { return None };
    // Indexes, terms and counts are never negative, so changing the boundary at 0 would have no
    // effect.
    let is_zero = is_literal_zero(&binary.right);
    Some(match binary.op {
        BinOp::Eq(_) if is_zero => &["!="],
        BinOp::Ne(_) | BinOp::Gt(_) if is_zero => &["=="],
        BinOp::Lt(_) => &["<=", ">=", "=="],
        BinOp::Le(_) => &["<", ">", "=="],
        BinOp::Gt(_) => &[">=", "<=", "=="],
        BinOp::Ge(_) => &[">", "<", "=="],
        BinOp::Eq(_) => &["!=", "<=", ">="],
        BinOp::Ne(_) => &["==", "<", ">"],
        _ => return None,
    })
}

fn is_literal_zero(expression: &Expr) -> bool {
    let Expr::Lit(literal) = expression else { return false };
    matches!(&literal.lit, Lit::Int(number) if number.base10_digits() == "0")
}

/// Returns the replacements for an arithmetic operator.
pub(super) fn arithmetic_replacements(operator: &BinOp) -> &'static [&'static str] {
    match operator {
        BinOp::Add(_) => &["-"],
        BinOp::Sub(_) => &["+"],
        BinOp::Mul(_) => &["/", "+"],
        BinOp::Div(_) => &["*"],
        BinOp::Rem(_) => &["/"],
        BinOp::AddAssign(_) => &["-=", "="],
        BinOp::SubAssign(_) => &["+=", "="],
        BinOp::BitAnd(_) => &["|"],
        BinOp::BitOr(_) => &["&"],
        BinOp::BitOrAssign(_) => &["&=", "="],
        BinOp::BitAndAssign(_) => &["|=", "="],
        _ => &[],
    }
}
