//! Error messages for unknown names, with suggestions.

/// Returns the message for a prefix that matches no test.
pub fn unknown_prefix(asked: &str, names: &[String]) -> String {
    with_suggestions(format!("no test starts with `{asked}`"), asked, names)
}

/// Returns the message for a full test name that does not exist.
pub fn unknown_test(asked: &str, names: &[String]) -> String {
    with_suggestions(format!("unknown test `{asked}`"), asked, names)
}

/// Returns the message for an unknown demo.
pub fn unknown_demo(asked: &str, names: &[String]) -> String {
    match &nearest(asked, names)[..] {
        [] => format!("unknown demo `{asked}`; known demos: {}", list(names, "and")),
        near => format!("unknown demo `{asked}`; did you mean {}?", list(near, "or")),
    }
}

fn with_suggestions(what: String, asked: &str, names: &[String]) -> String {
    let labs = labs(names);
    // If the lab itself does not exist, listing the labs is more helpful than suggesting tests from another lab.
    let lab = asked.split('_').next().unwrap_or(asked).to_lowercase();
    let no_such_lab = lab.starts_with("lab") && !labs.contains(&lab);
    let near = if no_such_lab { vec![] } else { nearest(asked, names) };
    match &near[..] {
        [] if labs.is_empty() => format!("{what}; there are no tests"),
        [] => format!("{what}; known labs: {}", list(&labs, "and")),
        near => format!("{what}; did you mean {}?", list(near, "or")),
    }
}

/// Returns the labs of these tests in order, without duplicates.
fn labs(names: &[String]) -> Vec<String> {
    let labs = names.iter().map(|name| name.split('_').next().unwrap_or(name).to_owned());
    labs.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}

/// Joins the items with commas, and the last one with `word`.
pub(crate) fn list(items: &[String], word: &str) -> String {
    match items {
        [] => String::new(),
        [one] => one.clone(),
        [most @ .., last] => format!("{} {word} {last}", most.join(", ")),
    }
}

/// Returns up to three similar names, best match first.
pub fn nearest(asked: &str, names: &[String]) -> Vec<String> {
    let asked = asked.to_lowercase();
    if asked.is_empty() {
        return Vec::new();
    }
    let length = asked.chars().count();
    let score = |name: &String| {
        // A substring match, for example `deaf` or `05`, outweighs any number of matching characters.
        let piece = if length > 1 && name.contains(&asked) { 1.0 } else { 0.0 };
        // Users usually type a prefix, so also compare against the name's prefix of the same length.
        let beginning: String = name.chars().take(length).collect();
        let likeness = strsim::jaro_winkler(&asked, name)
            .max(strsim::normalized_damerau_levenshtein(&asked, &beginning));
        // All names start similarly, so similarity alone is not enough: at most one character in four may be wrong.
        let slips =
            strsim::damerau_levenshtein(&asked, &beginning).min(strsim::damerau_levenshtein(&asked, name));
        (piece > 0.0 || slips * 4 <= length).then_some(piece + likeness)
    };
    let mut scored: Vec<(f64, &String)> =
        names.iter().filter_map(|name| Some((score(name)?, name))).collect();
    scored.sort_by(|(one, name), (two, other)| two.total_cmp(one).then(name.cmp(other)));
    // Names that are much less similar than the best match are omitted.
    let bar = scored.first().map_or(1.0, |(best, _)| (best - 0.08).max(0.7));
    scored.into_iter().filter(|(score, _)| *score >= bar).take(3).map(|(_, name)| name.clone()).collect()
}
