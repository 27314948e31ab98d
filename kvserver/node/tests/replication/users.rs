//! Permissions take effect in the order of the log, and a retry is recognized whatever happens to
//! them in between.

use kv_node::replication::{Entry, EntryResult, Log, StoreMachine, load, save};
use kv_store::auth::{Access, AuthChange, Caller, Permission, ROOT, Secret};
use kv_store::{Command, Keys};
use raftlab_types::{KvCall, KvOutcome, Op};

fn change(log: &mut Log<StoreMachine>, change: AuthChange) {
    let entry = Entry::As(Caller::Server, Box::new(Entry::Command(Command::Auth(change))));
    assert!(matches!(log.machine.execute_entry(1, entry), EntryResult::Store(Ok(_))));
}

fn enable_auth(log: &mut Log<StoreMachine>) {
    change(log, AuthChange::Enable { token_key: Secret("key".into()) });
}

/// Returns a store in which ann and bob may change the key of their own name. Authentication is not
/// enabled yet.
fn log_with_users() -> Log<StoreMachine> {
    let mut log = Log::default();
    for name in [ROOT, "ann", "bob"] {
        let user = name.to_owned();
        let role = name.to_owned();
        let permission = Permission { access: Access::ReadWrite, keys: Keys::One(name.into()) };
        change(&mut log, AuthChange::AddUser { user: user.clone(), hash: None });
        change(&mut log, AuthChange::AddRole { role: role.clone() });
        change(&mut log, AuthChange::GrantPermission { role: role.clone(), permission });
        change(&mut log, AuthChange::GrantRole { user, role });
    }
    log
}

/// Appends to a key as a user, or anonymously if the name is empty. All callers use the same client
/// ID.
fn append(log: &mut Log<StoreMachine>, user: &str, key: &str, op_id: u64) -> KvOutcome {
    let mut entry = Entry::Numbered(
        Op { client_id: 1, op_id },
        KvCall::Append { key: key.to_owned(), value: "x".to_owned() },
    );
    if !user.is_empty() {
        entry = Entry::As(
            Caller::User { name: user.to_owned(), password_revision: None },
            Box::new(entry),
        );
    }
    let EntryResult::Call(outcome) = log.machine.execute_entry(1, entry) else {
        panic!("not a call")
    };
    outcome
}

#[test]
fn one_user_cannot_suppress_the_writes_of_another() {
    let mut log = log_with_users();
    enable_auth(&mut log);
    for (bob_op, ann_op) in [(1, 1), (9, 2)] {
        append(&mut log, "bob", "bob", bob_op);
        append(&mut log, "", "bob", bob_op);
        assert_eq!(append(&mut log, "ann", "ann", ann_op), KvOutcome::Done {});
    }
    assert_eq!(append(&mut log, "bob", "ann", 10), KvOutcome::Failed {});
    assert_eq!([log.machine.text("ann"), log.machine.text("bob")], ["xx", "xx"]);
}

#[test]
fn a_retry_is_executed_once_and_never_reported_as_failed() {
    let mut log = log_with_users();
    append(&mut log, "", "ann", 1);
    enable_auth(&mut log);
    assert_eq!(append(&mut log, "", "ann", 1), KvOutcome::Unknown {});
    assert_eq!(append(&mut log, "ann", "ann", 1), KvOutcome::Done {});
    append(&mut log, "ann", "ann", 2);
    change(&mut log, AuthChange::DeleteRole { role: "ann".to_owned() });
    let mut snapshot = Vec::new();
    save(&mut log, &mut snapshot).expect("writing to memory succeeds");
    log = load(&snapshot[..]).expect("the snapshot is valid");
    assert_eq!(append(&mut log, "ann", "ann", 2), KvOutcome::Done {});
    assert_eq!(append(&mut log, "ann", "ann", 3), KvOutcome::Failed {});
    append(&mut log, "bob", "bob", 4);
    change(&mut log, AuthChange::Disable);
    assert_eq!(append(&mut log, "", "bob", 4), KvOutcome::Done {});
    assert_eq!([log.machine.text("ann"), log.machine.text("bob")], ["xx", "x"]);
}
