//! Tests TLS with certificates from the same CA, from a different CA, and with no certificate.

use kv_cluster::tls::certificates::{Holder, current_year, holders, make, renew};
use kv_cluster::tls::{ANY_SERVER, Expiry, Files, Tls, server_name};
use std::path::Path;
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio::net::{TcpListener, TcpStream};

pub(crate) fn holder(name: &str, is_server: bool) -> Holder {
    Holder {
        name: name.to_owned(),
        server: is_server,
        hosts: vec!["localhost".to_owned(), "127.0.0.1".to_owned()],
    }
}

pub(crate) fn load_tls(folder: &Path, name: &str) -> Tls {
    let path_of = |name: String| folder.join(name);
    let authority = path_of("ca.pem".to_owned());
    let certificate = path_of(format!("{name}.pem"));
    Tls::open(Files { authority, certificate, key: path_of(format!("{name}-key.pem")) })
        .expect("the certificate files match")
}

/// Returns whether the server recognized the client as server s1, or `None` if the connection
/// failed.
pub(crate) async fn handshake(caller: &Tls, server: &Tls, name: &str) -> Option<bool> {
    let (client_socket, server_socket) = duplex(1 << 16);
    let client = async {
        let mut stream = caller.connect(client_socket, name).await.ok()?;
        stream.write_all(b"hello").await.ok()?;
        // In TLS 1.3, a client learns of its rejection only when it reads.
        stream.read_u8().await.ok()
    };
    let server_side = async {
        let (mut stream, peer) = server.accept(server_socket).await.ok()?;
        let mut head = [0; 5];
        stream.read_exact(&mut head).await.ok()?;
        stream.write_u8(1).await.ok()?;
        Some(peer.is_valid_for(&server_name("s1")))
    };
    let (client_result, server_result) = tokio::join!(client, server_side);
    client_result.and(server_result)
}

#[tokio::test]
async fn certificates_must_match_authority_and_server() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let other_folder = tempfile::tempdir().expect("a temporary directory");
    let holders = [holder("s1", true), holder("s2", true), holder("client", false)];
    make(folder.path(), &holders, current_year()).expect("the certificates are created");
    make(other_folder.path(), &holders, current_year()).expect("the certificates are created");
    let [s1, s2, client] = ["s1", "s2", "client"].map(|name| load_tls(folder.path(), name));

    assert_eq!(handshake(&s1, &s2, &server_name("s2")).await, Some(true));
    assert_eq!(handshake(&client, &s2, ANY_SERVER).await, Some(false));
    assert_eq!(handshake(&client, &s2, "localhost").await, Some(false));
    assert_eq!(
        handshake(&s1, &s2, &server_name("s3")).await,
        None,
        "accepted the certificate of another server"
    );
    assert_eq!(
        handshake(&s1, &client, &server_name("s2")).await,
        None,
        "accepted a client certificate from a server"
    );
    assert_eq!(
        handshake(&load_tls(other_folder.path(), "s1"), &s2, &server_name("s2")).await,
        None,
        "accepted a certificate from another authority"
    );
}

#[test]
fn unusable_certificates_are_rejected_at_startup() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let other_folder = tempfile::tempdir().expect("a temporary directory");
    for folder in [&folder, &other_folder] {
        make(folder.path(), &[holder("s1", true), holder("kv", false)], current_year())
            .expect("the certificates are created");
    }
    let check = |server| {
        load_tls(folder.path(), "s1").check_server(server).map_err(|error| error.to_string())
    };
    assert_eq!(check("s1"), Ok(()));
    assert!(check("s2").is_err_and(|error| error.contains("is not for s2")));
    load_tls(folder.path(), "kv")
        .check_server("s1")
        .expect_err("a client certificate is not valid for a server");
    std::fs::copy(other_folder.path().join("ca.pem"), folder.path().join("ca.pem"))
        .expect("the file is replaced");
    assert!(
        check("s1")
            .is_err_and(|error| error.contains("was not issued by the certificate authority"))
    );
}

