//! The command line of `cargo test`. Like libtest, it accepts several filters, although
//! libtest-mimic accepts only one.

use libtest_mimic::Arguments;
use std::ffi::OsString;

/// The options whose value may be a separate word.
const OPTIONS_WITH_VALUE: [&str; 6] =
    ["--color", "--format", "--logfile", "--skip", "--test-threads", "-Z"];

pub(crate) struct CommandLine {
    /// Everything except the filters.
    options: Arguments,
    /// A test is selected if it matches any of these, or if there are none.
    pub(crate) filters: Vec<String>,
}

impl CommandLine {
    /// Parses this program's arguments. Exits on `--help` or invalid arguments.
    pub(crate) fn parse() -> CommandLine {
        let mut words = std::env::args_os();
        // The first word is the program's name, which the parser of the options expects too.
        let mut options: Vec<OsString> = words.by_ref().take(1).collect();
        let mut filters = Vec::new();
        while let Some(word) = words.next() {
            let text = word.to_string_lossy().into_owned();
            if OPTIONS_WITH_VALUE.contains(&text.as_str()) {
                options.push(word);
                if let Some(value) = words.next() {
                    options.push(value);
                }
            } else if text == "--no-capture" {
                // libtest also accepts both spellings.
                options.push("--nocapture".into());
            } else if text.starts_with('-') {
                options.push(word);
            } else {
                filters.push(text);
            }
        }

        // Translate the former names of renamed tests.
        let mut options = Arguments::from_iter(options);
        for name in filters.iter_mut().chain(&mut options.skip) {
            *name = crate::current_name(name).to_owned();
        }
        CommandLine { options, filters }
    }

    /// Returns the filters that select none of these tests.
    pub(crate) fn unmatched_filters(&self, names: &[&str]) -> Vec<&str> {
        // With `--list`, no tests run, so an empty selection cannot be mistaken for a pass.
        if self.options.list {
            return Vec::new();
        }
        let filters = self.filters.iter().map(String::as_str);
        filters.filter(|filter| !names.iter().any(|name| self.matches(name, filter))).collect()
    }

    /// Returns arguments that select the same tests, by skipping each of the others.
    pub(crate) fn to_arguments(&self, names: &[&str]) -> Arguments {
        let skipped = names.iter().filter(|name| !self.selects(name));
        let skip = skipped.map(|name| (*name).to_owned()).collect();
        Arguments { skip, exact: true, ..self.options.clone() }
    }

    /// Returns whether the filters and `--skip` let this test run.
    fn selects(&self, name: &str) -> bool {
        if self.options.skip.iter().any(|filter| self.matches(name, filter)) {
            return false;
        }
        self.filters.is_empty() || self.filters.iter().any(|filter| self.matches(name, filter))
    }

    fn matches(&self, name: &str, filter: &str) -> bool {
        if self.options.exact { name == filter } else { name.contains(filter) }
    }
}
