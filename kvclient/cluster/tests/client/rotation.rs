//! Certificates that a server replaces by itself: when they are not valid, and when its CA is
//! replaced.

use crate::tls::{handshake, holder, load_tls};
use kv_cluster::certificates::{current_year, keep_current, make, renew, renew_authority, year_of};
use kv_cluster::tls::rotation::{IssuerFiles, RotationStatus, Step};
use kv_cluster::tls::{ANY_SERVER, Authority, RELOAD_TIME, Trust};
use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use tempfile::TempDir;
use tokio::io::duplex;
use tokio::time::timeout;

fn create_tls_folder(server: &str, authority_folder: Option<&Path>) -> TempDir {
    let folder = tempfile::tempdir().expect("a directory");
    for (from, name) in
        authority_folder.iter().flat_map(|from| [(from, "ca.pem"), (from, "ca-key.pem")])
    {
        fs::copy(from.join(name), folder.path().join(name)).expect("the file exists");
    }
    make(folder.path(), &[holder(server, true), holder("kv", false)], current_year())
        .expect("it is writable");
    folder
}

fn advance(folder: &TempDir, server: &str, new_authority: &Authority, step: Step) {
    let files = load_tls(folder.path(), server).files().clone();
    let issuer = IssuerFiles { files, authority_key: folder.path().join("ca-key.pem") };
    issuer.advance(new_authority, step).expect("the files are writable");
}

#[test]
fn certificates_are_renewed_every_year_and_for_new_names() {
    let folder = tempfile::tempdir().expect("a directory");
    let year = current_year();
    let path = folder.path();
    let mut server = [holder("s1", true)];
    let update = |server: &[_], year| {
        keep_current(path, server, year).expect("the files are usable");
        fs::read(path.join("s1.pem")).expect("the certificate exists")
    };
    make(path, &[], year - 1).expect("the directory is writable");
    let old_authority = fs::read(path.join("ca.pem")).expect("the authority exists");
    let first = update(&server, year - 1);
    let before = load_tls(path, "s1").expiry();
    assert_eq!(update(&server, year - 1), first);
    let renewed = update(&server, year);
    let after = load_tls(path, "s1").expiry();
    assert!(after.certificate > before.certificate && after.authority > before.authority);
    server[0].hosts.push("10.0.0.1".to_owned());
    assert_ne!(update(&server, year), renewed);
    // Other servers renew their copy of the authority on another day.
    fs::write(path.join("ca.pem"), old_authority).expect("the file is writable");
    assert!(load_tls(path, "s1").is_valid());
}

#[test]
fn a_year_begins_at_midnight() {
    for (year, first_second) in [(2024, 1_704_067_200), (2027, 1_798_761_600)] {
        let start = UNIX_EPOCH + Duration::from_secs(first_second);
        assert_eq!((year_of(start - Duration::from_secs(1)), year_of(start)), (year - 1, year));
    }
}

