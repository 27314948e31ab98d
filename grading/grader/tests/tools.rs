//! The tests that need git, a browser or a sandbox.

#[allow(dead_code, unused_imports, reason = "shared with the other test program")]
mod intake;
mod pages;
mod real_submissions;
mod released;
mod repository;
#[cfg(target_os = "linux")]
mod sandbox;
#[allow(dead_code, reason = "shared with the other test program")]
mod support;

fn main() -> std::process::ExitCode {
    let mut tests = testkit::tests![
        pages::the_staff_page_sorts_and_reports_fit_a_narrow_window,
        real_submissions::histories_that_may_hide_work_are_flagged,
        real_submissions::a_class_can_be_a_repository_with_submodules_and_worktrees,
        real_submissions::the_latest_or_the_active_attempt_counts,
        real_submissions::only_a_students_own_changes_to_the_kit_are_named,
        released::a_released_class_keeps_its_tests_and_points,
        repository::the_last_commit_counts,
        repository::earlier_commits_are_read_from_folders_and_archives,
        repository::reads_bare_repositories,
        repository::repository_configuration_never_runs_programs,
        repository::a_history_in_another_folder_is_not_read,
        repository::a_repository_without_commits_is_read_as_a_folder,
        repository::links_and_submodules_are_not_read,
    ];
    #[cfg(unix)]
    tests.extend(testkit::tests![repository::git_does_not_wait_for_a_pipe]);
    #[cfg(target_os = "linux")]
    tests.extend(testkit::tests![
        sandbox::every_protection_works,
        sandbox::every_protection_works_without_landlock,
        sandbox::test_binary_with_student_code_runs_in_the_sandbox,
        sandbox::cargo_ignores_the_configuration_of_parent_folders,
        sandbox::without_isolation_attempts_succeed_and_limits_apply,
        sandbox::a_server_in_the_sandbox_accepts_connections_in_its_folder,
        sandbox::killing_the_watcher_kills_the_program,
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
