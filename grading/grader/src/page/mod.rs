//! HTML pages: one for each student, one for staff, and an anonymous overview of the class.
//!
//! Each page is a single file. All text written by students is escaped, and no script but ours can
//! run.

mod class;
mod staff;
mod student;

pub use class::class;
pub use staff::staff;
pub use student::{student, student_for_staff};

use crate::html::Html;
use base64::prelude::{BASE64_STANDARD, Engine};

/// The style sheet. The colours match `cargo tracecheck view`.
const STYLE: &str = include_str!("style.css");

/// Returns a banner with the reasons why grades are incomplete or stale, if there are any.
pub(crate) fn caveats(caveats: &[String]) -> Html {
    if caveats.is_empty() {
        Html::default()
    } else {
        html!("<p class=\"caveat\">{}</p>\n", caveats.join(" "))
    }
}

/// Returns a complete page.
pub(crate) fn page(title: &str, body: Html) -> String {
    page_with_script(title, body, None)
}

fn page_with_script(title: &str, mut body: Html, script: Option<&'static str>) -> String {
    let mut policy = Html::default();
    if let Some(script) = script {
        policy = html!(
            "; script-src 'sha256-{}'",
            BASE64_STANDARD.encode(hmac_sha256::Hash::hash(script.as_bytes()))
        );
        body += html!("<script>{}</script>\n", Html::from_static(script));
    }
    let page = html!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src \
         'unsafe-inline'; img-src data:{}\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n<link \
         rel=\"icon\" href=\"data:,\">\n\
         <title>{}</title>\n<style>\n{}</style>\n</head>\n<body>\n{}</body>\n</html>\n",
        policy,
        title,
        Html::from_static(STYLE),
        body
    );
    page.into_string()
}
