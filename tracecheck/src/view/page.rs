//! Combines markup, styles, script and data into one file.
//!
//! No trace can break out of the data element. The content security policy contains the hashes of
//! the script and the style sheet, so the browser runs no other script and loads nothing.

use super::data::Data;
use base64::{Engine, prelude::BASE64_STANDARD};
use hmac_sha256::Hash;

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use crate::deprecated::LOOK;

const MARKUP: &str = include_str!("page/page.html");
/// The colours and symbols shared by all of the course's pages.
pub const THEME_CSS: &str = include_str!("page/look.css");
/// The JavaScript helpers that create elements on those pages.
pub const ELEMENTS: &str = include_str!("page/elements.js");
const STYLE: &str = concat!(include_str!("page/look.css"), include_str!("page/page.css"));
/// The complete script. Later parts depend on earlier ones.
const SCRIPT: &str = concat!(
    include_str!("page/elements.js"),
    include_str!("page/model.js"),
    include_str!("page/rows.js"),
    include_str!("page/draw.js"),
    include_str!("page/events.js"),
    include_str!("page/panels.js"),
    include_str!("page/shards.js"),
    include_str!("page/answers.js"),
    include_str!("page/timeline.js"),
    include_str!("page/find.js"),
    include_str!("page/address.js"),
    include_str!("page/main.js"),
    include_str!("page/input.js"),
);

/// Renders the page for a trace.
pub(super) fn html(title: &str, data: &Data) -> String {
    let data = serde_json::to_string(data).expect("numbers and strings can always be serialized");
    Parts { markup: MARKUP, style: STYLE, script: SCRIPT, asks: false }.with(title, &data)
}

/// The parts of a page.
#[derive(Clone, Copy, Debug)]
pub struct Parts<'a> {
    /// The HTML, with placeholders for the other parts: `@POLICY@`, `@TITLE@`, `@STYLE@`, `@DATA@`
    /// and `@SCRIPT@`.
    pub markup: &'a str,
    /// The style sheet.
    pub style: &'a str,
    /// The script.
    pub script: &'a str,
    /// Whether the script may send requests to the server that served the page.
    pub asks: bool,
}

impl Parts<'_> {
    /// Renders the page with this data, which must be JSON.
    ///
    /// # Panics
    ///
    /// Panics if the markup contains an unknown placeholder.
    pub fn with(&self, title: &str, data: &str) -> String {
        let Parts { markup, style, script, .. } = *self;
        let mut page =
            String::with_capacity(markup.len() + style.len() + script.len() + data.len() + 1_000);

        // Splitting at `@` yields markup and placeholders in turn. Replace them in one pass,
        // because a trace may contain the name of a placeholder.
        for (index, part) in markup.split('@').enumerate() {
            let is_placeholder = index % 2 == 1;
            if !is_placeholder {
                page += part;
                continue;
            }
            match part {
                "POLICY" => page += &self.policy(),
                "TITLE" => page += &escape_html(title),
                "STYLE" => page += style,
                "DATA" => page += &escape_json(data),
                "SCRIPT" => page += script,
                other => unreachable!("unknown placeholder in the markup: {other}"),
            }
        }
        page
    }

    fn policy(&self) -> String {
        let hash = |content: &str| BASE64_STANDARD.encode(Hash::hash(content.as_bytes()));
        format!(
            "default-src 'none'; script-src 'sha256-{}'; style-src 'sha256-{}'; img-src data:; \
             {}base-uri 'none'; form-action 'none'",
            hash(self.script),
            hash(self.style),
            if self.asks { "connect-src 'self'; " } else { "" }
        )
    }
}

/// Escapes text between tags.
fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Escapes JSON for a script element. `<` occurs only within strings, where `\u003c` has the same
/// meaning.
fn escape_json(json: &str) -> String {
    json.replace('<', "\\u003c").replace('\u{2028}', "\\u2028").replace('\u{2029}', "\\u2029")
}
