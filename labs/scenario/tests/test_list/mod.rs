//! Lists the tests of a target that has no standard harness.

/// Defines `TESTS`: the names and functions of a module's tests.
macro_rules! tests {
    ($($(#[$attribute:meta])* $test:path),+ $(,)?) => {
        pub(crate) const TESTS: &[(&str, fn())] =
            &[$($(#[$attribute])* (concat!(module_path!(), "::", stringify!($test)), $test)),+];
    };
}

/// Converts an element of `TESTS` into a test whose name omits the crate.
pub(crate) fn extra_test(&(name, test): &(&str, fn())) -> scenario::ExtraTest {
    let run = move || {
        test();
        Ok(())
    };
    (name.split_once("::").map_or(name, |(_, path)| path).to_owned(), Box::new(run))
}
