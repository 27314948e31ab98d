//! HTML in which all text is escaped.
//!
//! - Choice: markup is a string literal in the source, and `html!` escapes every value that it
//!   inserts.
//! - Reason: pages show students' names and messages, and a template that would insert one
//!   unescaped does not compile.
//! - Rejected: a template crate, which every platform would have to build for three small pages.

use std::fmt::Display;

/// Like `format!`, but returns [`Html`] and escapes each argument that is not `Html` already.
macro_rules! html {
    ($template:literal $(, $value:expr)* $(,)?) => {
        // `concat!` prevents the template from capturing variables, which would not be escaped.
        $crate::html::Html::from_template(format!(concat!($template) $(, $crate::html::Html::from($value).into_string())*))
    };
}

/// A fragment of a page.
#[derive(Default)]
pub(crate) struct Html(String);

impl Html {
    /// Wraps the result of `html!`, which is the only caller.
    pub(crate) fn from_template(markup: String) -> Html {
        Html(markup)
    }

    /// Wraps markup that is part of the program.
    pub(crate) fn from_static(markup: &'static str) -> Html {
        Html(markup.to_owned())
    }

    pub(crate) fn into_string(self) -> String {
        self.0
    }
}

/// Escapes text. Control characters are replaced as well: they could reverse the text that follows,
/// or control a terminal to which the page's source is printed.
impl<T: Display> From<T> for Html {
    fn from(text: T) -> Html {
        let text = text.to_string();
        // Most values are numbers and names of tests, and a large class has a million of them.
        if text.bytes().all(|byte| matches!(byte, b' ' | b'('..=b';' | b'?'..=b'~')) {
            return Html(text);
        }

        let mut escaped = String::new();
        for ch in crate::text::sanitize(&text).chars() {
            match ch {
                '&' => escaped.push_str("&amp;"),
                '<' => escaped.push_str("&lt;"),
                '>' => escaped.push_str("&gt;"),
                '"' => escaped.push_str("&quot;"),
                '\'' => escaped.push_str("&#39;"),
                _ => escaped.push(ch),
            }
        }
        Html(escaped)
    }
}

impl std::ops::AddAssign for Html {
    fn add_assign(&mut self, fragment: Html) {
        self.0 += &fragment.0;
    }
}

impl FromIterator<Html> for Html {
    fn from_iter<I: IntoIterator<Item = Html>>(fragments: I) -> Html {
        Html(fragments.into_iter().map(Html::into_string).collect())
    }
}
