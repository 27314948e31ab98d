//! The tests that need other programs: a browser, Python, Go, or a validator for JSON Schema.

#[allow(dead_code, unused_imports, reason = "shared with the other test program")]
mod cases;
#[allow(dead_code, unused_imports, reason = "shared with the other test program")]
mod command;
mod contract;
mod runs;
#[allow(dead_code, unused_imports, reason = "shared with the other test program")]
mod schema;
#[allow(dead_code, unused_imports, reason = "shared with the other test program")]
mod script;
mod step_recorders;
#[allow(dead_code, unused_imports, reason = "shared with the other test program")]
mod steps;
mod view;

fn main() -> std::process::ExitCode {
    testkit::run(testkit::tests![
        contract::the_recorder_in_the_book_works,
        contract::the_json_schema_agrees_with_the_reader,
        step_recorders::the_example_in_the_book_passes,
        step_recorders::the_recorders_work_with_threads_snapshots_and_restarts,
        step_recorders::the_recorders_take_any_command_and_any_name,
        step_recorders::a_page_has_the_users_names,
        view::clients::operations_without_a_valid_order_are_shown_as_bars,
        view::clients::a_valid_order_is_shown_for_the_selected_operation,
        view::clients::histories_from_other_tools_can_be_shown,
        view::command::the_page_is_written_next_to_the_trace,
        view::command::unreadable_and_truncated_traces_produce_a_one_line_error,
        view::command::the_trace_is_never_overwritten,
        view::command::long_runs_are_trimmed_to_the_events_before_the_violation,
        view::page::pages_open_at_the_violation_and_can_be_navigated,
        view::page::filters_and_search_work,
        view::page::every_example_opens_at_its_violation,
        view::page::trace_contents_never_become_markup_or_code,
        view::page::pages_support_themes_and_window_sizes,
        view::page::omitted_events_are_reported,
        view::page::the_table_shows_the_state_at_the_cursor,
        view::page::lost_messages_end_in_a_cross,
        view::page::a_killed_leader_is_shown_as_down_until_it_restarts,
        view::page::tracing_logs_have_named_lanes_and_arrows,
        view::protocol::calls_are_named_and_can_be_filtered,
        view::questions::the_summary_comes_first_and_leads_to_events,
        view::questions::a_page_says_why_a_server_did_not_become_the_leader,
        view::questions::a_page_says_what_happened_to_a_put,
        view::questions::a_page_shows_where_two_runs_differ,
        view::questions::search_takes_words_ids_and_times,
        view::questions::a_link_restores_the_selection_and_the_filters,
        view::questions::crosses_and_labels_stay_clear_of_other_lanes,
        view::questions::many_clients_get_a_row_each_with_the_counterexample_first,
        view::questions::the_bars_of_a_long_run_have_complete_labels,
        view::questions::the_side_panel_has_no_json_digests_or_backticks,
        view::shards::the_page_shows_the_groups_and_highlights_the_failing_shard,
        view::shards::a_long_layout_is_drawn_completely,
        view::shards::the_story_of_a_shard_lists_each_entry_once,
        view::steps::a_page_names_steps_by_their_files_and_lines,
        view::shiviz::every_record_is_in_the_log_with_a_correct_clock,
        view::shiviz::the_expression_matches_every_record_in_a_browser,
    ])
}
