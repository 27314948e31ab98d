//! The tests that need git.

mod candidates;
mod clone;
#[allow(dead_code, unused_imports, reason = "shared with the other test program")]
mod intake;
mod real_submissions;
mod released;
mod repository;
mod repository_formats;
#[allow(dead_code, reason = "shared with the other test program")]
mod support;
mod terms;

fn main() -> std::process::ExitCode {
    if let Some(code) = terms::serve() {
        return code;
    }
    let mut tests = testkit::tests![
        candidates::a_dry_run_counts_a_backdated_commit_at_the_fetch,
        candidates::the_points_of_a_backdated_commit_wait_for_a_decision,
        candidates::only_the_points_that_depend_on_a_date_wait,
        candidates::a_fetch_that_is_shared_later_needs_a_decision,
        candidates::a_guess_about_an_earlier_commit_needs_a_decision,
        candidates::each_merged_line_has_its_own_last_commit,
        candidates::an_upload_remains_a_candidate,
        candidates::own_work_replaces_a_copy_of_the_solution,
        clone::repositories_are_cloned_and_updated_whatever_their_branch,
        clone::rewritten_history_stays_available,
        clone::nothing_but_plain_clones_is_touched,
        clone::unusual_names_and_settings_stop_no_update,
        clone::teams_are_those_of_a_run,
        clone::the_example_class_has_committed_all_its_work,
        clone::a_failed_clone_or_update_is_flagged_until_it_succeeds,
        clone::urls_are_only_text,
        clone::a_server_that_wants_a_password_or_hangs_is_listed,
        real_submissions::histories_that_may_hide_work_are_flagged,
        real_submissions::every_commit_of_a_branch_is_examined_in_any_layout,
        real_submissions::an_added_file_hides_nothing_in_a_commit,
        real_submissions::an_added_repository_does_not_hide_the_history,
        real_submissions::a_class_can_be_a_repository_with_submodules_and_worktrees,
        real_submissions::the_latest_or_the_active_attempt_counts,
        real_submissions::only_a_students_own_changes_to_the_kit_are_named,
        released::a_released_class_keeps_its_tests_and_points,
        released::released_grades_open_with_the_same_points,
        repository::the_last_commit_counts,
        repository::a_failure_of_git_holds_an_earlier_version,
        repository::a_failure_of_git_never_shortens_the_history,
        repository::earlier_commits_are_read_from_folders_and_archives,
        repository::reads_bare_repositories,
        repository::repository_configuration_never_runs_programs,
        repository::a_history_in_another_folder_is_not_read,
        repository::a_repository_without_commits_is_read_as_a_folder,
        repository::links_and_submodules_are_not_read,
        repository_formats::each_format_is_read_or_git_is_called_too_old,
        repository_formats::every_revision_names_the_same_commit_as_in_git,
        repository_formats::a_missing_tree_is_not_taken_for_missing_files,
        repository_formats::lfs_files_are_found_by_their_hash,
        repository_formats::a_missing_lfs_file_costs_no_points,
        terms::totals_are_right_or_staff_are_asked,
    ];

    #[cfg(unix)]
    tests.extend(testkit::tests![
        repository::git_does_not_wait_for_a_pipe,
        repository_formats::a_failing_git_is_quoted_and_costs_no_points
    ]);
    #[cfg(target_os = "linux")]
    tests.extend(testkit::tests![clone::git_does_not_outlive_the_grader]);
    testkit::run(tests)
}