#[test]
fn certificates_without_server_names_are_rejected() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    // A certificate from a corporate CA would look like this.
    let hosts = vec!["kv1.company.example".to_owned(), "10.0.0.1".to_owned()];
    make(folder.path(), &[Holder { name: "s1".to_owned(), server: false, hosts }], current_year())
        .expect("the certificates are created");
    let error = load_tls(folder.path(), "s1")
        .check_server("s1")
        .expect_err("the certificate contains no server name")
        .to_string();
    assert!(
        error.contains("must contain the DNS names s1.server.raftlab and server.raftlab"),
        "{error}"
    );
    assert!(error.ends_with("but contains kv1.company.example, 10.0.0.1"), "{error}");
}

/// Replaces a server's valid TLS files and waits until it has checked the new ones. Returns whether
/// it loaded them.
async fn reloads_after(change: impl Fn(&Path)) -> bool {
    let folder = tempfile::tempdir().expect("a temporary directory");
    make(folder.path(), &[holder("s1", true), holder("s2", true)], current_year())
        .expect("the certificates are created");
    let [s1, s2] = ["s1", "s2"].map(|name| load_tls(folder.path(), name));
    let before = s1.expiry();
    change(folder.path());
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    let after = s1.expiry();
    assert_eq!(
        handshake(&s2, &s1, &server_name("s1")).await,
        Some(false),
        "the server no longer works"
    );
    before != after
}

#[tokio::test]
async fn invalid_certificates_never_replace_valid_ones() {
    let copy = |from: &Path, to: &Path, files: &[(&str, &str)]| {
        for (name, new) in files {
            std::fs::copy(from.join(name), to.join(new)).expect("the file is replaced");
        }
    };
    let files = [("s1.pem", "s1.pem"), ("s1-key.pem", "s1-key.pem")];
    // Issued by the same CA in the given year, valid for ten years.
    let issue_for_year = |year| {
        move |folder: &Path| {
            let new_folder = tempfile::tempdir().expect("a temporary directory");
            copy(folder, new_folder.path(), &[("ca.pem", "ca.pem"), ("ca-key.pem", "ca-key.pem")]);
            make(new_folder.path(), &[holder("s1", true)], year)
                .expect("the certificates are created");
            copy(new_folder.path(), folder, &files);
        }
    };
    let install_other_certificate =
        |folder: &Path| copy(folder, folder, &[("s2.pem", "s1.pem"), ("s2-key.pem", "s1-key.pem")]);
    let install_without_key = |folder: &Path| copy(folder, folder, &[("s2.pem", "s1.pem")]);
    let install_foreign_certificate = |folder: &Path| {
        let other_folder = tempfile::tempdir().expect("a temporary directory");
        make(other_folder.path(), &[holder("s1", true)], current_year())
            .expect("the certificates are created");
        copy(other_folder.path(), folder, &files);
    };
    let truncate = |folder: &Path| {
        std::fs::write(folder.join("s1.pem"), "-----BEGIN").expect("the file is replaced")
    };
    let reloaded = tokio::join!(
        reloads_after(issue_for_year(current_year() - 1)),
        reloads_after(issue_for_year(current_year() - 20)),
        reloads_after(issue_for_year(current_year() + 20)),
        reloads_after(install_other_certificate),
        reloads_after(install_without_key),
        reloads_after(install_foreign_certificate),
        reloads_after(truncate)
    );
    assert_eq!(reloaded, (true, false, false, false, false, false, false));
}

