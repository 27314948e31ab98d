//! Leases, and the service registrations that are built on them.

use super::command::{Kv, negative_result, run};
use kv_fixture::{Cluster, wait_for, wait_until};
use labrpc::process::Process;
use std::io::{BufRead, BufReader};

pub(crate) fn keys_are_deleted_when_their_lease_expires(cluster: &mut Cluster) {
    let expired = negative_result("the lease does not exist or has expired; grant a new one");
    // On a busy machine, the lease can expire before it is renewed.
    let lease = wait_for("a lease is renewed in time", || {
        let lease = cluster.ok(&["lease", "grant", "1"]).trim().to_owned();
        let put = cluster.kv(&["put", "a", "1", "--lease", &lease], "");
        let renewal = cluster.kv(&["lease", "renew", &lease], "");
        (renewal != expired).then(|| {
            assert_eq!((put.0, renewal.0, &*renewal.1), (0, 0, "1 s\n"));
            lease
        })
    });
    wait_until("the lease has expired", || cluster.kv(&["get", "a"], "").0 == 1);
    assert_eq!(cluster.kv(&["lease", "renew", &lease], ""), expired);
}

pub(crate) fn a_lease_is_kept_alive_until_it_is_revoked(cluster: &mut Cluster) {
    let grant = |seconds| cluster.ok(&["lease", "grant", seconds]).trim().to_owned();
    let long_lease = grant("60");
    let short_lease = grant("3");
    std::thread::scope(|scope| {
        let keep_alive = scope.spawn(|| cluster.kv(&["lease", "keep-alive", &short_lease], ""));
        assert_eq!(cluster.ok(&["lease", "list"]).lines().count(), 2);
        cluster.ok(&["put", "a", "1", "--lease", &short_lease]);
        let longer_lease = grant("5");
        wait_until("a longer lease has expired", || {
            !cluster.ok(&["lease", "list"]).contains(&longer_lease)
        });
        assert_eq!(cluster.ok(&["get", "a"]), "1\n");
        cluster.ok(&["lease", "revoke", &short_lease]);
        let (code, stdout, _) = keep_alive.join().expect("the process exits");
        assert!(code == 1 && stdout.starts_with("3 s\n3 s\n"), "{stdout}");
    });
    let expected = format!("{{\"lease\":\"{long_lease}\",\"seconds\":60}}\n");
    assert_eq!(cluster.ok(&["lease", "list", "--json"]), expected);
}

#[test]
fn keep_alive_outlasts_an_outage() {
    let mut cluster = Cluster::start(1);
    let servers = format!("--servers={}", cluster.address(1));
    let (_, lease, _) = run(cluster.folder(), &["lease", "grant", "6", &servers], "");
    let mut kv = cluster.start_kv(&["lease", "keep-alive", lease.trim(), "--timeout=2s", &servers]);
    let mut renewals = BufReader::new(kv.stdout.take().expect("the stream is piped")).lines();
    let mut errors = BufReader::new(kv.stderr.take().expect("the stream is piped")).lines();

    renewals.next();
    cluster.stop(1);
    errors.next();
    cluster.start_node(1);
    let renewal = renewals.next();
    kv.kill().and_then(|()| kv.wait()).expect("kv ends");
    assert!(renewal.is_some(), "kv gave up");
}

#[test]
fn a_running_service_gets_its_address_back_unless_it_was_deregistered() {
    let cluster = Cluster::start(1);
    let servers = format!("--servers={}", cluster.address(1));
    let kv = |line: &str| {
        let words: Vec<&str> = line.split(' ').chain([&*servers]).collect();
        run(cluster.folder(), &words, "")
    };
    let has_own_lease = || kv("service renew web a:1").1 == "60 s\n";
    let mut command = cluster.kv_command(&[&servers, "service", "run", "--ttl=60", "web", "a:1"]);
    let _service = Process::start_piped(&mut command).expect("kv starts");
    wait_until("the service is registered", has_own_lease);

    for _ in 0..2 {
        kv("service register web a:1 --ttl=1");
        wait_until("the other lease has expired", || kv("lease list").1.lines().count() == 1);
        wait_until("the service is registered again", has_own_lease);
    }

    kv("service register web a:1 --ttl=600");
    kv("service deregister web a:1");
    kv("lease grant 1");
    wait_until("a second has passed", || kv("lease list").1.lines().count() == 2);
    assert_eq!(kv("service list web"), negative_result("web has no registered addresses"));
}

