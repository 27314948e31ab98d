//! Permissions, compared with a check of every single key.

use fastrand::Rng;
use kv_store::auth::{Access, AuthChange, Caller, Permission, ROOT, Secret};
use kv_store::{Bytes, Command, Keys, Operation, Put, Requirement, Store};
use std::collections::BTreeSet;

/// Returns all keys of up to this length from a small alphabet.
fn all_keys(length: usize) -> Vec<Bytes> {
    let mut keys = vec![Vec::new()];
    for _ in 0..length {
        keys = keys
            .iter()
            .flat_map(|key| [&[][..], &[0], &[1], &[2]].map(|end| [key, end].concat()))
            .collect();
    }
    keys.into_iter().filter(|key| !key.is_empty()).map(Bytes::from).collect()
}

#[test]
fn range_is_allowed_iff_all_its_keys_are_allowed() {
    let bounds = all_keys(2);
    let keys: BTreeSet<Bytes> = all_keys(4).into_iter().collect();
    let rng = &mut Rng::with_seed(1);
    let mut random_permission = || loop {
        let [from, to] = [(); 2].map(|()| bounds[rng.usize(..bounds.len())].clone());
        let access = [Access::Read, Access::Write, Access::ReadWrite][rng.usize(..3)];
        match rng.u8(..8) {
            0 => return Permission { access, keys: Keys::From(from) },
            1..4 => return Permission { access, keys: Keys::One(from) },
            _ if from < to => return Permission { access, keys: Keys::Range(from, to) },
            _ => {}
        }
    };
    let ann = Caller::User { name: "ann".to_owned(), password_revision: None };
    let mut allowed_count = 0;
    for _ in 0..300 {
        let mut store = Store::default();
        let permissions = [(); 6].map(|()| random_permission());
        let mut change =
            |change| store.execute(&Command::Auth(change)).expect("the change is valid");
        for user in [ROOT, "ann"] {
            change(AuthChange::AddUser { user: user.to_owned(), hash: None });
        }
        change(AuthChange::GrantRole { user: ROOT.to_owned(), role: ROOT.to_owned() });
        for (number, permission) in permissions.iter().cloned().enumerate() {
            change(AuthChange::AddRole { role: number.to_string() });
            change(AuthChange::GrantPermission { role: number.to_string(), permission });
            change(AuthChange::GrantRole { user: "ann".to_owned(), role: number.to_string() });
        }
        change(AuthChange::Enable { token_key: Secret::default() });
        for (lease, requested) in (1..).zip([(); 20].map(|()| random_permission())) {
            let is_covered = |key: &Bytes, excluded| {
                permissions.iter().any(|permission| {
                    permission.access != excluded && permission.keys.contains(key)
                })
            };
            let expected = keys.iter().filter(|key| requested.keys.contains(key)).all(|key| {
                (requested.access == Access::Write || is_covered(key, Access::Write))
                    && (requested.access == Access::Read || is_covered(key, Access::Read))
            });
            let result =
                store.authorize(&ann, Requirement::Keys(requested.access, &requested.keys));
            assert_eq!(result.is_ok(), expected, "{requested:?} with {permissions:?}");
            store.execute(&Command::grant(lease, 1)).expect("the lease is new");
            for key in keys.iter().filter(|key| requested.keys.contains(key)).cloned() {
                let put =
                    Put { value: Some(key.clone()), key, lease: Some(lease), previous: false };
                store.execute(&Command::Do(Operation::Put(put))).expect("the put is valid");
            }
            let result = store.authorize(&ann, Requirement::Leases(requested.access, &[lease]));
            assert_eq!(result.is_ok(), expected, "a lease on {requested:?} with {permissions:?}");
            allowed_count += usize::from(expected);
        }
        // What earlier checks have cached ends with the next change.
        for role in (0..permissions.len()).map(|number| number.to_string()) {
            store.execute(&Command::Auth(AuthChange::DeleteRole { role })).expect("it exists");
        }
        let Permission { access, keys } = &permissions[0];
        assert!(store.authorize(&ann, Requirement::Keys(*access, keys)).is_err());
    }
    assert!((1_000..5_000).contains(&allowed_count), "{allowed_count}");
}

#[test]
fn a_deleted_role_is_taken_from_exactly_the_users_who_have_it() {
    let (mut rng, mut store) = (Rng::with_seed(1), Store::default());
    for _ in 0..5_000 {
        let [user, role] = [0; 2].map(|_| rng.u8(..3).to_string());
        let mut expected = store.auth().users.clone();
        let change = match rng.u8(..8) {
            0 => AuthChange::AddUser { user, hash: None },
            1 => AuthChange::DeleteUser { user },
            2 => AuthChange::AddRole { role },
            3 => AuthChange::RevokeRole { user, role },
            4 => AuthChange::DeleteRole { role },
            _ => AuthChange::GrantRole { user, role },
        };
        let _ = store.execute(&Command::Auth(change.clone()));
        if let AuthChange::DeleteRole { role } = change {
            for user in expected.values_mut() {
                user.roles.remove(&role);
            }
            assert_eq!(store.auth().users, expected);
        }
    }
}
