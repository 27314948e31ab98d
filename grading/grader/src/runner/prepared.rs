//! Artifacts that are built once per kit version and used for every submission: the judges,
//! which contain no student code, and the list of tests.

use crate::grades::record::{GradingConditions, Test};
use crate::grades::store::hash;
use crate::runner::kit::Kit;
use crate::runner::time_budget::ReferenceTimes;
use crate::runner::workshop::{CourseLimits, Product, SERVICE, Workshop};
use labs::error::CliError;
use labs::files::Files;
use labs::targets::Binary;
use scenario::line::Listed;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The directory for these files, relative to the course root.
const KITS_DIR: &str = "target/grade/kits";
const JUDGE_FILE: &str = "judge";
/// The file name of the service's judge, which is in the same folder as lab 2's.
pub(crate) const SERVICE_JUDGE_FILE: &str = "service-judge";
const TESTS_FILE: &str = "tests.json";

/// The conditions under which a part was graded: its name, its grading conditions, and the resource
/// limits.
pub type PartConditions = (String, GradingConditions, CourseLimits);

/// A record of the reference solution's successful runs.
#[derive(Default, Serialize, Deserialize)]
struct ReferenceRecord {
    /// The conditions under which it passed.
    #[serde(rename = "all")]
    conditions: Vec<PartConditions>,
    /// The running time of each test.
    times: ReferenceTimes,
}

/// A kit's build artifacts.
#[derive(Clone, Debug)]
pub struct KitArtifacts {
    /// The file that records the conditions under which the reference passed.
    record_path: PathBuf,
    /// The lab 2 test program, built from the starter. It never calls its own core.
    pub judge: Binary,
    /// The same for labs 1, 3, 5 and 6.
    pub service_judge: Binary,
    /// All graded tests, in course order.
    pub listed_tests: Vec<Listed>,
}

impl KitArtifacts {
    /// Returns the path to the lab 2 judge. The file exists once this kit has been used for
    /// grading.
    pub fn judge_path(kit: &Kit) -> PathBuf {
        kit.root.join(KITS_DIR).join(&kit.version).join(JUDGE_FILE)
    }

    /// Returns this kit's build artifacts, building them in the workshop if necessary.
    ///
    /// # Errors
    /// Returns an error if the starter does not compile or a file cannot be written.
    pub fn load_or_build(kit: &Kit, workshop: &Workshop) -> Result<KitArtifacts, CliError> {
        let folder = kit.root.join(KITS_DIR).join(&kit.version);
        let passed = folder.join(format!("{}-passed.json", hash(&kit.reference)));
        let judge = Binary::at(folder.join(JUDGE_FILE), folder.clone());
        let service_judge = Binary::at(folder.join(SERVICE_JUDGE_FILE), folder.clone());

        let tests = std::fs::read(folder.join(TESTS_FILE))
            .ok()
            .and_then(|bytes| serde_json::from_slice(&bytes).ok());
        if let Some(listed_tests) =
            tests.filter(|_| judge.path().is_file() && service_judge.path().is_file())
        {
            return Ok(KitArtifacts { record_path: passed, judge, service_judge, listed_tests });
        }

        let write_error = |error: std::io::Error| {
            CliError::failed(format!("cannot write {}: {error}", folder.display()))
        };
        std::fs::create_dir_all(&folder).map_err(write_error)?;

        let mut listed_tests = Vec::new();
        let projects = kit.student_files.projects().into_iter().map(Product::Project);
        for product in [crate::runner::workshop::JUDGE, SERVICE].into_iter().chain(projects) {
            let build = workshop.build(kit, &Files::new(), product)?;
            if let Some(reason) = build.abort_reason {
                return Err(CliError::failed(format!("cannot build the kit: {reason}")));
            }
            for program in build.programs {
                listed_tests.extend(program.list()?);
                if product == crate::runner::workshop::JUDGE {
                    program.copy_to(judge.path())?;
                } else if product == SERVICE {
                    program.copy_to(service_judge.path())?;
                }
            }
        }

        listed_tests.sort_by_key(|test: &Listed| {
            kit.student_files.position(&test.part).unwrap_or(usize::MAX)
        });
        let text = serde_json::to_vec(&listed_tests).map_err(CliError::failed)?;
        std::fs::write(folder.join(TESTS_FILE), text).map_err(write_error)?;
        Ok(KitArtifacts { record_path: passed, judge, service_judge, listed_tests })
    }

    /// Returns the tests in course order, from the copy of the test programs' list that
    /// `cargo kit book --tables` stores. This works before anything is built.
    pub fn stored_tests(kit: &Kit) -> Vec<Listed> {
        let position = |test: &Listed| kit.student_files.position(&test.part).ok();
        let lines = include_str!("scenarios.jsonl").lines();
        let mut tests: Vec<Listed> =
            lines.filter_map(|line| serde_json::from_str(line).ok()).collect();
        tests.retain(|test| position(test).is_some());
        tests.sort_by_key(position);
        tests
    }

    /// Returns the tests with the course's default points.
    pub fn tests(&self) -> Vec<Test> {
        self.listed_tests.iter().map(Test::from).collect()
    }

    /// Returns the reference's running times if it has passed all tests under these conditions on
    /// this machine.
    pub fn reference_times(&self, conditions: &[PartConditions]) -> Option<ReferenceTimes> {
        let ReferenceRecord { conditions: recorded, times } = self.load_record();
        conditions.iter().all(|part_conditions| recorded.contains(part_conditions)).then_some(times)
    }

    /// Records that the reference passed under these conditions, along with its running times.
    pub fn record_reference(&self, conditions: &[PartConditions], times: &ReferenceTimes) {
        let mut record = self.load_record();
        // A test has one time, which depends on how it is judged.
        record.conditions.retain(|(part, old, _)| {
            !conditions.iter().any(|(other, new, _)| other == part && new.apart != old.apart)
        });
        let mut new = conditions.to_vec();
        new.retain(|part| !record.conditions.contains(part));
        record.conditions.extend(new);
        record.times.extend(times.clone());
        // If this cannot be written, the reference is graded again next time.
        let _ = serde_json::to_vec(&record).map(|text| std::fs::write(&self.record_path, text));
    }

    fn load_record(&self) -> ReferenceRecord {
        let bytes = std::fs::read(&self.record_path).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }
}
