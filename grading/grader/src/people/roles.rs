//! Identifies the students in a roster. Gradescope and Moodle rosters also list staff.

use crate::naming::fuzzy_key;

/// Role names that platforms use for students.
const STUDENT_ROLES: [&str; 6] =
    ["student", "students", "learner", "learners", "participant", "member"];
/// Role names that platforms use for staff.
const STAFF_ROLES: [&str; 33] = [
    "instructor",
    "teacher",
    "noneditingteacher",
    "editingteacher",
    "headteacher",
    "professor",
    "lecturer",
    "ta",
    "tas",
    "headta",
    "gta",
    "uta",
    "teachingassistant",
    "graduateta",
    "assistant",
    "tutor",
    "reader",
    "grader",
    "marker",
    "coach",
    "mentor",
    "staff",
    "coursestaff",
    "faculty",
    "coordinator",
    "manager",
    "admin",
    "administrator",
    "designer",
    "coursebuilder",
    "observer",
    "auditor",
    "guest",
];

/// Returns whether a person with this role is a student; `None` for unknown roles.
pub(super) fn is_student(role: &str) -> Option<bool> {
    let roles: Vec<String> =
        role.split([',', ';', '/', '|']).map(fuzzy_key).filter(|role| !role.is_empty()).collect();
    let has_any_role =
        |known_roles: &[&str]| roles.iter().any(|role| known_roles.contains(&role.as_str()));
    if roles.is_empty() || has_any_role(&STUDENT_ROLES) {
        Some(true)
    } else if has_any_role(&STAFF_ROLES) {
        Some(false)
    } else {
        None
    }
}
