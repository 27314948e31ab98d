//! Certificates created by `kv tls`.

use super::command::{negative_result, run};
use kv_cluster::Files;
use kv_cluster::certificates::{Holder, current_year, is_due, make};
use kv_fixture::Cluster;

#[test]
fn certificates_are_created_and_renewed() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let kv = |arguments: &[&str]| run(folder.path(), arguments, "");
    let (code, _, stderr) = kv(&["tls", "init", "c", "s1", "s2=10.0.0.2"]);
    assert_eq!(code, 0, "{stderr}");
    assert!(stderr.ends_with("To add an address: kv tls renew c s1=ADDRESS\n"), "{stderr}");
    assert_eq!(kv(&["tls", "renew", "c", "s1=10.0.0.1"]).1, "c/s1.pem\n");
    assert_eq!(kv(&["tls", "renew", "c"]).1, "c/kv.pem\nc/s1.pem\nc/s2.pem\n");
    for (arguments, expected_error) in [
        (&["tls", "init", "c", "s1"][..], "run `kv tls renew c s1`"),
        (
            &["tls", "renew", "c", "s3"],
            "no certificate for s3 in c. To create it, run `kv tls init c s3`",
        ),
        (&["tls", "init", "c", "s3=10.0.0.3:7001"], "invalid host `10.0.0.3:7001`"),
        (&["tls", "init", "c", "s3=kv3,s4=kv4"], "invalid host `s4=kv4`"),
        (&["tls", "renew", "c", "s1=10.0.0.300"], "invalid host `10.0.0.300`"),
    ] {
        let (code, _, stderr) = kv(arguments);
        assert!(code == 2 && stderr.contains(expected_error), "{stderr}");
    }
}

#[test]
fn renewed_certificates_do_not_outlast_their_authority() {
    for age in [9, 11] {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let server = Holder { name: "s1".to_owned(), server: true, hosts: Vec::new() };
        make(folder.path(), &[server], current_year() - age).expect("the files are written");
        let (code, _, stderr) = run(folder.path(), &["tls", "renew", "."], "");
        assert_eq!(code, 0, "{stderr}");
        assert!(!is_due(&folder.path().join("ca.pem"), current_year()).expect("a certificate"));
    }
}

#[test]
fn missing_certificates_are_reported_clearly() {
    let mut cluster = Cluster::start(1);
    let folder = cluster.folder().to_owned();
    let address = cluster.address(1).to_string();
    let get = |options: &[&str]| {
        run(&folder, &[&["get", "k", "--servers", &address], options].concat(), "")
    };
    let assert_refused = |options: &[&str], expected_error: &str| {
        let (code, _, error) = get(&[options, &["--timeout", "2s"]].concat());
        assert!(code == 3 && error.contains(expected_error), "{error}");
    };
    for name in ["c", "other"] {
        assert_eq!(run(&folder, &["tls", "init", name, "s1"], "").0, 0);
    }
    assert_eq!(get(&[]), negative_result("key not found: \"k\""));
    assert_refused(&["--tls", "c"], "It may not have a certificate");

    let path_of = |name: &str| folder.join("c").join(name);
    let files = Files {
        authority: path_of("ca.pem"),
        certificate: path_of("s1.pem"),
        key: path_of("s1-key.pem"),
    };
    cluster.stop(1);
    cluster.start_node_with(1, |settings| settings.tls = Some(files));
    assert_eq!(get(&["--tls", "c"]), negative_result("key not found: \"k\""));
    assert_refused(&[], "the server requires TLS, but no certificate is configured");
    let export =
        ["export", "saved.json", "--consistency=stale", "--timeout=1s", "--servers", &address];
    let (code, _, error) = run(&folder, &export, "");
    assert!(code == 3 && error.starts_with("error: nothing was exported: "), "{error}");
    assert!(!folder.join("saved.json").exists());
    // Use another cluster's files: first all of them, then its certificate with this cluster's CA.
    assert_refused(
        &["--tls", "other"],
        "certificate was issued by an unknown certificate authority",
    );
    std::fs::copy(path_of("ca.pem"), folder.join("other/ca.pem")).expect("the file is replaced");
    assert_refused(&["--tls", "other"], "the server rejected the client certificate");
}
