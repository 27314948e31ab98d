//! The former names of scenarios, which commands, rubrics and stored grades still accept.

/// Returns the current name of a scenario that has been renamed. A prefix of a former name is
/// translated too, unless it is also a prefix of the current name. Any other text is returned as it
/// is.
pub fn current_name(name: &str) -> &str {
    // After its header, each line of the file has a former name and the current one.
    for line in include_str!("renamed.txt").lines().skip(1) {
        let Some((former, current)) = line.split_once(' ') else { continue };
        let is_only_former_prefix = former.starts_with(name) && !current.starts_with(name);
        if former == name || is_only_former_prefix {
            return current;
        }
    }
    name
}
