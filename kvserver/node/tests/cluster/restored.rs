//! Tests that restore backups on the servers of a new cluster.

use crate::three::{Three, local};
use kv_cluster::auth::{AuthRequest, AuthResponse, Credentials};
use kv_cluster::protocol::Consistency;
use kv_cluster::{Cluster, Options};
use kv_node::{Node, restore};
use kv_store::auth::{AuthChange, AuthError, Secret};
use kvclient::protocol::Server;
use labrpc::context;
use std::fs;
use std::time::Duration;

impl Three {
    /// Returns the output of `kv backup` without its header and trailer.
    fn backup(&self) -> Vec<u8> {
        let node = self.nodes[&Server(1)].client();
        local(async {
            let (mut bytes, mut next) = (Vec::new(), None);
            while let Some(part) = node
                .backup(context(), next)
                .await
                .expect("the server is running")
                .expect("the cluster runs the store")
            {
                bytes.extend(part.bytes);
                next = Some((part.number, next.map_or(0, |(_, had)| had) + 1));
            }
            bytes
        })
    }

    /// Waits until this server follows a leader and all servers are voters. A server that is restarting does not
    /// respond.
    fn wait_until_all_are_voters(&self, server: u8) {
        let node = self.nodes[&Server(server)].client();
        local(async {
            loop {
                if let Ok(status) = node.status(context()).await
                    && status.leader.is_some()
                    && status.members.iter().filter(|member| member.votes).count() == 3
                {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
    }
}

/// Stops all servers and starts new ones. The backup is restored on the ones listed in `servers`.
fn restore_on(servers: &[u8]) -> Three {
    let mut three = Three::start();
    three.put("old");
    let backup = three.backup();
    (1..=3).for_each(|server| three.stop(server));
    three.wipe(&[1, 2, 3]);
    for server in servers {
        assert_eq!(restore(&three.settings(*server), &*backup).expect("the data directory is empty"), 1);
        let why =
            restore(&three.settings(*server), &*backup).expect_err("the directory has data").to_string();
        assert!(why.contains("already contains cluster data"), "{why}");
    }
    (1..=3).for_each(|server| three.restart(server, |_| {}));
    // The client sends its request before the cluster exists.
    three.put("early");
    (1..=3).for_each(|server| three.wait_until_all_are_voters(server));
    three
}

#[test]
fn restoring_a_backup_on_every_server_creates_one_cluster() {
    let mut three = restore_on(&[1, 2, 3]);
    three.put("new");
    for server in 1..=3 {
        for key in ["old", "new"] {
            assert_eq!(three.read(server, key, Consistency::Strong).as_deref(), Ok("x"), "s{server}");
        }
    }
    (1..=3).for_each(|server| three.stop(server));
    // Operators may have stored other files in the directory.
    let own = three.settings(1).data.join("restored-backup-of-monday");
    fs::create_dir(&own).expect("the directory can be created");
    (1..=3).for_each(|server| three.restart(server, |_| {}));
    assert_eq!(three.read(3, "new", Consistency::Strong).as_deref(), Ok("x"));
    assert!(own.exists());
}

#[test]
fn an_interrupted_restore_does_not_start_with_empty_data() {
    let three = Three::start();
    let backup = three.backup();
    let mut settings = three.settings(1);
    settings.data = three.folder.path().join("restored");
    let half = &backup[..backup.len() / 2];
    restore(&settings, half).expect_err("half of the backup is missing");
    let why = Node::start(settings.clone()).err().expect("the data is incomplete").to_string();
    assert!(why.contains("restore the backup again"), "{why}");
    fs::remove_dir_all(&settings.data).expect("the directory can be deleted");
    restore(&settings, &*backup).expect("the backup is complete");
}

#[test]
fn servers_without_the_backup_join_one_that_has_it() {
    let three = restore_on(&[2]);
    assert_eq!(three.read(1, "old", Consistency::Strong).as_deref(), Ok("x"));
}

#[test]
fn a_restored_cluster_keeps_its_users_but_not_their_tokens() {
    let mut three = Three::start();
    let (root, password) = (|| "root".to_owned(), || Secret("secret".to_owned()));
    let ask = |three: &Three, credentials, request: AuthRequest| {
        let cluster = || {
            Cluster::new(
                three.members.values().cloned().collect(),
                Options { credentials, ..Options::default() },
            )
        };
        local(async { cluster().request(async |node| node.auth(context(), request.clone()).await).await })
            .expect("a response")
    };
    let grant = AuthRequest::Change(AuthChange::GrantRole { user: root(), role: root() });
    for request in [AuthRequest::AddUser(root(), Some(password())), grant, AuthRequest::Enable] {
        ask(&three, None, request).expect("the request is valid");
    }
    let log_in =
        |three: &Three| match ask(three, Some(Credentials::Password(root(), password())), AuthRequest::Login)
        {
            Ok(AuthResponse::Token(token)) => Some(Credentials::Token(token)),
            other => panic!("{other:?}"),
        };
    let (old, backup) = (log_in(&three), three.backup());
    (1..=3).for_each(|server| three.stop(server));
    three.wipe(&[1, 2, 3]);
    restore(&three.settings(2), &*backup).expect("the data directory is empty");
    (1..=3).for_each(|server| three.restart(server, |_| {}));
    (1..=3).for_each(|server| three.wait_until_all_are_voters(server));
    assert_eq!(ask(&three, old, AuthRequest::WhoAmI), Err(AuthError::InvalidToken.into()));
    assert_eq!(ask(&three, log_in(&three), AuthRequest::WhoAmI), Ok(AuthResponse::Caller(Some(root()))));
}
