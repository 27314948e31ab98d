//! Helpers for the files and folders that commands write.

use labs::error::CliError;
use std::path::Path;

/// Fails if an output folder has any entries. `advice` says what to do then.
pub(crate) fn ensure_empty(folder: &Path, advice: &str) -> Result<(), CliError> {
    if labs::files::leaves_missing_folder(folder) {
        let folder = folder.display();
        return Err(CliError::usage(format!("{folder} passes through a missing folder. {advice}")));
    }
    if std::fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(CliError::usage(format!("{} is not empty. {advice}", folder.display())));
    }
    Ok(())
}

/// Fails if writing `output` would replace `input`, or a folder that contains it. `description`
/// names the input.
pub(crate) fn ensure_not_input(
    output: &Path,
    input: &Path,
    description: &str,
) -> Result<(), CliError> {
    if let (Ok(output), Ok(input)) = (output.canonicalize(), input.canonicalize())
        && input.starts_with(output)
    {
        return Err(CliError::usage(format!(
            "refusing to overwrite {description}. Choose a different path with --out"
        )));
    }
    Ok(())
}
