//! The two formats in which metrics can be requested.
//!
//! The library writes OpenMetrics. The older text format, which is read by people and many tools,
//! differs in a few lines.

/// A metrics format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// OpenMetrics 1.0.
    OpenMetrics,
    /// Prometheus text format 0.0.4.
    Text,
}

impl Format {
    /// Returns the `Content-Type` of the format.
    pub const fn content_type(self) -> &'static str {
        match self {
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Format::Text => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    /// Returns the format preferred by an `Accept` header. The default is text, for people who use
    /// curl.
    pub fn from_accept_header(accept: &str) -> Format {
        let open_metrics = weight(accept, "application/openmetrics-text");
        let plain_text_weight = weight(accept, "text/plain");
        if open_metrics > 0.0 && open_metrics >= plain_text_weight {
            Format::OpenMetrics
        } else {
            Format::Text
        }
    }
}

/// Returns how much an `Accept` header prefers a media type: its highest `q` parameter, which
/// defaults to 1, or 0 if the type is not listed.
fn weight(accept: &str, media_type: &str) -> f32 {
    let mut highest: f32 = 0.0;
    for range in accept.split(',') {
        let mut words = range.split(';').map(str::trim);
        if words.next().is_some_and(|name| name.eq_ignore_ascii_case(media_type)) {
            let weight = words.find_map(|word| word.strip_prefix("q=")?.parse().ok());
            highest = highest.max(weight.unwrap_or(1.0));
        }
    }
    highest
}

/// Converts OpenMetrics to the older format, where the `TYPE` line contains a counter's full name
/// and there is no end marker.
pub(crate) fn to_legacy_format(text: &str) -> String {
    let mut legacy = String::with_capacity(text.len());
    let mut help = None;
    for line in text.lines() {
        let mut words = line.splitn(4, ' ');
        match (words.next(), words.next(), words.next(), words.next()) {
            // Hold the description back until the following `TYPE` line gives the full name.
            (Some("#"), Some("HELP"), Some(_), description) => help = description,
            (Some("#"), Some("TYPE"), Some(name), Some(kind)) => {
                let suffix = if kind == "counter" { "_total" } else { "" };
                let kind = if kind == "unknown" { "untyped" } else { kind };
                let help = help.take().unwrap_or_default();
                legacy += &format!("# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}\n");
            }
            (Some("#"), ..) => {}
            _ => {
                legacy += line;
                legacy.push('\n');
            }
        }
    }
    legacy
}