#[tokio::test]
async fn renewal_keeps_key_and_names() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    make(folder.path(), &[holder("s1", true), holder("kv", false)], current_year() - 6)
        .expect("the certificates are created");
    let s1 = load_tls(folder.path(), "s1");
    let key = folder.path().join("s1-key.pem");
    let old_key = std::fs::read(&key).expect("a key");
    let old_holders = holders(folder.path()).expect("the directory is readable");
    assert_eq!(old_holders, [holder("kv", false), holder("s1", true)]);
    assert_eq!(
        renew(folder.path(), &old_holders, current_year())
            .expect("the certificates are created")
            .len(),
        2
    );
    assert_eq!(std::fs::read(&key).expect("a key"), old_key);
    let renewed = load_tls(folder.path(), "s1");
    assert!(renewed.expiry().certificate > s1.expiry().certificate);
    assert_eq!(handshake(&s1, &renewed, &server_name("s1")).await, Some(true));
    assert_eq!(handshake(&load_tls(folder.path(), "kv"), &s1, "localhost").await, Some(false));
    // If a key is missing, nothing is renewed.
    std::fs::remove_file(&key).expect("the key exists");
    let read_client_cert = || std::fs::read(folder.path().join("kv.pem")).expect("a certificate");
    let before = read_client_cert();
    renew(folder.path(), &old_holders, current_year() + 1).expect_err("a key is missing");
    assert_eq!(read_client_cert(), before);
}

#[test]
fn renewal_keeps_the_rest_of_a_file() -> std::io::Result<()> {
    for appended in ["s1-key.pem", "ca.pem"] {
        let folder = tempfile::tempdir()?;
        let path = folder.path();
        let read = |name| std::fs::read_to_string(path.join(name));
        make(path, &[holder("s1", true)], current_year() - 6)?;
        let old = read("s1.pem")? + &read(appended)?;
        std::fs::write(path.join("s1.pem"), &old)?;
        let permissions = path.join("s1.pem").metadata()?.permissions();

        renew(path, &holders(path)?, current_year())?;
        assert!(read("s1.pem")? != old && read("s1.pem")?.ends_with(&read(appended)?));
        assert_eq!(path.join("s1.pem").metadata()?.permissions(), permissions);
        load_tls(path, "s1");
    }
    Ok(())
}

#[test]
fn a_copy_of_an_authority_is_not_renewed() -> std::io::Result<()> {
    let folder = tempfile::tempdir()?;
    let path = folder.path();
    make(path, &[holder("s1", true)], current_year())?;
    std::fs::copy(path.join("ca.pem"), path.join("old.pem"))?;
    std::fs::copy(path.join("ca-key.pem"), path.join("old-key.pem"))?;
    assert_eq!(holders(path)?, [holder("s1", true)]);
    Ok(())
}

#[test]
fn truncated_files_are_explained() -> std::io::Result<()> {
    let folder = tempfile::tempdir()?;
    make(folder.path(), &[holder("s1", true)], current_year())?;
    let [authority, certificate, key] =
        ["ca.pem", "s1.pem", "s1-key.pem"].map(|name| folder.path().join(name));
    let whole = std::fs::read(&authority)?;
    let files = Files { authority, certificate, key };
    for (length, cause) in [(100, "has no END line"), (20, "BEGIN line does not end")] {
        std::fs::write(&files.authority, &whole[..length])?;
        let error = Tls::open(files.clone()).expect_err("the file is rejected").to_string();
        assert!(error.contains("ca.pem") && error.contains(cause), "{error}");
    }
    Ok(())
}

#[test]
fn files_may_start_with_a_byte_order_mark() -> std::io::Result<()> {
    let folder = tempfile::tempdir()?;
    let server = [holder("s1", true)];
    for file in make(folder.path(), &server, current_year())? {
        std::fs::write(&file, format!("\u{feff}{}", std::fs::read_to_string(&file)?))?;
    }
    load_tls(folder.path(), "s1");
    renew(folder.path(), &server, current_year()).map(drop)
}

#[tokio::test]
async fn plain_http_clients_get_an_explanation() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    make(folder.path(), &[holder("s1", true)], current_year())
        .expect("the certificates are created");
    let (mut caller, socket) = duplex(1 << 16);
    caller
        .write_all(b"GET /kv/a HTTP/1.1\r\nhost: localhost\r\n\r\n")
        .await
        .expect("the connection is open");
    let error = load_tls(folder.path(), "s1")
        .accept(socket)
        .await
        .expect_err("the client does not use TLS");
    assert!(error.to_string().contains("https://"), "{error}");
    let mut response = String::new();
    caller.read_to_string(&mut response).await.expect("the server responds");
    assert!(
        response.starts_with("HTTP/1.1 400 ") && response.contains("Use https://"),
        "{response}"
    );
}

