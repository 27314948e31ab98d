//! The client for Rust programs, used outside a `LocalSet`.

use super::command::{Kv, run, start_three_servers};
use super::lost_response::start_lossy_proxy;
use kv_cluster::client::*;
use kv_fixture::Cluster;
use std::fs;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Runs a future on a plain runtime. It must be `Send`, as for `tokio::spawn`.
fn wait<T>(future: impl Future<Output = T> + Send) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let limited = async { tokio::time::timeout(Duration::from_secs(60), future).await };
    runtime.expect("a runtime").block_on(limited).expect("the request ends")
}

fn with_timeout(seconds: u64) -> Options {
    Options { timeout: Duration::from_secs(seconds), ..Options::default() }
}

fn refused(error: impl Into<CommandError>) -> Error {
    Cause::Refused(error.into()).into()
}

#[test]
fn keys_transactions_and_leases() -> Result<(), Error> {
    let cluster = Cluster::start(1);
    let client = wait(Client::connect([cluster.address(1)]))?;
    std::thread::scope(|scope| {
        for byte in [0, 1, 255] {
            let client = &client;
            scope.spawn(move || wait(client.put([b'k', byte], vec![byte])).expect("a write"));
        }
    });
    assert_eq!(wait(client.get(b"k\xff"))?.map(|pair| pair.value), Some(b"\xff".into()));
    assert_eq!(wait(client.get_prefix(""))?.pairs.len(), 3);
    let page = wait(client.range(Read { limit: Some(2), ..Read::of(Keys::all()) }))?;
    assert_eq!((page.pairs.len(), page.more, page.count), (2, true, 3));
    assert!(wait(client.delete(b"k\0"))? && !wait(client.delete(b"k\0"))?);
    assert_eq!(wait(client.delete_range(Keys::with_prefix(b"k")))?, 2);

    let absent =
        Compare { keys: Keys::One("t".into()), is: Relation::Equal, to: Operand::Version(0) };
    let success = vec![Operation::Put(Put::new("t", "1"))];
    let create = Txn { compare: vec![absent], success, failure: Vec::new() };
    assert_eq!(wait(client.txn(create.clone()))?.results, [Done::Put(None)]);
    assert!(!wait(client.txn(create))?.succeeded);

    // Of two equal leases, only the one that is kept alive remains, although it is older.
    let kept = wait(client.grant(4))?;
    wait(client.put_with_lease("kept", "", kept))?;
    let expiring = wait(client.grant(4))?;
    let revision = wait(client.put_with_lease("expiring", "", expiring))?;
    let mut watch = wait(client.watch(Keys::all(), Some(revision + 1)))?;
    let revoke_later = async {
        assert_eq!(watch.next().await?.key(), &"expiring".into());
        client.revoke(kept).await
    };
    let ends = wait(futures::future::join(client.keep_alive(kept), revoke_later));
    assert_eq!(ends, (refused(CommandError::NoLease), Ok(())));
    assert_eq!(wait(client.get("kept"))?, None);
    assert_eq!(wait(client.renew(expiring)), Err(refused(CommandError::NoLease)));
    Ok(())
}

#[test]
fn a_watch_outlives_its_client_and_its_server() -> Result<(), Error> {
    let mut cluster = start_three_servers(|_| {});
    let client = wait(Client::connect_with(cluster.members.values(), with_timeout(30)))?;
    let old = wait(client.put("old", ""))?;
    wait(client.put("old", ""))?;
    cluster.ok(&["compact"]);
    let compacted = wait(client.watch(Keys::all(), Some(old)));
    assert_eq!(compacted.err(), Some(refused(CommandError::Compacted(old + 1))));

    let mut watch = wait(client.watch(Keys::all(), None))?;
    drop(client);
    cluster.ok(&["put", "a", ""]);
    cluster.kill(1);
    cluster.ok(&["put", "b", "", "--timeout=30s"]);
    for key in ["a", "b"] {
        assert_eq!(wait(watch.next())?.key(), &key.into());
    }
    Ok(())
}

