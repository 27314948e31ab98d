//! Issues certificates from CAs that `openssl` has created, and verifies them with `openssl`.

use kv_cluster::certificates::{Holder, current_year, holders, keep_current, make, renew};
use kv_cluster::tls::Authority;
use kv_cluster::{Files, Tls};
use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};
use tempfile::TempDir;

fn main() -> ExitCode {
    testkit::run(testkit::tests![
        an_external_ca_issues_and_renews_with_a_key_in_any_format,
        a_renewal_keeps_the_whole_subject_and_all_names,
        a_ca_that_cannot_issue_a_valid_certificate_replaces_nothing
    ])
}

/// Runs a command line, which must succeed, and returns its output.
fn openssl(folder: &Path, line: &str) -> String {
    let mut command = Command::new(testkit::program("openssl"));
    let output =
        command.args(line.split_whitespace()).current_dir(folder).output().expect("openssl starts");
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Returns a directory with a CA, and a certificate for s1 and the user ann in `node.pem`.
fn external_ca_folder(create_key: &str, extension: &str) -> TempDir {
    let folder = tempfile::tempdir().expect("a directory");
    let names = "subjectAltName=DNS:s1.server.raftlab,DNS:server.raftlab,IP:10.0.0.1,\
                 URI:spiffe://corp.example/ann,email:ann@corp.example";
    fs::write(folder.path().join("names"), names).expect("the directory is writable");
    for line in [
        &create_key.replace("FILE", "ca-key.pem"),
        &format!(
            "req -x509 -key ca-key.pem -out ca.pem -subj /DC=example/DC=corp/OU=a/OU=b/CN=Issuer \
             {extension}"
        ),
        &create_key.replace("FILE", "node-key.pem"),
        "req -new -key node-key.pem -subj /O=staff/O=admins/CN=ann -out request",
        "x509 -req -in request -CA ca.pem -CAkey ca-key.pem -set_serial 2 -extfile names -out \
         node.pem",
    ] {
        openssl(folder.path(), line);
    }
    folder
}

const CREATE_SEC1_KEY: &str = "ecparam -genkey -name secp384r1 -out FILE";

fn an_external_ca_issues_and_renews_with_a_key_in_any_format() {
    for create_key in [
        "genrsa -traditional -out FILE 2048",
        CREATE_SEC1_KEY,
        "genpkey -algorithm ed25519 -out FILE",
    ] {
        let folder = external_ca_folder(create_key, "");
        let year = current_year();
        let path = folder.path();
        let path_of = |name| folder.path().join(name);
        let authority = fs::read(path_of("ca.pem")).expect("the file exists");
        renew(path, &holders(path).expect("the files are readable"), year)
            .expect("the key is usable");
        let client = [Holder { name: "bob".to_owned(), server: false, hosts: Vec::new() }];
        make(path, &client, year).expect("the key is usable");
        openssl(path, "verify -CAfile ca.pem -purpose sslclient node.pem bob.pem");
        assert!(openssl(path, "x509 -in node.pem -noout -subject").ends_with("ann\n"));
        let files = Files {
            authority: path_of("ca.pem"),
            certificate: path_of("node.pem"),
            key: path_of("node-key.pem"),
        };
        Tls::open(files).expect("the files match").check_server("s1").expect("the names are kept");

        keep_current(path, &client, year).expect("the files are usable");
        assert_eq!(fs::read(path_of("ca.pem")).expect("the file exists"), authority);
        let authority =
            Authority::open(&path_of("ca.pem"), &path_of("ca-key.pem")).expect("the files match");
        assert!(authority.shareable_key().is_none());
    }
}

/// Other services may authorize by these: Kubernetes by `O=`, and service meshes by the URI.
fn a_renewal_keeps_the_whole_subject_and_all_names() {
    let folder = external_ca_folder(CREATE_SEC1_KEY, "");
    let path = folder.path();
    let subject = openssl(path, "x509 -in node.pem -noout -subject");
    let check_names = || {
        assert_eq!(openssl(path, "x509 -in node.pem -noout -subject"), subject);
        let names = openssl(path, "x509 -in node.pem -noout -ext subjectAltName");
        for name in ["10.0.0.1", "URI:spiffe://corp.example/ann", "email:ann@corp.example"] {
            assert!(names.contains(name), "{names}");
        }
    };

    renew(path, &holders(path).expect("the files are readable"), current_year())
        .expect("the key is usable");
    check_names();

    Authority::open(&path.join("ca.pem"), &path.join("ca-key.pem"))
        .expect("the files match")
        .reissue(&path.join("node.pem"), &path.join("node-key.pem"), current_year())
        .expect("the key is usable");
    check_names();
    openssl(path, "verify -CAfile ca.pem -purpose sslclient node.pem");
}

fn a_ca_that_cannot_issue_a_valid_certificate_replaces_nothing() {
    let mismatched_ca = external_ca_folder(CREATE_SEC1_KEY, "");
    fs::copy(mismatched_ca.path().join("node-key.pem"), mismatched_ca.path().join("ca-key.pem"))
        .expect("the file exists");
    let constrained_ca = external_ca_folder(
        CREATE_SEC1_KEY,
        "-addext nameConstraints=critical,permitted;DNS:corp.example",
    );
    let encrypted_ca = external_ca_folder(CREATE_SEC1_KEY, "");
    openssl(
        encrypted_ca.path(),
        "pkey -in node-key.pem -aes128 -passout pass:secret -out ca-key.pem",
    );
    let other_ca = external_ca_folder(CREATE_SEC1_KEY, "");
    openssl(other_ca.path(), &CREATE_SEC1_KEY.replace("FILE", "ca-key.pem"));
    openssl(other_ca.path(), "req -x509 -key ca-key.pem -out ca.pem -subj /CN=Other");
    for (folder, cause) in [
        (other_ca, "another CA"),
        (mismatched_ca, "not the key of"),
        (constrained_ca, "NameConstraint"),
        (encrypted_ca, "passphrase"),
    ] {
        let read_certificate =
            || fs::read(folder.path().join("node.pem")).expect("the file exists");
        let before = read_certificate();
        let servers = holders(folder.path()).expect("the files are readable");
        let error = renew(folder.path(), &servers, current_year()).expect_err(cause).to_string();
        assert!(error.contains(cause), "{error}");
        assert_eq!(read_certificate(), before);
    }
}