#[test]
fn invalid_certificates_are_replaced() {
    let year = current_year();
    let server = [holder("s1", true)];
    let foreign_folder = create_tls_folder("s1", None);
    let copy =
        |path: &Path, name| fs::copy(foreign_folder.path().join(name), path.join(name)).map(drop);
    type Corruption<'a> = &'a dyn Fn(&Path) -> std::io::Result<()>;
    let corruptions: [(&str, Corruption<'_>); 6] = [
        ("expired", &|path| renew(path, &server, year - 20).map(drop)),
        ("from the future", &|path| {
            renew_authority(path, year + 30).and(renew(path, &server, year + 30)).map(drop)
        }),
        ("from another CA", &|path| copy(path, "s1.pem").and(copy(path, "s1-key.pem"))),
        ("for another key", &|path| copy(path, "s1-key.pem")),
        ("empty", &|path| fs::write(path.join("s1.pem"), "")),
        ("without a usable key", &|path| fs::write(path.join("s1-key.pem"), [0; 200])),
    ];
    for (name, corrupt) in corruptions {
        let folder = create_tls_folder("s1", None);
        corrupt(folder.path()).expect(name);
        keep_current(folder.path(), &server, year).expect(name);
        let authority =
            Authority::open(&folder.path().join("ca.pem"), &folder.path().join("ca-key.pem"));
        assert!(
            load_tls(folder.path(), "s1").is_valid() && authority.expect(name).is_valid(),
            "{name}"
        );
    }
}

#[tokio::test]
async fn servers_that_are_one_step_apart_accept_each_other() {
    let rotated_folder = create_tls_folder("s1", None);
    let lagging_folder = create_tls_folder("s2", Some(rotated_folder.path()));
    let client_folder = create_tls_folder("s9", Some(rotated_folder.path()));
    let new_authority = Authority::generate(current_year()).expect("there are random numbers");
    for step in [Step::TrustsBoth, Step::Switched, Step::Finished] {
        advance(&rotated_folder, "s1", &new_authority, step);
        // Neither a repeated step nor the yearly renewal skips ahead.
        advance(&rotated_folder, "s1", &new_authority, step);
        keep_current(rotated_folder.path(), &[holder("s1", true)], current_year() + 1)
            .expect("the files are usable");
        let s1 = load_tls(rotated_folder.path(), "s1");
        let s2 = load_tls(lagging_folder.path(), "s2");
        assert_eq!(handshake(&s1, &s2, ANY_SERVER).await, Some(true), "{step:?}");
        assert_eq!(handshake(&s2, &s1, ANY_SERVER).await, Some(false), "{step:?}");
        assert!(
            handshake(&load_tls(rotated_folder.path(), "kv"), &s1, ANY_SERVER).await.is_some(),
            "{step:?}"
        );
        let unchanged_client =
            handshake(&load_tls(client_folder.path(), "kv"), &s1, ANY_SERVER).await;
        assert_eq!(unchanged_client.is_some(), step == Step::TrustsBoth, "{step:?}");
        advance(&lagging_folder, "s2", &new_authority, step);
    }
}

#[test]
fn a_lockout_is_predicted_for_each_client() -> std::io::Result<()> {
    for client in ["kv", "root", "s1", "ann"] {
        let folder = create_tls_folder("s1", None);
        make(folder.path(), &[holder("root", false), holder("ann", false)], current_year())?;
        let new = Authority::generate(current_year())?;
        advance(&folder, "s1", &new, Step::TrustsBoth);
        let status = RotationStatus { certificate: new.certificate_pem(), ..Default::default() };
        let predicted = status.would_lock_out(load_tls(folder.path(), client).files());
        advance(&folder, "s1", &new, Step::Finished);
        assert_eq!(predicted, !load_tls(folder.path(), client).is_valid(), "{client}");
    }
    Ok(())
}

#[test]
fn a_rotation_erases_no_key_that_shares_a_file() -> std::io::Result<()> {
    let folder = create_tls_folder("s1", None);
    let append = |to: &Path, from: &Path| fs::write(to, [fs::read(to)?, fs::read(from)?].concat());
    let mut files = load_tls(folder.path(), "s1").files().clone();
    append(&files.certificate, &files.key)?;
    files.key = files.certificate.clone();
    let mut issuer = IssuerFiles { files, authority_key: folder.path().join("ca-key.pem") };
    issuer.advance(&Authority::generate(current_year())?, Step::Finished)?;
    assert!(kv_cluster::Tls::open(issuer.files.clone()).is_ok_and(|tls| tls.is_valid()));

    append(&issuer.files.authority, &issuer.authority_key)?;
    issuer.authority_key = issuer.files.authority.clone();
    assert!(issuer.check_replaceable().is_err());
    Ok(())
}

#[tokio::test]
async fn only_connections_using_the_old_ca_are_closed() {
    let folder = create_tls_folder("s1", None);
    let new = Authority::generate(current_year()).expect("a new CA");
    let old_client = load_tls(folder.path(), "kv");
    let accept = async |client: kv_cluster::Tls, server: &kv_cluster::Tls| {
        let (client_stream, server_stream) = duplex(1 << 16);
        let (_stream, accepted) =
            tokio::join!(client.connect(client_stream, ANY_SERVER), server.accept(server_stream));
        Trust::new(server, Some(accepted.expect("the client is trusted").1))
    };
    advance(&folder, "s1", &new, Step::TrustsBoth);
    renew(folder.path(), &[holder("kv", false)], current_year()).expect("the new CA issues it");
    let server = load_tls(folder.path(), "s1");
    let mut old = accept(old_client, &server).await;
    let mut current = accept(load_tls(folder.path(), "kv"), &server).await;
    assert!(old.holds() && current.holds());
    advance(&folder, "s1", &new, Step::Finished);
    timeout(10 * RELOAD_TIME, old.ended()).await.expect("the connection ends");
    assert!(current.holds());
}
