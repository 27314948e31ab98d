//! Single decisions in situations that the model does not produce.

use operator::plan::{
    Cluster, DesiredState, Erased, Failure, ObservedState, Pod, Problem, Record, Recovery, Stage,
    Step, Task, Template, Volume, plan,
};
use raftlab_types::Server;

/// Returns a cluster that has its volumes but no pods, and its spec.
fn stopped_cluster(size: u8) -> (ObservedState, DesiredState) {
    let servers = || (1..=size).map(Server);
    let volume = Volume { uid: String::new(), terminating: false, outdated: false, unused: false };
    let record = Record {
        stage: Stage::Founded,
        volumes: servers().map(|server| (server, String::new())).collect(),
        templates: servers().map(|server| (server, Template::default())).collect(),
        ..Record::new(size)
    };
    let observed = ObservedState {
        record: Some(record),
        volumes: servers().map(|server| (server, volume.clone())).collect(),
        ..ObservedState::default()
    };
    (observed, DesiredState { size, template: Template::default(), backup: true, recover: None })
}

fn record(observed: &mut ObservedState) -> &mut Record {
    observed.record.as_mut().expect("there is a record")
}

/// Checks that the next step starts this server, and executes it.
#[track_caller]
fn expect_start(observed: &mut ObservedState, desired: &DesiredState, server: Server) {
    let step = plan(observed, desired);
    assert!(matches!(step, Step::CreatePod(started, _) if started == server), "{step:?}");
    let template = record(observed).templates[&server].clone();
    let pod = Pod {
        template,
        failure: None,
        running: true,
        ready: true,
        terminating: false,
        finished: false,
    };
    observed.pods.insert(server, pod);
}

/// Checks that the next step writes the record, and executes it.
#[track_caller]
fn expect_write(observed: &mut ObservedState, desired: &DesiredState) {
    match plan(observed, desired) {
        Step::Write(record) => observed.record = Some(record),
        step => panic!("{step:?}"),
    }
}

fn led_by_s1(size: u8) -> Option<Cluster> {
    let voters = (1..=size).map(Server).collect();
    Some(Cluster { leader: Some(Server(1)), voters, ..Cluster::default() })
}

#[test]
fn an_erased_founder_does_not_cost_the_others_their_volumes() {
    for size in [2, 3, 5] {
        let (mut observed, mut desired) = stopped_cluster(size);
        record(&mut observed).founders = Server(1);
        observed.cluster = led_by_s1(1);
        for server in (1..=size).map(Server) {
            expect_start(&mut observed, &desired, server);
        }
        assert!(matches!(plan(&observed, &desired), Step::Stop(_)));

        desired.size = 1;
        assert_eq!(plan(&observed, &desired), Step::DeletePod(Server(2)));
    }
}

#[test]
fn a_volume_is_deleted_only_on_a_recorded_decision() {
    for size in [2, 3, 4] {
        let (mut observed, mut desired) = stopped_cluster(size);
        observed.cluster = led_by_s1(size - 1);
        desired.size = size - 1;
        for server in (1..size).map(Server) {
            expect_start(&mut observed, &desired, server);
        }
        let mut decided = observed.clone();
        record(&mut decided).removed.insert(Server(size));
        assert_eq!(plan(&decided, &desired), Step::DeleteVolume(Server(size)));

        expect_write(&mut observed, &desired);
        assert_eq!(plan(&observed, &desired), Step::Done);
    }
}

#[test]
fn the_loss_of_all_volumes_is_reported() {
    for size in [1, 3] {
        let (mut observed, desired) = stopped_cluster(size);
        observed.volumes.clear();
        assert_eq!(plan(&observed, &desired), Step::Stop(Problem::MajorityLost(Vec::new())));
    }
}

#[test]
fn a_needless_recovery_keeps_no_server_from_starting() {
    for cluster in [None, led_by_s1(3)] {
        let (mut observed, mut desired) = stopped_cluster(3);
        observed.cluster = cluster;
        desired.recover = Some(Server(1));
        for server in (1..=3).map(Server) {
            expect_start(&mut observed, &desired, server);
        }
        observed.cluster = led_by_s1(3);
        assert_eq!(plan(&observed, &desired), Step::Stop(Problem::NothingToRecover));
    }
}

#[test]
fn an_unfinished_recovery_can_use_another_volume() {
    let (mut observed, mut desired) = stopped_cluster(5);
    observed.volumes.retain(|server, _| *server <= Server(2));
    record(&mut observed).recovery = Some(Recovery { server: Server(1), done: false });
    desired.recover = Some(Server(3));
    assert_eq!(plan(&observed, &desired), Step::Recover(Server(1)));

    desired.recover = Some(Server(2));
    expect_write(&mut observed, &desired);
    assert_eq!(plan(&observed, &desired), Step::Recover(Server(2)));
}

#[test]
fn an_image_that_a_policy_refuses_can_be_corrected() {
    for stage in [Stage::Servers, Stage::Founded] {
        let (mut observed, mut desired) = stopped_cluster(3);
        record(&mut observed).stage = stage;
        observed.refused_pods = (1..=3).map(Server).collect();
        desired.template.image = "allowed".to_owned();
        assert_eq!(plan(&observed, &desired), Step::CheckImage);

        observed.image_check = Task::Complete;
        for server in [Server(1), Server(2)] {
            expect_write(&mut observed, &desired);
            observed.refused_pods.remove(&server);
            expect_start(&mut observed, &desired, server);
            assert_eq!(observed.pods[&server].template, desired.template);
        }
    }
}

#[test]
fn a_new_cluster_can_shrink_to_fit_its_quota_of_volumes() {
    for last_allowed in [Server(3), Server(4)] {
        let (mut observed, mut desired) = stopped_cluster(5);
        observed.volumes.retain(|server, _| *server <= last_allowed);
        record(&mut observed).volumes.retain(|server, _| *server <= last_allowed);
        record(&mut observed).stage = Stage::Volumes;
        desired.size = 3;
        while record(&mut observed).stage == Stage::Volumes {
            expect_write(&mut observed, &desired);
        }
        assert_eq!(record(&mut observed).founders, last_allowed);
    }
}

#[test]
fn silent_voters_are_no_reason_for_a_recovery() {
    for size in [2, 3] {
        let (mut observed, mut desired) = stopped_cluster(size);
        for server in (1..=size).map(Server) {
            expect_start(&mut observed, &desired, server);
            record(&mut observed).disks.insert(server, 1);
        }
        observed.erased.insert(Server(1), Erased::NeedsOthers);
        desired.recover = Some(Server(2));
        assert!(matches!(plan(&observed, &desired), Step::Wait(_)));
    }
}

#[test]
fn a_slow_start_does_not_skip_the_backup() {
    let (mut observed, mut desired) = stopped_cluster(1);
    expect_start(&mut observed, &desired, Server(1));
    for pod in observed.pods.values_mut() {
        *pod = Pod { failure: Some(Failure::Stuck), running: false, ready: false, ..pod.clone() };
    }
    desired.template.image = "next".to_owned();
    assert!(matches!(plan(&observed, &desired), Step::Wait(_)));

    desired.backup = false;
    assert_eq!(plan(&observed, &desired), Step::CheckImage);
}
