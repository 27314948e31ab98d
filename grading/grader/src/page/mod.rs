//! HTML pages: one for each student, and an anonymous overview of the class.
//!
//! Each page is a single file without scripts. All text written by students is escaped.

mod class;
mod student;

pub use class::class;
pub use student::student;

use crate::html::Html;

/// The style sheet. The colours match `cargo tracecheck view`.
const STYLE: &str = include_str!("style.css");

/// Returns a complete page.
pub(crate) fn page(title: &str, body: Html) -> String {
    let page = html!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'; img-src data:\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n<link rel=\"icon\" href=\"data:,\">\n\
         <title>{}</title>\n<style>\n{}</style>\n</head>\n<body>\n{}</body>\n</html>\n",
        title,
        Html::from_static(STYLE),
        body
    );
    page.into_string()
}
