//! Error messages for unknown names, with suggestions.

const MAX_SUGGESTIONS: usize = 3;
/// The lowest score of a suggestion. Similarity ranges from 0 to 1.
const MIN_SCORE: f64 = 0.7;
/// How far a suggestion's score may be below that of the best match.
const MAX_SCORE_GAP: f64 = 0.08;
/// A suggestion may have one typo for this many characters of the query.
const CHARACTERS_PER_TYPO: usize = 4;

/// Returns the message for a prefix that matches no test.
pub fn unknown_prefix(query: &str, names: &[String]) -> String {
    with_suggestions(format!("no test starts with `{query}`"), query, names)
}

/// Returns the message for a full test name that does not exist.
pub fn unknown_test(query: &str, names: &[String]) -> String {
    with_suggestions(format!("unknown test `{query}`"), query, names)
}

/// Returns the message for an unknown demo.
pub fn unknown_demo(query: &str, names: &[String]) -> String {
    match &nearest(query, names)[..] {
        [] => format!("unknown demo `{query}`; known demos: {}", tracecheck::join_and(names)),
        suggestions => {
            format!("unknown demo `{query}`; did you mean {}?", tracecheck::join_or(suggestions))
        }
    }
}

fn with_suggestions(prefix: String, query: &str, names: &[String]) -> String {
    let labs = labs(names);
    // If the lab itself does not exist, listing the labs is more helpful than suggesting tests from
    // another lab.
    let lab = query.split('_').next().unwrap_or(query).to_lowercase();
    let no_such_lab = lab.starts_with("lab") && !labs.contains(&lab);
    let suggestions = if no_such_lab { vec![] } else { nearest(query, names) };
    match &suggestions[..] {
        [] if labs.is_empty() => format!("{prefix}; there are no tests"),
        [] => format!("{prefix}; known labs: {}", tracecheck::join_and(&labs)),
        suggestions => format!("{prefix}; did you mean {}?", tracecheck::join_or(suggestions)),
    }
}

/// Returns the labs of these tests in order, without duplicates.
fn labs(names: &[String]) -> Vec<String> {
    let labs = names.iter().map(|name| name.split('_').next().unwrap_or(name).to_owned());
    labs.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}

/// Returns up to three similar names, best match first.
pub fn nearest(query: &str, names: &[String]) -> Vec<String> {
    let query = query.to_lowercase();
    if query.is_empty() {
        return Vec::new();
    }
    let mut scored_names: Vec<(f64, &String)> =
        names.iter().filter_map(|name| Some((score(&query, name)?, name))).collect();
    scored_names
        .sort_by(|(left, name), (right, other)| right.total_cmp(left).then(name.cmp(other)));

    // Omit the names that are much less similar than the best match.
    let Some(&(best_score, _)) = scored_names.first() else { return Vec::new() };
    let threshold = (best_score - MAX_SCORE_GAP).max(MIN_SCORE);
    scored_names.retain(|(score, _)| *score >= threshold);
    scored_names.into_iter().take(MAX_SUGGESTIONS).map(|(_, name)| name.clone()).collect()
}

/// Returns how well a name matches the query, or `None` if it has too many differences.
fn score(query: &str, name: &str) -> Option<f64> {
    // Users usually type a prefix, so also compare against the name's prefix of the same length.
    let length = query.chars().count();
    let prefix: String = name.chars().take(length).collect();
    let similarity = strsim::jaro_winkler(query, name)
        .max(strsim::normalized_damerau_levenshtein(query, &prefix));

    // A substring match, for example `deaf` or `05`, outweighs any number of matching characters.
    if length > 1 && name.contains(query) {
        return Some(1.0 + similarity);
    }

    // Limit the typos too. All names start alike, so similarity alone is not enough.
    let typos =
        strsim::damerau_levenshtein(query, &prefix).min(strsim::damerau_levenshtein(query, name));
    if typos * CHARACTERS_PER_TYPO <= length { Some(similarity) } else { None }
}
