//! The tests that need a browser, a sandbox or a nested build.

#[cfg(target_os = "linux")]
mod builds;
mod pages;
#[cfg(target_os = "linux")]
mod sandbox;
#[cfg(unix)]
mod submit;
#[allow(dead_code, reason = "shared with the other test programs")]
mod support;

fn main() -> std::process::ExitCode {
    let mut tests = testkit::tests![pages::the_staff_page_sorts_and_reports_fit_a_narrow_window];
    #[cfg(unix)]
    tests.extend(testkit::tests![submit::submit_agrees_with_the_grader_on_the_example_class]);
    #[cfg(target_os = "linux")]
    tests.extend(testkit::tests![
        builds::builds_use_only_the_users_crate_sources,
        builds::a_later_parts_file_fails_no_earlier_part,
        builds::only_staff_see_errors_in_secret_tests,
        builds::lints_fail_no_build_but_unsafe_code_does,
        builds::failures_of_children_are_reported_in_their_own_words,
        builds::a_checkout_never_runs_code_outside_the_sandbox,
        sandbox::every_protection_works,
        sandbox::the_doctor_tries_python,
        sandbox::every_protection_works_without_landlock,
        sandbox::test_binary_with_student_code_runs_in_the_sandbox,
        sandbox::the_process_limit_counts_only_the_programs_own,
        sandbox::without_isolation_attempts_succeed_and_limits_apply,
        sandbox::a_server_in_the_sandbox_accepts_connections_in_its_folder,
        sandbox::killing_the_watcher_kills_the_program,
        sandbox::synonyms_of_denied_calls_are_denied,
        sandbox::a_program_is_killed_when_the_grader_dies,
        sandbox::a_program_cannot_pretend_that_the_sandbox_stopped_it,
        sandbox::a_missing_program_is_reported_as_not_started,
        sandbox::an_inaccessible_program_is_reported_with_a_fix,
        sandbox::the_compiler_works_but_cannot_read_files_outside,
    ]);
    #[cfg(all(target_os = "linux", target_arch = "x86_64"))]
    tests.extend(testkit::tests![sandbox::the_x32_interface_is_blocked]);
    testkit::run(tests)
}
