//! Keys and values with arbitrary bytes, and destinations other than regular files: pipes and
//! standard output.

use super::command::{Kv, negative_result};
use kv_cluster::backup;
use kv_fixture::Cluster;
use std::fs::{self, File};
use std::io::{Cursor, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns all byte values from 0 to 255, a sequence that is not valid UTF-8.
fn every_byte() -> Vec<u8> {
    (0..=u8::MAX).collect()
}

/// Runs `kv`, which must succeed, and returns its exact output.
fn kv(cluster: &Cluster, arguments: &[&[u8]], input: &[u8]) -> Vec<u8> {
    let mut command = cluster.kv_command(&[]);
    command.args(arguments.iter().map(|bytes| std::ffi::OsStr::from_bytes(bytes)));
    let mut process = command.stdin(Stdio::piped()).spawn().expect("kv starts");
    process
        .stdin
        .take()
        .expect("the stream is piped")
        .write_all(input)
        .expect("kv reads its input");
    let output = process.wait_with_output().expect("kv exits");
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

pub(crate) fn keys_and_values_can_be_arbitrary_bytes(cluster: &mut Cluster) {
    let key = &b"b/\xff\xfe"[..];
    let value = every_byte();
    kv(cluster, &[b"put", key, b"-"], &value);
    kv(cluster, &[b"put", b"b/empty", b""], b"");
    kv(cluster, &[b"put", b"b/text", b"\xe4"], b"");
    assert_eq!(kv(cluster, &[b"get", b"--raw", key], b""), value);
    assert_eq!(kv(cluster, &[b"get", b"--raw", b"b/text"], b""), b"\xe4");
    assert_eq!(kv(cluster, &[b"get", b"b/empty"], b""), b"\n");
    assert!(
        cluster
            .ok(&["get", "b/text", "--json"])
            .starts_with(r#"{"key":"b/text","valueBase64":"5A==","#)
    );
    let listing = cluster.ok(&["list", "b/"]);
    assert!(listing.starts_with("b/empty\t\nb/text\t\\xe4\nb/\\xff\\xfe\t\\u{0}"), "{listing}");
    assert!(
        cluster.ok(&["list", "--json"]).contains(r#"{"keyBase64":"Yi///g==","valueBase64":"AAEC"#)
    );

    // An empty value is not a missing key.
    assert_eq!(
        cluster.kv(&["cas", "b/empty", "", "mine"], ""),
        negative_result("\"b/empty\" already exists; nothing was changed")
    );
    kv(cluster, &[b"cas", b"b/text", b"\xe4", b""], b"");
    assert_eq!(cluster.ok(&["get", "--raw", "b/text"]), "");
    kv(cluster, &[b"append", key, b"\x80"], b"");
    assert_eq!(kv(cluster, &[b"get", b"--raw", key], b""), [&value[..], b"\x80"].concat());

    let before = cluster.ok(&["list", "--json"]);
    cluster.ok(&["export", "all.json"]);
    cluster.ok(&["delete", "", "--prefix"]);
    cluster.ok(&["import", "all.json"]);
    assert_eq!(cluster.ok(&["list", "--json"]), before);
    kv(cluster, &[b"delete", key], b"");
    assert_eq!(cluster.ok(&["list"]).lines().count(), 2);
}

pub(crate) fn large_values_are_listed_watched_exported_and_imported(cluster: &mut Cluster) {
    let large_value = "x".repeat(1_500_000);
    let first_revision = cluster.revision() + 1;
    // Together, these values exceed the message size limit.
    for n in 0..12 {
        assert_eq!(
            cluster.kv(&["put", &format!("k{n:02}"), "-"], &large_value),
            (0, String::new(), String::new())
        );
    }
    cluster.ok(&["append", "k00", "y"]);
    let line = format!("k11\t{large_value}");
    let listing = cluster.ok(&["list"]);
    assert!(listing.lines().count() == 12 && listing.lines().last() == Some(&line));
    cluster.ok(&["export", "all.json"]);
    cluster.ok(&["delete", "", "--prefix"]);
    assert_eq!(cluster.kv(&["import", "all.json"], "").2, "imported 12 keys from all.json\n");
    assert_eq!(cluster.ok(&["get", "--raw", "k00"]), large_value + "y");

    let mut watcher =
        cluster.start_kv(&["watch", "", "--prefix", "--rev", &first_revision.to_string()]);
    let mut received = vec![0; 20_000_000];
    watcher
        .stdout
        .take()
        .expect("the stream is piped")
        .read_exact(&mut received)
        .expect("all events arrive");
    watcher.kill().and_then(|()| watcher.wait()).expect("kv is running");
}

pub(crate) fn special_files_are_written_to_and_never_replaced(cluster: &mut Cluster) {
    cluster.ok(&["put", "k", "1"]);
    let output = kv(cluster, &[b"backup", b"-"], b"");
    assert!(backup::open(Cursor::new(output)).is_ok());
    assert!(cluster.ok(&["export", "-"]).ends_with("\n\"k\":\"1\"\n}}\n"));

    let path_of = |name: &str| cluster.folder().join(name);
    assert!(
        Command::new("mkfifo")
            .arg(path_of("pipe"))
            .status()
            .expect("mkfifo is available")
            .success()
    );
    for command in ["backup", "export"] {
        let pipe = path_of("pipe");
        let reader = std::thread::spawn(move || fs::read(pipe).expect("the pipe is readable"));
        kv(cluster, &[command.as_bytes(), b"pipe"], b"");
        assert!(reader.join().expect("the reader exits").len() > 10, "{command}");
    }
    assert!(fs::metadata(path_of("pipe")).expect("the file exists").file_type().is_fifo());

    // Commands that overlap must not share a temporary file, or one would publish the other's.
    for command in ["backup", "export"] {
        fs::write(path_of("both.part"), "unfinished").expect("the file is written");
        kv(cluster, &[command.as_bytes(), b"both"], b"");
        assert!(path_of("both.part").exists(), "{command}");
    }

    // The export replaces the target of a symbolic link, not the link itself.
    fs::write(path_of("today"), "old").expect("the file is written");
    std::os::unix::fs::symlink("today", path_of("latest")).expect("a link");
    cluster.ok(&["export", path_of("latest").to_str().expect("the path is valid UTF-8")]);
    assert_eq!(fs::read_link(path_of("latest")).expect("the link exists"), Path::new("today"));
    assert!(fs::read_to_string(path_of("today")).expect("the file exists").contains("\"k\":\"1\""));
}

pub(crate) fn backup_fails_if_the_reader_exits_early(cluster: &mut Cluster) {
    let large_value = "x".repeat(1_000_000);
    assert_eq!(cluster.kv(&["put", "k", "-"], &large_value).0, 0);
    for command in ["backup", "export"] {
        let mut kv = cluster.start_kv(&[command, "-"]);
        drop(kv.stdout.take());
        let output = kv.wait_with_output().expect("kv exits");
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            output.status.code() == Some(2) && stderr.contains("cannot write standard output"),
            "{stderr}"
        );
    }
    // A full disk is an error, too.
    if File::options().write(true).open("/dev/full").is_ok() {
        assert_eq!(cluster.kv(&["backup", "/dev/full"], "").0, 2);
    }
}
