//! Short runs with real servers, one for each kind of fault.

#[cfg(target_os = "linux")]
mod machine;
#[cfg(target_os = "linux")]
mod runs;

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    let mut tests = testkit::tests![
        runs::kills_partitions_and_pauses_lose_no_data,
        runs::a_requested_fault_waits_for_an_earlier_one,
        runs::a_survivor_that_has_just_started_is_recovered,
        runs::no_server_outlives_a_run_that_is_stopped_or_killed,
        machine::partitioned_hosts_are_unreachable_until_the_fault_ends,
        machine::a_full_disk_has_space_again_after_it_is_cleared,
    ];
    for kind in <chaos::Kind as clap::ValueEnum>::value_variants().iter().copied() {
        tests.push((
            format!("runs::survives_{kind}").replace('-', "_"),
            Box::new(move || runs::assert_survives(kind)),
        ));
    }
    testkit::run(tests)
}

#[cfg(not(target_os = "linux"))]
fn main() {}
