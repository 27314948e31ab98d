//! Reads one field of a JSON object. Rejected: `serde_json`, which takes ten seconds to build.

use std::str::Chars;

/// Returns the string that `key` has in the outermost object. Returns `None` if the key is missing,
/// or has another kind of value.
pub(crate) fn string_field(json: &str, key: &str) -> Option<String> {
    let mut chars = json.chars();
    let mut depth = 0;
    loop {
        match chars.next()? {
            '{' | '[' => depth += 1,
            '}' | ']' => depth -= 1,
            '"' => {
                let text = read_string(&mut chars)?;
                let value = chars.as_str().trim_start().strip_prefix(':');
                if let Some(value) = value
                    && depth == 1
                    && text == key
                {
                    return read_string(&mut value.trim_start().strip_prefix('"')?.chars());
                }
            }
            _ => {}
        }
    }
}

/// Reads the rest of a string, after its opening quote.
fn read_string(chars: &mut Chars<'_>) -> Option<String> {
    let mut text = String::new();
    loop {
        match chars.next()? {
            '"' => return Some(text),
            '\\' => text.push(read_escape(chars)?),
            other => text.push(other),
        }
    }
}

fn read_escape(chars: &mut Chars<'_>) -> Option<char> {
    match chars.next()? {
        'b' => Some('\u{8}'),
        'f' => Some('\u{c}'),
        'n' => Some('\n'),
        'r' => Some('\r'),
        't' => Some('\t'),
        // Cargo writes only control characters in this form, so there are no surrogate pairs.
        'u' => char::from_u32(u32::from_str_radix(&chars.take(4).collect::<String>(), 16).ok()?),
        other => Some(other),
    }
}

#[cfg(test)]
mod tests {
    use super::string_field;
    use serde_json::json;

    fn random_text(random: &mut fastrand::Rng) -> String {
        let pieces = ["path", "\"", "\\", ":", "{", "]", ",", " ", "\n", "\t", "\u{1}", "é", "🦀"];
        (0..random.usize(..8)).map(|_| pieces[random.usize(..pieces.len())]).collect()
    }

    #[test]
    fn finds_what_serde_json_wrote() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            let [path, before, nested] = [(); 3].map(|()| random_text(&mut random));
            let object = json!({"a": before, "b": [{"path": nested}, "path"], "path": path});
            for text in [object.to_string(), format!("{object:#}")] {
                assert_eq!(string_field(&text, "path").as_ref(), Some(&path), "{text}");
                assert_eq!(string_field(&text, "b"), None, "{text}");

                // Output that was cut off never gives a wrong answer.
                let start: String = text.chars().take(random.usize(..text.len())).collect();
                assert!(string_field(&start, "path").is_none_or(|found| found == path), "{start}");
            }
        }
    }
}