/// The client is still sending a request in several pieces when the response arrives. Closing the
/// socket at that point would discard the response.
#[tokio::test]
async fn response_arrives_while_the_request_is_still_being_sent() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    make(folder.path(), &[holder("s1", true)], current_year())
        .expect("the certificates are created");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("a port");
    let caller = async {
        let mut caller = TcpStream::connect(address).await.expect("the server is listening");
        for chunk in ["GET", " /kv/a", " HTTP/1.1\r\n", "host: localhost\r\n\r\n"] {
            caller.write_all(chunk.as_bytes()).await.expect("the connection is open");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let mut response = String::new();
        caller.read_to_string(&mut response).await.map(|_| response)
    };
    let server = async {
        let (socket, _) = listener.accept().await.expect("a client connects");
        load_tls(folder.path(), "s1").accept(socket).await.err()
    };
    let (response, refused) = tokio::join!(caller, server);
    assert!(refused.is_some_and(|error| error.to_string().contains("https://")));
    assert!(response.is_ok_and(|response| response.contains("Use https://")));
}

#[test]
fn certificate_expiry_is_reported() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let new_folder = tempfile::tempdir().expect("a temporary directory");
    // Certificates issued in 2020 are valid until 2030, which is 60 years (15 of them leap years)
    // after 1970. There are two more leap years before 2040.
    let days_after_epoch =
        |days: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(days * 24 * 60 * 60);
    let start_of_2030 = days_after_epoch(60 * 365 + 15);
    let start_of_2040 = days_after_epoch(70 * 365 + 17);
    make(folder.path(), &[holder("s1", true)], 2020).expect("the certificates are created");
    make(folder.path(), &[holder("s2", true)], 2030).expect("the certificates are created");
    let expiry = |certificate, read_authority| Expiry { certificate, authority: read_authority };
    assert_eq!(load_tls(folder.path(), "s1").expiry(), expiry(start_of_2030, start_of_2030));
    assert_eq!(load_tls(folder.path(), "s2").expiry(), expiry(start_of_2040, start_of_2030));
    // During CA rotation, only the CA that issued the certificate counts.
    make(new_folder.path(), &[holder("s3", true)], 2030).expect("the certificates are created");
    let read_authority =
        |folder: &Path| std::fs::read_to_string(folder.join("ca.pem")).expect("the file exists");
    let both_authorities = read_authority(new_folder.path()) + &read_authority(folder.path());
    std::fs::write(folder.path().join("ca.pem"), &both_authorities).expect("the file is replaced");
    std::fs::write(new_folder.path().join("ca.pem"), both_authorities)
        .expect("the file is replaced");
    assert_eq!(load_tls(folder.path(), "s2").expiry(), expiry(start_of_2040, start_of_2030));
    assert_eq!(load_tls(new_folder.path(), "s3").expiry(), expiry(start_of_2040, start_of_2040));
}

#[test]
fn existing_authority_is_reused_and_no_file_overwritten() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    assert_eq!(
        make(folder.path(), &[holder("s1", true)], current_year())
            .expect("the certificates are created")
            .len(),
        4
    );
    assert_eq!(
        make(folder.path(), &[holder("s2", true)], current_year())
            .expect("the certificates are created")
            .len(),
        2
    );
    let second_attempt =
        make(folder.path(), &[holder("s3", true), holder("s2", true)], current_year())
            .expect_err("the files already exist");
    make(folder.path(), &[holder("s3", true)], current_year())
        .expect("the failure has left no files");
    assert!(second_attempt.to_string().contains("s2-key.pem"), "{second_attempt}");
    load_tls(folder.path(), "s1");
    let missing_path = folder.path().join("nobody.pem");
    let files = Files {
        authority: missing_path.clone(),
        certificate: missing_path.clone(),
        key: missing_path,
    };
    let error = Tls::open(files).expect_err("the file does not exist").to_string();
    assert!(error.contains("nobody.pem") && error.contains("kv tls init"), "{error}");
}
