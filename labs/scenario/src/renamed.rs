//! The former names of scenarios, which commands, rubrics and stored grades still accept.

/// Returns the current name of a scenario that has been renamed. A prefix of a former name is
/// translated too, unless it is also a prefix of the current name. Any other text is returned as it
/// is.
pub fn current_name(name: &str) -> &str {
    // After its header, each line of the file has a former name and the current one.
    let mut pairs =
        include_str!("renamed.txt").lines().skip(1).filter_map(|line| line.split_once(' '));
    let renamed = pairs.find(|(former_name, current)| {
        *former_name == name || (former_name.starts_with(name) && !current.starts_with(name))
    });
    renamed.map_or(name, |(_, current)| current)
}
