//! Integration with the deployment environment: manual pages, Compose and Kubernetes.

use crate::support::{kvserver, output};
use kv_cluster::certificates::{Holder, current_year, make};
use std::fs;
use std::path::Path;

fn create_certificates(folder: &Path, servers: &[&str]) {
    let holder_for =
        |name: &&str| Holder { name: (*name).to_owned(), server: true, hosts: Vec::new() };
    make(folder, &servers.iter().map(holder_for).collect::<Vec<_>>(), current_year())
        .expect("the certificates are created");
}

#[test]
fn completions_and_manual_pages_cover_every_command() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    assert_eq!(output(kvserver(&["man", "."]).current_dir(&folder)).0, Some(0));
    let page =
        fs::read_to_string(folder.path().join("kvserver-run.1")).expect("the manual page exists");
    assert!(page.contains("cluster\\-nodes"), "{page}");
    let (code, script, _) = output(&mut kvserver(&["completion", "bash"]));
    assert!(code == Some(0) && script.contains("--cluster-nodes"), "{script}");
}

/// Returns the servers' environment variables from a Compose or Kubernetes file.
fn environment(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.filter_map(|line| {
        let (name, value) = line[line.find("KVSERVER_")?..].split_once(": ")?;
        Some((name.trim_end_matches(", value"), value.trim_end_matches('}').trim_matches('"')))
    })
}

/// Returns the output of `kvserver check` for a server with this environment.
fn check<'a>(
    environment: impl Iterator<Item = (&'a str, &'a str)>,
    replacements: &[(&str, &str)],
) -> String {
    let substitute = |text: &str| {
        replacements.iter().fold(text.to_owned(), |text, (old, new)| text.replace(old, new))
    };
    let environment = environment.map(|(name, text)| (name, substitute(text)));
    let (code, stdout, stderr) = output(kvserver(&["check"]).envs(environment));
    assert_eq!(code, Some(0), "{stderr}");
    stdout
}

#[test]
fn compose_settings_are_valid_with_and_without_certificates() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    create_certificates(folder.path(), &["s1", "s2", "s3"]);
    let replacements =
        [("/certificates", folder.path().to_str().expect("the path is valid UTF-8"))];
    let plain_config = include_str!("../../deploy/compose.yaml");
    let tls_config = include_str!("../../deploy/compose.tls.yaml");
    for server in ["1", "2", "3"] {
        let server_environment = |text: &'static str| {
            let (shared, services) = text.split_once("\nservices:").expect("the file has services");
            let section = services.split("\n  kv").find_map(|service| service.strip_prefix(server));
            environment(shared).chain(environment(section.expect("the service exists")))
        };
        let expected = format!("\ns{server} listens on kv{server}:7001; HTTP: 0.0.0.0:8080");
        assert!(check(server_environment(plain_config), &[]).contains(&expected));
        let stdout = check(
            server_environment(plain_config).chain(server_environment(tls_config)),
            &replacements,
        );
        assert!(
            stdout.contains(&expected) && !stdout.contains("anyone who can reach it"),
            "{stdout}"
        );
    }
}

#[test]
fn pod_settings_are_valid_with_and_without_certificates() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    create_certificates(folder.path(), &["s1", "s2", "s3", "s4", "s5"]);
    let folder_path = folder.path().to_str().expect("the path is valid UTF-8");
    let plain_config = include_str!("../../deploy/kubernetes.yaml").to_owned();
    // The file itself recommends this.
    let tls_config =
        plain_config.lines().filter(|line| !line.contains("UNPROTECTED")).collect::<Vec<_>>();
    let tls_config = tls_config.join("\n").replace("#TLS ", "");
    for (text, expects_warning) in [(plain_config, true), (tls_config, false)] {
        for (pod, server) in
            [("kv-0", "s1"), ("kv-1", "s2"), ("kv-2", "s3"), ("kv-3", "s4"), ("kv-4", "s5")]
        {
            let (_, section) =
                text.split_once(&format!("\n  {pod}.yaml: |\n")).expect("each pod has a file");
            let section: Vec<_> =
                section.lines().map_while(|line| line.strip_prefix("    ")).collect();
            fs::write(
                folder.path().join(format!("{pod}.yaml")),
                section.join("\n").replace("/certificates", folder_path),
            )
            .expect("the file is written");
            let replacements =
                [("/certificates", folder_path), ("/settings", folder_path), ("$(POD)", pod)];
            let stdout = check(environment(&text), &replacements);
            let expected =
                format!("\n{server} listens on [::]:7001; HTTP: [::]:8080; health: [::]:8090");
            assert!(
                stdout.contains(&expected)
                    && stdout.contains("anyone who can reach it") == expects_warning,
                "{stdout}"
            );
        }
    }
}
