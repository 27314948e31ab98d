//! Reproduces how each platform encodes person and group names in file names, based on its source
//! code and documentation.

use crate::intake::Platform;
use crate::naming::normalize;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

/// Returns a name as a platform writes it in file names, normalized for comparison.
pub(crate) fn file_name_form(platform: Platform, name: &str) -> String {
    let sanitized: String = match platform {
        // `sanitize_file_name` in Canvas's `content_zipper.rb` removes everything except Ruby's
        // `[[:word:]]`.
        Platform::Canvas => {
            let is_word_char =
                |ch: &char| ch.is_alphanumeric() || is_combining_mark(*ch) || *ch == '_';
            name.nfc().filter(is_word_char).collect()
        }
        // `download_submissions`, and `clean_param` with PARAM_FILE.
        Platform::Moodle => {
            let is_kept = |ch: &char| !ch.is_control() && !"&<>\"`|':\\/".contains(*ch);
            name.replace('_', " ").chars().filter(is_kept).collect()
        }
        // A plain folder may be a GitHub repository without its history.
        Platform::GitHub | Platform::Plain => slug(name),
        Platform::Other => name.replace(' ', "_"),
        Platform::Gradescope | Platform::Blackboard | Platform::Brightspace => name.to_owned(),
    };
    normalize(&sanitized)
}

/// Converts a team name to a GitHub URL slug: "My TEam Näme" becomes `my-team-name`.
fn slug(name: &str) -> String {
    let mut slug = String::new();
    for ch in name.nfc() {
        let is_latin = matches!(ch, '\u{c0}'..='\u{24f}' | '\u{1e00}'..='\u{1eff}');
        if is_latin && let Some(plain) = deunicode::deunicode_char(ch) {
            slug.push_str(plain);
        } else if ch.is_ascii_alphanumeric() || ch == '_' {
            slug.push(ch);
        } else if !slug.ends_with('-') {
            slug.push('-');
        }
    }
    slug.trim_matches('-').to_lowercase()
}
