//! The tests that need git or a browser.

mod files;
mod step;
mod upgrade;

fn main() -> std::process::ExitCode {
    testkit::run(testkit::tests![
        files::ignored_files_are_excluded,
        files::an_unreadable_checkout_is_an_error,
        files::private_files_are_left_out_whatever_git_knows,
        files::no_source_text_adds_a_file_that_it_does_not_name,
        step::an_election_can_be_played_and_explained,
        step::an_impossible_step_is_explained_and_not_added,
        step::a_scripted_test_needs_no_seed,
        step::a_lost_message_is_sent_again,
        step::the_next_step_answers_a_question,
        step::automatic_play_has_the_selected_faults_and_is_reproducible,
        step::nothing_is_obscured_on_a_small_screen,
        step::requests_with_a_wrong_path_or_host_are_rejected,
        upgrade::upgrades_change_only_kit_files,
        upgrade::a_second_upgrade_changes_nothing,
        upgrade::solutions_replace_files_only_on_request,
        upgrade::missing_functions_are_reported,
        upgrade::a_student_gets_the_next_part_in_one_commit,
    ])
}
