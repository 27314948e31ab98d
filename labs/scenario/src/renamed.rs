//! The former names of scenarios, which commands, rubrics and stored grades still accept.

use std::sync::LazyLock;

/// Each former name with the current one. The grader looks up every stored result here.
static RENAMED: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
    include_str!("renamed.txt").lines().skip(1).filter_map(|line| line.split_once(' ')).collect()
});

/// Returns the current name of a scenario that has been renamed. A prefix of a former name is
/// translated too, unless it is also a prefix of the current name. Any other text is returned as it
/// is.
pub fn current_name(name: &str) -> &str {
    for (former, current) in RENAMED.iter().copied() {
        let is_only_former_prefix = former.starts_with(name) && !current.starts_with(name);
        if former == name || is_only_former_prefix {
            return current;
        }
    }
    name
}