#[test]
fn errors_say_whether_a_write_may_be_applied() -> Result<(), Error> {
    let mut cluster = Cluster::start(1);
    let direct = cluster.address(1).to_string();
    let lossy = start_lossy_proxy(&direct, "lost", &Arc::new(Mutex::new(Some(Vec::new()))));
    let client = wait(Client::connect_with([&lossy, &direct], with_timeout(3)))?;
    let reader = wait(Client::connect_with([&direct], with_timeout(3)))?;

    // The first write is not repeated, and the second avoids the address that did not respond.
    assert_eq!(wait(client.put("lost", "1")), Err(Error::OutcomeUnknown));
    wait(client.put("lost", "2"))?;
    assert_eq!(wait(reader.get("lost"))?.map(|pair| pair.version), Some(2));

    assert_eq!(wait(client.put("", "")), Err(refused(CommandError::NoKey)));
    let huge = wait(client.put("k", vec![0; 20 << 20]));
    assert!(matches!(huge, Err(Error::NotApplied(Cause::Invalid(_)))), "{huge:?}");

    cluster.stop(1);
    for error in [wait(reader.get("k")).err(), wait(reader.put("k", "")).err()] {
        assert!(matches!(error, Some(Error::NotApplied(Cause::Unavailable(_)))), "{error:?}");
    }
    Ok(())
}

#[test]
fn certificates_and_passwords() -> Result<(), Error> {
    let mut cluster = Cluster::new(1);
    let folder = cluster.folder().to_owned();
    let address = cluster.address(1);
    assert_eq!(run(&folder, &["tls", "init", "c", "s1"], "").0, 0);
    let files = |name: &str| Files {
        authority: folder.join("c/ca.pem"),
        certificate: folder.join(format!("c/{name}.pem")),
        key: folder.join(format!("c/{name}-key.pem")),
    };
    cluster.start_node_with(1, |settings| settings.tls = Some(files("s1")));
    let connect = |files, password: Option<&str>| {
        let credentials =
            password.map(|text| Credentials::Password("web".into(), Secret(text.into())));
        let tls = Some(Tls::open(files).expect("the files are valid"));
        wait(Client::connect_with([address], Options { tls, credentials, ..with_timeout(30) }))
    };
    let kv = |line: &str| {
        let line = format!("--tls c --servers {address} {line}");
        let (code, _, error) = run(&folder, &line.split(' ').collect::<Vec<_>>(), "pw\n");
        assert_eq!(code, 0, "{line}: {error}");
    };

    wait(connect(files("kv"), None)?.put("a", ""))?;
    kv("user add root --role root");
    kv("role add web");
    kv("role grant web read a");
    kv("user add web --role web");
    kv("auth enable");

    let only_ca = Files { certificate: "".into(), key: "".into(), ..files("kv") };
    let wrong = connect(only_ca.clone(), Some("wrong"));
    assert!(matches!(wrong, Err(Error::NotApplied(Cause::Invalid(_)))), "{wrong:?}");
    let client = connect(only_ca, Some("pw"))?;
    assert!(wait(client.get("a"))?.is_some());
    assert_eq!(wait(client.get("b")), Err(refused(AuthError::PermissionDenied)));
    assert_eq!(wait(client.put("a", "")), Err(refused(AuthError::PermissionDenied)));

    let mut watch = wait(client.watch(Keys::One("a".into()), None))?;
    kv("--user root:pw user delete web");
    let end = wait(watch.next());
    assert!(end.is_err() && wait(watch.next()) == end, "{end:?}");
    Ok(())
}

/// Returns the contents of a page's code blocks in this language.
fn code_blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    page.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix(language)).collect()
}

/// Runs the page's first example, and compiles the others.
#[test]
fn the_rust_examples_work_outside_the_checkout() -> std::io::Result<()> {
    let root = testkit::workspace_root();
    let cluster = start_three_servers(|_| {});
    let mut page = fs::read_to_string(root.join("kvserver/manual/rust.md"))?;
    page = page.replace("../raftlab", &root.display().to_string());
    for server in 1..=3 {
        page =
            page.replace(&format!("127.0.0.1:700{server}"), &cluster.address(server).to_string());
    }

    let project = tempfile::tempdir()?;
    let project = project.path();
    let package = "[package]\nname = \"example\"\nedition = \"2024\"\n";
    fs::write(project.join("Cargo.toml"), [package, code_blocks(&page, "toml")[0]].concat())?;
    let examples = code_blocks(&page, "rust");
    let mut source = examples[0].to_owned();
    for (number, example) in examples.iter().enumerate().skip(1) {
        source += &format!("#[allow(dead_code)] mod example{number} {{{example}}}\n");
    }
    fs::create_dir(project.join("src"))?;
    fs::write(project.join("src/main.rs"), source)?;

    let output =
        Command::new(env!("CARGO")).args(["run", "--quiet"]).current_dir(project).output()?;
    assert_eq!(output.stdout, b"hello\n", "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
