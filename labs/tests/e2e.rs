//! The tests of `cargo labs step`, which need a browser and the test program of lab 2.

mod step;

fn main() -> std::process::ExitCode {
    testkit::run(testkit::tests![
        step::an_election_can_be_played_and_explained,
        step::an_impossible_step_is_explained_and_not_added,
        step::a_scripted_test_needs_no_seed,
        step::a_lost_message_is_sent_again,
        step::the_next_step_answers_a_question,
        step::automatic_play_has_the_selected_faults_and_is_reproducible,
        step::nothing_is_obscured_on_a_small_screen,
        step::requests_with_a_wrong_path_or_host_are_rejected,
    ])
}
