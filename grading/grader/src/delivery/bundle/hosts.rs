//! What each platform expects around the grader: its files, its time limit and its results.
//!
//! - Choice: except on Gradescope, which builds its own image, the grader is in a container image,
//!   and an assignment adds only `bundle.json` and a few lines that start it.
//! - Reason: building the grader takes longer than these platforms allow for a submission.
//! - Rejected: shipping compiled programs, which depend on the instructor's processor and C
//!   library.

use super::{BundleConfig, CONFIG_FILE};
use crate::delivery::cli::Host;
use crate::delivery::platforms::{self, Format, gradescope, other_formats};
use crate::grades::gradebook::Row;
use labs::files::Files;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_128;

const DEBIAN_IMAGE: &str = "debian:bookworm-slim";
/// Autolab runs jobs as this user, who must be able to build submissions.
const AUTOLAB_SETUP: &str =
    " && chmod -R a+rX /opt/raftlab && chown -R autograde /opt/raftlab/target";
/// Classroom 50's own steps run in the same container.
const CLASSROOM50_SETUP: &str =
    " && apt-get update && apt-get install -y --no-install-recommends gh git python3";
/// PrairieLearn gives zero points after a non-zero exit code, whatever the results say.
const PRAIRIELEARN_COMMAND: &str = "bash /opt/raftlab/autograde /grade/student/handin.zip \
    /grade/results/results.json --config /grade/tests/bundle.json || true";

impl Host {
    /// Returns the longest time limit that the platform grants, in minutes.
    pub(super) fn max_minutes(self) -> u64 {
        match self {
            Host::Gradescope => 40,
            Host::Prairielearn => 10,
            Host::Autolab => 15,
            // The job has 15 minutes, which include downloading the image.
            Host::Classroom50 => 12,
        }
    }

    /// Returns what the instructor does with the bundle.
    pub fn next_steps(self, image: &str, seconds: u64) -> String {
        let build = format!("Unzip it, and run `docker build --tag {image} image`");
        match self {
            Host::Gradescope => format!(
                "In Gradescope, open Configure Autograder and choose Zip file upload.\nIn the \
                 assignment's settings, the timeout must be at least {} minutes; the default is \
                 10.\nStudents run `cargo labs submit` and upload target/submission.zip.",
                seconds / 60
            ),
            Host::Classroom50 => format!(
                "{build} and `docker push {image}`. The image must be public.\nCopy the files in \
                 `autograder` to CLASSROOM/autograders/ASSIGNMENT, and add the assignment with \
                 `--runtime runtime.json`."
            ),
            Host::Prairielearn => format!(
                "{build} and `docker push {image}`.\nCopy `question` into your course's \
                 `questions` folder."
            ),
            Host::Autolab => format!(
                "{build} on the Tango machine.\nName the hand-in file handin.zip, and add one \
                 problem per part. Upload autograde-Makefile and autograde.tar, and select the \
                 image and a timeout of {seconds} s.\nStudents run `cargo labs submit` and upload \
                 target/submission.zip."
            ),
        }
    }

    /// Returns the results file, or `None` if the platform cannot represent these results.
    pub(super) fn results(
        self,
        row: &Row,
        hidden: &BTreeSet<String>,
        seconds: u64,
    ) -> Option<String> {
        let format = match self {
            Host::Gradescope => {
                return platforms::json(&gradescope::results(row, hidden, Some(seconds))).ok();
            }
            Host::Classroom50 => Format::Classroom50,
            Host::Prairielearn => Format::Prairielearn,
            Host::Autolab => Format::Autolab,
        };
        platforms::render(format, row, hidden).ok()
    }
}

/// Returns the results file for a submission that could not be graded at all, or `None` if there
/// must be no file.
pub fn error_results(config: &BundleConfig, reason: &str) -> Option<String> {
    match config.host {
        Host::Gradescope => platforms::json(&gradescope::error_results(reason)).ok(),
        Host::Classroom50 => None,
        Host::Prairielearn => Some(other_formats::prairielearn_ungraded(reason).to_string()),
        Host::Autolab => Some(format!(
            "{}\n{}",
            platforms::NOT_GRADED_MESSAGE,
            other_formats::autolab_ungraded(config.parts.keys())
        )),
    }
}

/// Returns the files of the bundle. `grader_files` comes from [`super::tree::files`], and `image`
/// names its container image.
///
/// # Errors
/// Returns an error if an archive cannot be created.
pub fn files(
    grader_files: Files,
    bundle_config: &BundleConfig,
    image: &str,
) -> std::io::Result<Files> {
    let config = grader_files.get(CONFIG_FILE).cloned().unwrap_or_default();
    let (base, setup, platform_files) = match bundle_config.host {
        Host::Gradescope => return Ok(grader_files),
        Host::Classroom50 => {
            let platform_files = vec![
                ("autograder/autograder.py", include_bytes!("hosts/autograder.py").to_vec()),
                ("autograder/bundle.json", config),
                (
                    "runtime.json",
                    pretty_json(json!({ "container": { "image": image, "user": "root" } })),
                ),
            ];
            (DEBIAN_IMAGE, CLASSROOM50_SETUP, platform_files)
        }
        Host::Prairielearn => {
            let platform_files = vec![
                ("question/info.json", pretty_json(question(bundle_config, image))),
                ("question/question.html", include_bytes!("hosts/question.html").to_vec()),
                ("question/tests/bundle.json", config),
            ];
            (DEBIAN_IMAGE, "", platform_files)
        }
        Host::Autolab => {
            let platform_files = vec![
                ("autograde-Makefile", include_bytes!("hosts/autograde-Makefile").to_vec()),
                ("autograde.tar", single_file_tar(CONFIG_FILE, &config)?),
            ];
            ("autograding_image", AUTOLAB_SETUP, platform_files)
        }
    };

    let mut files = Files::new();
    for (path, bytes) in grader_files {
        files.insert(format!("image/{path}"), bytes);
    }
    let dockerfile =
        include_str!("hosts/Dockerfile").replace("@BASE@", base).replace("@THEN@", setup);
    files.insert("image/Dockerfile".to_owned(), dockerfile.into_bytes());
    for (path, bytes) in platform_files {
        files.insert(path.to_owned(), bytes);
    }
    Ok(files)
}

fn pretty_json(value: Value) -> Vec<u8> {
    format!("{value:#}\n").into_bytes()
}

/// Returns PrairieLearn's `info.json`. The UUID depends only on the parts, so a new bundle updates
/// the same question.
fn question(config: &BundleConfig, image: &str) -> Value {
    let parts = super::format_parts(config);
    let id = format!("{:032x}", xxh3_128(parts.as_bytes()));
    json!({
        "uuid": format!("{}-{}-4{}-8{}-{}", &id[..8], &id[8..12], &id[13..16], &id[17..20], &id[20..]),
        "type": "v3",
        "title": format!("Raft: {parts}"),
        "topic": "Raft",
        "singleVariant": true,
        "gradingMethod": "External",
        "externalGradingOptions": {
            "image": image,
            "entrypoint": ["/bin/bash", "-c", PRAIRIELEARN_COMMAND],
            "timeout": config.seconds,
        },
    })
}

fn single_file_tar(name: &str, bytes: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut header = tar::Header::new_gnu();
    header.set_size(bytes.len() as u64);
    header.set_mode(0o644);
    // tar warns about a timestamp of zero.
    header.set_mtime(1);
    let mut archive = tar::Builder::new(Vec::new());
    archive.append_data(&mut header, name, bytes)?;
    archive.into_inner()
}
