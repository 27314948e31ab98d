//! Generates the manual's reference for the settings, and checks that it is current.

use raftlab_kvserver::{SETTINGS, Setting};

const INTRODUCTION: &str = "\
# Settings

<!-- Generated from kvserver/program/src/settings/table.rs: RAFTLAB_UPDATE_GOLDEN=1 cargo test -p raftlab-kvserver reference -->

Each setting has one name. `raft.heartbeat` is `raft: {heartbeat: 50ms}` in the [configuration file](install.md#configuration),
`KVSERVER_RAFT_HEARTBEAT` in the environment, and `--raft-heartbeat` on the command line. Durations and sizes have a unit, such as `300ms`
or `64MiB`, and addresses have a port.

| setting | default | description |
|---|---|---|
";

#[test]
fn settings_page_is_up_to_date() {
    let rows = SETTINGS.map(|Setting { name, default, help, .. }| {
        let default = if default.is_empty() { String::new() } else { format!("`{default}`") };
        format!("| `{name}` | {default} | {help} |\n")
    });
    testkit::assert_golden("../manual/settings.md", &(INTRODUCTION.to_owned() + &rows.concat()));
}
