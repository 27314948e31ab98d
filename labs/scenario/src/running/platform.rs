//! Tells students on macOS and Windows what does not work there, and how to get a Linux
//! environment.

/// What the labs lack on an operating system, and the workaround.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlatformLimits {
    /// A sentence about the missing features.
    pub missing: String,
    /// A sentence that says what to do. It starts in lower case, to follow a label.
    pub remedy: &'static str,
}

/// Returns the limitations of the given operating system, named as in [`std::env::consts::OS`].
/// Linux has none.
pub fn platform_limits(os: &str) -> Option<PlatformLimits> {
    const CONTAINER_HINT: &str = "for the full feature set, open this folder in its dev container \
                                  (Docker and VS Code), or use a Linux virtual machine. See \
                                  labs/PLATFORMS.md.";
    const WSL_HINT: &str = "for the full feature set, run `wsl --install`, then clone the course \
                            inside WSL and install Rust there. See labs/PLATFORMS.md.";
    let (system, remedy) = match os {
        "linux" => return None,
        "macos" => ("macOS", CONTAINER_HINT),
        "windows" => ("Windows", WSL_HINT),
        other => (other, CONTAINER_HINT),
    };
    let missing = format!(
        "The labs are tested only on Linux. On {system}, infinite loops and stack overflows are \
         reported without a line number, and code that uses the system clock, threads or a HashMap \
         may behave differently from run to run."
    );
    Some(PlatformLimits { missing, remedy })
}
