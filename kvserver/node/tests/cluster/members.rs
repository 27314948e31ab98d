//! Membership changes in real clusters: a server is replaced, removed, or moved.

use crate::three::{Three, local};
use kv_cluster::protocol::{NodeError, NodeStatus};
use kv_cluster::{Cluster, Options};
use kv_node::{Node, Settings};
use kvclient::Patience;
use kvclient::protocol::Server;
use labrpc::context;
use labrpc::process::free_addresses;
use std::fs;
use std::time::Duration;
use testkit::wait_until;

pub(crate) fn free_address() -> String {
    free_addresses(1).expect("a port is free")[0].to_string()
}

impl Three {
    /// Starts a server that asks the others to add it.
    pub(crate) fn add(&mut self, server: u8, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.settings(server);
        settings.join = self.members.values().cloned().collect();
        self.members.insert(Server(server), free_address());
        settings.members = [(Server(server), self.members[&Server(server)].clone())].into();
        settings.listen = self.members[&Server(server)].clone();
        change(&mut settings);
        self.nodes.insert(Server(server), Node::start(settings).expect("the server starts"));
    }

    /// Waits until the leader's status satisfies a condition, and returns that status.
    fn wait_for_status(&self, what: impl Fn(&NodeStatus) -> bool) -> NodeStatus {
        local(async {
            loop {
                for node in self.nodes.values() {
                    let status = node.client().status(context()).await.expect("the server is running");
                    if status.leader == Some(status.server) && what(&status) {
                        return status;
                    }
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
    }

    /// Waits until exactly these servers are voting members.
    pub(crate) fn wait_for_members(&self, servers: &[u8]) -> NodeStatus {
        self.wait_for_status(|status| {
            let members = status.members.iter().map(|member| member.server.0);
            !status.changing && members.eq(servers.iter().copied())
        })
    }
}

#[test]
fn a_server_that_lost_its_disk_is_replaced_by_a_new_one() {
    let mut three = Three::start();
    three.put("before");
    three.stop(3);
    fs::remove_dir_all(three.folder.path().join("3")).expect("the directory can be deleted");
    three.add(4, |settings| settings.replaces = Some(Server(3)));
    three.wait_for_members(&[1, 2, 4]);
    // Two of the three servers form a majority only if the new one is a voter.
    three.stop(1);
    three.put("after");
    three.stop(2);
    three.stop(4);
    for server in [1, 2, 4] {
        // The member list is read from the data directory, regardless of the settings.
        three.restart(server, |settings| settings.members.retain(|member, _| member.0 == server));
    }
    three.wait_for_members(&[1, 2, 4]);
    // A new leader needs a moment to apply the tail of its log.
    let status = three.wait_for_status(|status| status.keys == 2);
    assert_eq!(status.founders, [Server(1), Server(2), Server(3)]);
}

#[test]
fn snapshots_contain_the_members() {
    let mut three = Three::start();
    let small = |settings: &mut Settings| (settings.snapshot_bytes, settings.trailing_entries) = (20_000, 10);
    for server in 1..=3 {
        three.stop(server);
        three.restart(server, small);
    }
    three.add(4, small);
    three.wait_for_members(&[1, 2, 3, 4]);
    let joined = three.wait_for_status(|_| true).last_index;
    local(async {
        let mut client = three.cluster().client(Patience::default()).await.expect("the servers answer");
        for number in 0.. {
            client.put(&format!("key{number}"), &"x".repeat(100)).await.expect("the write succeeds");
            let mut nodes = three.nodes.values();
            let covers = async |node: &Node| {
                node.client().status(context()).await.expect("the server is running").snapshot_index > joined
            };
            if futures::future::join_all(nodes.by_ref().map(covers)).await.into_iter().all(|covers| covers) {
                return;
            }
        }
    });
    for server in 1..=4 {
        three.stop(server);
    }
    for server in 1..=4 {
        three.restart(server, small);
    }
    three.wait_for_members(&[1, 2, 3, 4]);
    // The new server receives a snapshot, which includes the member list, from another server.
    three.add(5, small);
    three.wait_for_members(&[1, 2, 3, 4, 5]);
}

#[test]
fn a_removed_leader_steps_down_and_reports_its_removal() {
    let three = Three::start();
    let leader = three.wait_for_status(|_| true).server;
    let leave = async || {
        let asked = three.cluster().request(async |node| node.leave(context(), leader).await).await;
        asked.expect("a server answers")
    };
    let left = local(async {
        loop {
            match leave().await {
                Err(NodeError::UnderWay | NodeError::NoLeader) => {}
                left => return left,
            }
        }
    });
    assert_eq!(left, Ok(()));
    let others: Vec<u8> = (1..=3).filter(|server| *server != leader.0).collect();
    three.wait_for_members(&others);
    three.put("after");
    let removed = three.nodes[&leader].client();
    local(async {
        while !removed.status(context()).await.expect("the server is running").removed {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    let last = local(async {
        let cluster = Cluster::new(vec![three.members[&Server(others[0])].clone()], Options::default());
        cluster.ask(async |node| node.leave(context(), Server(9)).await).await.expect("the server answers")
    });
    assert!(
        matches!(last, Err(NodeError::Invalid(why)) if why.contains("s9 is not a member of this cluster"))
    );
}

#[test]
fn a_server_that_moves_is_found_again() {
    let mut three = Three::start();
    three.put("before");
    three.stop(2);
    three.members.insert(Server(2), free_address());
    // The new address appears only in the moved server's own settings.
    three.restart(2, |_| {});
    three.stop(if three.wait_for_status(|_| true).server == Server(1) { 3 } else { 1 });
    // Without the server that moved, there is no majority.
    three.put("after");
}

#[test]
fn a_server_is_removed_only_if_a_majority_keeps_working() {
    let mut three = Three::start();
    three.put("before");
    let leader =
        three.wait_for_status(|status| status.members.iter().all(|member| member.heard_ms.is_some())).server;
    let others: Vec<u8> = (1..=3).filter(|server| *server != leader.0).collect();
    let ask = |three: &Three| {
        let node = three.nodes[&leader].client();
        local(async {
            let may_stop = node.may_stop(context(), Server(others[0])).await.expect("the server is running");
            (may_stop, node.leave(context(), Server(others[0])).await.expect("the server is running"))
        })
    };
    // The leader heard from this server only a moment ago.
    drop(three.nodes.remove(&Server(others[1])));
    let refused = format!("{:?}", ask(&three));
    let silent = format!("s{} is not responding", others[1]);
    assert_eq!(refused.matches(&silent).count(), 2, "{refused}");
    three.put("after");
}

#[test]
fn only_one_server_at_a_time_is_permitted_to_stop() {
    let mut three = Three::start();
    three.put("k");
    let ask = |three: &Three, server: u8| {
        let cluster = three.cluster();
        async move {
            let asked = cluster.request(async |node| node.may_stop(context(), Server(server)).await).await;
            asked.expect("a server answers").expect("there is a leader").is_none()
        }
    };
    let heard = local(async { futures::join!(ask(&three, 2), ask(&three, 3)) });
    assert_ne!(heard, (true, true));
    let (stops, other) = if heard.1 { (3, 2) } else { (2, 3) };
    assert!(heard.0 || heard.1 || local(ask(&three, stops)));
    // The next leader also knows about the stop permit, which expires when the server restarts.
    let next = if three.wait_for_status(|_| true).server == Server(1) { other } else { 1 };
    let hand_over = async |node: &kv_cluster::NodeClient| node.transfer(context(), Some(Server(next))).await;
    local(async {
        // On a busy machine an election may be in progress, in which case the client has to retry.
        while let Err(why) = three.cluster().request(hand_over).await.expect("a server answers") {
            assert!(why == NodeError::NoLeader || why.to_string().contains("retry in a moment"), "{why}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    assert!(!local(ask(&three, other)));
    three.stop(stops);
    three.restart(stops, |_| {});
    three.put("again");
    wait_until("the server may stop", || local(ask(&three, other)));
}

#[test]
fn a_wrong_address_of_a_new_server_is_discarded() {
    let mut three = Three::start();
    let wrong = free_address();
    let refused = local(async {
        let ask = async |node: &kv_cluster::NodeClient| {
            node.join(context(), Server(4), Some(wrong.clone()), None).await
        };
        three.cluster().request(ask).await.expect("a server answers")
    });
    assert!(matches!(refused, Err(NodeError::Invalid(why)) if why.contains(&wrong)));
    three.add(4, |_| {});
    three.wait_for_members(&[1, 2, 3, 4]);
    for server in 1..=3 {
        let node = three.nodes[&Server(server)].client();
        let status = local(async { node.status(context()).await }).expect("the server is running");
        assert_eq!(status.members[3].address, three.members[&Server(4)], "s{server}");
    }
}

#[test]
fn a_leader_with_a_full_disk_transfers_leadership() {
    let mut three = Three::start();
    let leader = three.wait_for_status(|_| true).server;
    three.stop(leader.0);
    three.restart(leader.0, |settings| settings.reserve_bytes = Some(u64::MAX));
    three.put("k");
    let transfer = async |to: Server| {
        let asked = three.cluster().request(async |node| node.transfer(context(), Some(to)).await).await;
        asked.expect("a server answers")
    };
    assert!(matches!(local(transfer(leader)), Err(NodeError::Invalid(why)) if why.contains("nearly full")));
    // If this server has to become the leader because no other server has all the entries, it leads only briefly.
    for other in (1..=3).filter(|server| *server != leader.0) {
        let node = three.nodes.remove(&Server(other)).expect("the server is running");
        drop(node);
        three.restart(other, |_| {});
        three.put("again");
    }
}

#[test]
fn several_servers_can_join_at_the_same_time() {
    let mut three = Three::start();
    (4..=6).for_each(|server| three.add(server, |_| {}));
    three.wait_for_members(&[1, 2, 3, 4, 5, 6]);
    // The outcome of an earlier change is stale once the next leader has made another change.
    let ask = |three: &Three, what: &str, server: u8| {
        let cluster = three.cluster();
        let asked = local(async {
            loop {
                let asked = match what {
                    "join" => {
                        cluster
                            .request(async |node| node.join(context(), Server(server), None, None).await)
                            .await
                    }
                    "leave" => {
                        cluster.request(async |node| node.leave(context(), Server(server)).await).await
                    }
                    _ => {
                        let to = Some(Server(server));
                        let asked = cluster.request(async |node| node.transfer(context(), to).await).await;
                        asked.map(|led| led.map(drop))
                    }
                };
                match asked.expect("a server answers") {
                    Err(NodeError::UnderWay | NodeError::NoLeader) => {}
                    done => return done,
                }
            }
        });
        assert_eq!(asked, Ok(()), "{what} s{server}");
    };
    for (what, server) in
        [("lead", 1), ("leave", 6), ("join", 6), ("lead", 2), ("leave", 6), ("lead", 1), ("join", 6)]
    {
        ask(&three, what, server);
    }
    three.wait_for_members(&[1, 2, 3, 4, 5, 6]);
}
