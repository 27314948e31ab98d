//! Runs the `kv` command against real servers in this process. Each test here is a list of checks
//! that share a cluster.

mod backup;
#[cfg(unix)]
mod bytes;
mod command;
#[cfg(target_os = "linux")]
mod every_command;
mod history;
mod import;
mod keys;
mod leases;
mod lock;
mod lost_response;
#[cfg(unix)]
mod restart;
mod rotation;
mod rust_client;
#[cfg(target_os = "linux")]
mod several_items;
mod status;
mod tls;
mod unresponsive;
mod users;

use command::{Kv, start_three_servers};
use kv_fixture::Cluster;
use std::fs;

/// Runs checks one after the other. Each finds three ready servers without keys or leases, and
/// `below` empty.
fn run_on_shared_cluster(mut cluster: Cluster, checks: &[fn(&mut Cluster)]) {
    checks[0](&mut cluster);
    for check in &checks[1..] {
        for server in 1..=3 {
            if !cluster.is_running(server) {
                cluster.start_node(server);
            }
        }
        cluster.wait_until_ready();
        for lease in
            cluster.ok(&["lease", "list"]).lines().filter_map(|line| line.split('\t').next())
        {
            // This fails if the lease has just expired.
            cluster.kv(&["lease", "revoke", lease], "");
        }
        cluster.ok(&["delete", "", "--prefix"]);
        let subfolder = cluster.folder().join("below");
        fs::remove_dir_all(&subfolder)
            .and_then(|()| fs::create_dir(&subfolder))
            .expect("the directory is writable");
        check(&mut cluster);
    }
}

#[test]
fn reads_and_writes() {
    run_on_shared_cluster(
        start_three_servers(|_| {}),
        &[
            keys::consecutive_writes_use_one_session,
            keys::keys_are_written_read_and_listed,
            keys::a_transaction_checks_its_conditions_first,
            keys::unused_options_are_reported,
            keys::load_writes_results_and_history,
            lost_response::retried_import_does_not_undo_newer_writes,
            lost_response::a_write_needs_one_response_after_the_handshake,
            lost_response::a_single_write_is_retried_on_another_member_and_applied_once,
            leases::keys_are_deleted_when_their_lease_expires,
            leases::a_lease_is_kept_alive_until_it_is_revoked,
            leases::services_are_registered_until_their_lease_expires,
        ],
    );
}

#[test]
fn exports_and_imports() {
    run_on_shared_cluster(
        start_three_servers(|_| {}),
        &[
            import::files_are_exported_and_imported_completely,
            import::invalid_files_are_not_partially_imported,
            import::a_failed_import_ends_before_its_input,
            import::files_of_other_formats_are_not_imported,
            import::binary_and_empty_values_are_exported_and_imported,
            history::a_deletion_is_undone_by_importing_the_revision_before_it,
            #[cfg(unix)]
            bytes::keys_and_values_can_be_arbitrary_bytes,
            #[cfg(unix)]
            bytes::large_values_are_listed_watched_exported_and_imported,
            #[cfg(unix)]
            bytes::special_files_are_written_to_and_never_replaced,
            #[cfg(unix)]
            bytes::backup_fails_if_the_reader_exits_early,
        ],
    );
}

#[test]
fn locks_and_elections() {
    run_on_shared_cluster(
        start_three_servers(|_| {}),
        &[
            lock::locks_are_mutually_exclusive,
            lock::losing_a_lock_or_leadership_ends_the_command,
            lock::waiter_fails_if_removed_from_the_queue,
            lock::lock_timeout_differs_from_cluster_failure,
        ],
    );
}

#[cfg(target_os = "linux")]
#[test]
fn commands_under_locks() {
    run_on_shared_cluster(
        start_three_servers(|_| {}),
        &[
            lock::no_process_of_a_command_outlives_its_lock,
            lock::commands_ignoring_sigterm_end_before_the_lease_expires,
            lock::exit_codes_survive_an_ignored_sigchld,
            lock::nothing_outlives_a_killed_process_group,
            lock::a_command_starts_only_after_its_guard_has_left_the_process_group,
            lock::terminal_is_restored_after_a_command_is_killed,
        ],
    );
}

#[test]
fn status_and_membership() {
    run_on_shared_cluster(
        start_three_servers(|_| {}),
        &[
            status::leadership_is_transferred_on_request_and_before_shutdown,
            status::status_shows_failed_servers_and_remaining_tolerance,
            status::the_quota_of_a_stopped_server_is_reported,
            status::member_with_a_duplicate_address_is_not_ready,
            status::reinstalled_server_is_not_counted_until_it_is_replaced,
        ],
    );
}

#[test]
fn restarts() {
    run_on_shared_cluster(
        start_three_servers(|_| {}),
        &[
            #[cfg(unix)]
            restart::servers_are_restarted_one_at_a_time,
            #[cfg(unix)]
            restart::the_first_failure_ends_the_restart,
            #[cfg(unix)]
            restart::a_watch_survives_a_full_cluster_restart,
            lost_response::a_failed_first_attempt_does_not_change_the_result,
            unresponsive::unresponsive_servers_do_not_block_requests,
            history::old_revisions_are_compacted_by_count_or_age,
        ],
    );
}

#[test]
fn users_and_roles() {
    run_on_shared_cluster(
        start_three_servers(|_| {}),
        &[
            users::clients_with_a_password_continue_when_authentication_is_enabled,
            users::every_valid_user_name_can_log_in,
            users::role_permissions_are_enforced,
        ],
    );
}

#[test]
fn backups() {
    run_on_shared_cluster(
        start_three_servers(|settings| settings.trace = Some(settings.data.join("trace"))),
        &[
            #[cfg(unix)]
            backup::data_files_are_readable_only_by_the_owner,
            backup::restoring_a_backup_restores_the_complete_store,
        ],
    );
}
