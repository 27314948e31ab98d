//! Certificates created by `kv tls`.

use crate::run;
use kv_cluster::Files;
use kv_node::{Node, Settings};
use labrpc::process::free_addresses;
use raftlab_types::Server;
use std::collections::BTreeMap;

#[test]
fn certificates_are_created_and_renewed() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let kv = |arguments: &[&str]| run(folder.path(), arguments, "");
    let (code, _, said) = kv(&["tls", "init", "c", "s1", "s2=10.0.0.2"]);
    assert_eq!(code, 0, "{said}");
    assert!(said.ends_with("To add an address: kv tls renew c s1=ADDRESS\n"), "{said}");
    assert_eq!(kv(&["tls", "renew", "c", "s1=10.0.0.1"]).1, "c/s1.pem\n");
    assert_eq!(kv(&["tls", "renew", "c"]).1, "c/kv.pem\nc/s1.pem\nc/s2.pem\n");
    for (arguments, why) in [
        (&["tls", "init", "c", "s1"][..], "run `kv tls renew`"),
        (&["tls", "renew", "c", "s3"], "no certificate for s3 in c. To create it, run `kv tls init`"),
        (&["tls", "init", "c", "s3=10.0.0.3:7001"], "invalid host `10.0.0.3:7001`"),
    ] {
        let (code, _, said) = kv(arguments);
        assert!(code == 2 && said.contains(why), "{said}");
    }
}

#[test]
fn missing_certificates_are_reported_clearly() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    assert_eq!(run(folder.path(), &["tls", "init", "c", "s1"], "").0, 0);
    let file = |name: &str| folder.path().join("c").join(name);
    let files = Files { authority: file("ca.pem"), certificate: file("s1.pem"), key: file("s1-key.pem") };
    let start = |name: &str, tls: Option<Files>| {
        let free = free_addresses(1).expect("a port")[0];
        let members = BTreeMap::from([(Server(1), free.to_string())]);
        let settings = Settings::new("test", Server(1), members, folder.path().join(name));
        (Node::start(Settings { tls, ..settings }).expect("the server starts"), free.to_string())
    };
    let ((_with, encrypted), (_without, plain)) = (start("with", Some(files)), start("without", None));
    let get = |arguments: &[&str]| {
        let (code, _, said) = run(folder.path(), &[&["get", "k", "--timeout", "2s"], arguments].concat(), "");
        (code, said)
    };
    assert_eq!(get(&["--servers", &encrypted, "--tls", "c"]), (1, "key not found: \"k\"\n".to_owned()));
    assert_eq!(get(&["--servers", &plain]), (1, "key not found: \"k\"\n".to_owned()));
    let (code, said) = get(&["--servers", &encrypted]);
    assert!(
        code == 3 && said.contains("the server requires TLS, but no certificate is configured"),
        "{said}"
    );
    let (code, said) = get(&["--servers", &plain, "--tls", "c"]);
    assert!(code == 3 && said.contains("It may not have a certificate"), "{said}");
    // Use another cluster's files: first all of them, then its certificate with this cluster's CA.
    assert_eq!(run(folder.path(), &["tls", "init", "other", "s1"], "").0, 0);
    let (code, said) = get(&["--servers", &encrypted, "--tls", "other"]);
    assert!(
        code == 3 && said.contains("certificate was issued by an unknown certificate authority"),
        "{said}"
    );
    std::fs::copy(file("ca.pem"), folder.path().join("other/ca.pem")).expect("the file is replaced");
    let (code, said) = get(&["--servers", &encrypted, "--tls", "other"]);
    assert!(code == 3 && said.contains("the server rejected the client certificate"), "{said}");
}
