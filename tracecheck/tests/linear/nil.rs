//! Compares the checker with brute force on random histories that have both `nil` and `""`.

use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use tracecheck::linear::formats::load;
use tracecheck::linear::{Budget, Verdict, check};

/// `None` is nil.
type Value = Option<&'static str>;

#[derive(Clone, Copy)]
enum Call {
    Read(Value),
    Write(Value),
    Append(&'static str),
    Cas(Value, Value),
    Delete,
}

#[derive(Clone, Copy)]
struct Operation {
    call: Call,
    invoked: usize,
    /// `None` if the outcome is unknown.
    returned: Option<usize>,
}

/// Tries every order of the operations, starting with this value of the key.
fn has_order(operations: &[Operation], current: Option<&str>) -> bool {
    let Some(first_return) = operations.iter().filter_map(|it| it.returned).min() else {
        return true;
    };
    let finds = |value: Value| value == current || (current.is_none() && value == Some(""));
    (0..operations.len()).filter(|next| operations[*next].invoked < first_return).any(|next| {
        let mut rest = operations.to_vec();
        match rest.remove(next).call {
            Call::Read(value) => finds(value) && has_order(&rest, current),
            Call::Write(value) => has_order(&rest, value),
            Call::Append(text) => has_order(&rest, Some(&[current.unwrap_or(""), text].concat())),
            Call::Cas(from, to) => finds(from) && has_order(&rest, to),
            Call::Delete => has_order(&rest, None),
        }
    })
}

fn to_text(operations: &[Operation]) -> String {
    let edn = |value: Value| value.map_or("nil".to_owned(), |text| format!("{text:?}"));
    let mut lines = Vec::new();
    for (process, operation) in operations.iter().enumerate() {
        let call = match operation.call {
            Call::Read(value) => format!(":read {}", edn(value)),
            Call::Write(value) => format!(":write {}", edn(value)),
            Call::Append(text) => format!(":append {text:?}"),
            Call::Cas(from, to) => format!(":cas [{} {}]", edn(from), edn(to)),
            Call::Delete => ":delete".to_owned(),
        };
        lines.push((operation.invoked, format!("{process} :invoke {call}\n")));
        lines.extend(operation.returned.map(|time| (time, format!("{process} :ok {call}\n"))));
    }
    lines.sort();
    lines.into_iter().map(|(_, line)| line).collect()
}

#[test]
fn verdicts_agree_with_brute_force() {
    const VALUES: [Value; 6] = [None, None, Some(""), Some(""), Some("a"), Some("aa")];
    for seed in 0..20_000 {
        let mut random = Pcg64Mcg::seed_from_u64(seed);
        let mut operations = Vec::new();
        for index in 0..random.random_range(2..9) {
            let [first, second] = [(); 2].map(|()| VALUES[random.random_range(0..VALUES.len())]);
            let call = match random.random_range(0..8) {
                0..3 => Call::Read(first),
                3 | 4 => Call::Write(first),
                5 => Call::Append(first.unwrap_or("a")),
                6 => Call::Cas(first, second),
                _ => Call::Delete,
            };
            // Invocations have even times and returns odd ones, so that the two never coincide.
            let invoked = 2 * index;
            let returned = (random.random_range(0..6) > 0)
                .then(|| invoked + 1 + 2 * random.random_range(0..4));
            operations.push(Operation { call, invoked, returned });
        }

        let text = to_text(&operations);
        let history = load(text.as_bytes(), None).expect("the history is valid").history;
        let expected = has_order(&operations, None);
        for depth_first in [None, Some(500)] {
            let verdict =
                check(&history, Budget { depth_first, explaining: 0, ..Budget::default() });
            assert_eq!(matches!(verdict, Verdict::Linearizable { .. }), expected, "{text}");
        }
    }
}