#[cfg(unix)]
#[test]
fn a_paused_service_distinguishes_a_deregistration_from_an_expiry() {
    use nix::sys::signal::Signal::{SIGCONT, SIGSTOP};

    let cluster = Cluster::start(1);
    let servers = format!("--servers={}", cluster.address(1));
    let kv = |line: &str| {
        let words: Vec<&str> = line.split(' ').chain([&*servers]).collect();
        run(cluster.folder(), &words, "").1
    };
    let services = ["a:1", "b:1", "c:1"].map(|address| {
        let arguments = [&servers, "service", "run", "--ttl=600", "web", address];
        let service = kv_fixture::Program::start(&mut cluster.kv_command(&arguments));
        wait_until("the service is registered", || kv("service list").contains(address));
        service.signal(SIGSTOP);
        service
    });

    kv("service register web a:1 b:1 c:1 --ttl=77");
    kv("service deregister web a:1 b:1");
    kv("service register web b:1 --ttl=77");
    for lease in kv("lease list").lines().filter_map(|line| line.strip_suffix("\t77 s")) {
        kv(&format!("lease revoke {lease}"));
    }
    for service in &services {
        service.signal(SIGCONT);
    }

    wait_until("the expired addresses are back", || kv("service list").contains("b:1\nweb\tc:1"));
    kv("lease grant 1");
    wait_until("a second has passed", || kv("lease list").lines().count() == 3);
    assert_eq!(kv("service list"), "web\tb:1\nweb\tc:1\n");
}

pub(crate) fn services_are_registered_until_their_lease_expires(cluster: &mut Cluster) {
    cluster.ok(&["service", "register", "web", "10.0.0.1:80", "10.0.0.2:80", "--ttl", "60"]);
    cluster.ok(&["service", "register", "mail", "[::1]:25", "--ttl", "1"]);
    assert_eq!(cluster.ok(&["service", "list", "web"]), "web\t10.0.0.1:80\nweb\t10.0.0.2:80\n");
    assert_eq!(cluster.ok(&["service", "renew", "web", "10.0.0.2:80"]), "60 s\n");
    // The name of another service may have the same prefix.
    let run = ["service", "run", "we", "here:1", "--", "sh", "-c", "exit 3"];
    assert_eq!(cluster.kv(&run, "").0, 3);
    assert_eq!(
        cluster.kv(&["service", "list", "we"], ""),
        negative_result("we has no registered addresses")
    );
    // A second instance, which finds the port in use, does not deregister the first.
    assert_eq!(cluster.kv(&["service", "run", "web", "10.0.0.2:80", "false"], "").0, 1);
    cluster.ok(&["service", "renew", "web", "10.0.0.2:80"]);
    cluster.ok(&["service", "register", "web", "b:1"]);
    assert_eq!(
        cluster.kv(&["service", "deregister", "web", "a:1", "b:1", "c:1"], ""),
        negative_result("web was not registered at a:1, c:1")
    );
    cluster.ok(&["service", "deregister", "web", "10.0.0.1:80"]);
    assert_eq!(cluster.kv(&["service", "deregister", "web", "10.0.0.1:80"], "").0, 1);
    wait_until("the registration has expired", || {
        cluster.kv(&["service", "list", "mail"], "").0 == 1
    });
    let not_registered_result = negative_result(
        "mail is not registered at [::1]:25, or its registration has expired. Register it again",
    );
    assert_eq!(cluster.kv(&["service", "renew", "mail", "[::1]:25"], ""), not_registered_result);
    assert_eq!(
        cluster.ok(&["service", "list", "--json"]),
        "{\"address\":\"10.0.0.2:80\",\"name\":\"web\"}\n"
    );
}
