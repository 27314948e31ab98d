//! The commands that work on a real data directory.

use kv_cluster::protocol::Consistency;
use kv_fixture::{Cluster, block_on};
use kv_node::{ServerThread, Settings, adopt, last_entry, recover, restore};
use kvclient::Patience;
use labrpc::context;
use std::fs;

/// Returns the settings for a copy of the server's files.
fn copy(cluster: &Cluster, name: &str) -> Settings {
    let data = cluster.folder().join(name);
    fs::create_dir(&data).expect("the directory does not exist yet");
    for file in fs::read_dir(cluster.data(1)).expect("the directory exists").flatten() {
        fs::copy(file.path(), data.join(file.file_name())).expect("the file can be copied");
    }
    Settings { data, ..cluster.settings(1) }
}

#[test]
fn data_directory_can_be_recovered_adopted_and_restored() {
    let mut cluster = Cluster::new(1);
    let settings = cluster.settings(1);
    let error = recover(&settings).expect_err("the directory is empty").to_string();
    assert!(error.contains("nothing to recover"), "{error}");
    assert!(!settings.data.exists());

    cluster.start_node(1);
    let mut backup = Vec::new();
    let mut cursor = None;
    block_on(async {
        let mut client =
            cluster.client().client(Patience::default()).await.expect("the server answers");
        for key in ["a", "b", "c"] {
            client.put(key, "x").await.expect("the write succeeds");
        }
        let node = cluster.node(1).client();
        while let Some(part) =
            node.backup(context(), cursor).await.expect("it runs").expect("it has a store")
        {
            cursor = Some((part.number, cursor.map_or(1, |(_, count)| count + 1)));
            backup.extend(part.bytes);
        }
    });
    assert!(recover(&settings).is_err(), "the server is running");
    cluster.stop(1);

    // Looking at the original or at its copy does not count as a start.
    last_entry(&settings).expect("the server is stopped");
    let copy_settings = copy(&cluster, "copy");
    last_entry(&copy_settings).expect("the copy is complete");
    let error = ServerThread::start(copy_settings.clone())
        .err()
        .expect("the server refuses the directory")
        .to_string();
    assert!(error.contains("is a copy") && error.contains("kvserver adopt"), "{error}");
    adopt(&copy_settings).expect("the copy is complete");
    assert!(adopt(&settings).is_err_and(|error| error.to_string().contains("is not a copy")));

    let (term, last) = last_entry(&settings).expect("the server is stopped");
    assert!(term >= 1 && last > 3);
    assert_eq!(recover(&settings).expect("the server is stopped").last_index, last);

    fs::remove_dir_all(&settings.data).expect("the directory can be deleted");
    assert_eq!(restore(&settings, &*backup).expect("the data directory is empty"), 3);
    // Operators may have stored other files in the directory.
    let unrelated_path = settings.data.join("restored-backup-of-monday");
    fs::create_dir(&unrelated_path).expect("the directory can be created");
    cluster.start_node(1);
    cluster.wait_until_ready();
    let read =
        block_on(cluster.node(1).client().read(context(), "c".to_owned(), Consistency::Strong));
    assert_eq!(read.expect("the server is running").expect("it leads").value, "x");
    assert!(unrelated_path.exists());
}
