//! Permissions, compared with a check of every single key.

use fastrand::Rng;
use kv_store::auth::{Access, AuthChange, Caller, Permission, ROOT, Secret};
use kv_store::{Bytes, Command, Keys, Requirement, Store};

/// Returns all keys of up to this length from a small alphabet.
fn all_keys(length: usize) -> Vec<Bytes> {
    let mut keys = vec![Vec::new()];
    for _ in 0..length {
        keys =
            keys.iter().flat_map(|key| [&[][..], &[0], &[1], &[2]].map(|end| [key, end].concat())).collect();
    }
    keys.into_iter().filter(|key| !key.is_empty()).map(Bytes::from).collect()
}

#[test]
fn a_range_is_allowed_exactly_if_all_of_its_keys_are() {
    let (bounds, keys, random) = (all_keys(2), all_keys(4), &mut Rng::with_seed(1));
    let mut pick = || loop {
        let [from, to] = [(); 2].map(|()| bounds[random.usize(..bounds.len())].clone());
        let access = [Access::Read, Access::Write, Access::ReadWrite][random.usize(..3)];
        match random.u8(..8) {
            0 => return Permission { access, keys: Keys::From(from) },
            1..4 => return Permission { access, keys: Keys::One(from) },
            _ if from < to => return Permission { access, keys: Keys::Range(from, to) },
            _ => {}
        }
    };
    let (ann, mut allowed) = (Caller::User { name: "ann".to_owned(), password_revision: None }, 0);
    for _ in 0..300 {
        let (mut store, granted) = (Store::default(), [(); 6].map(|()| pick()));
        let mut change = |change| store.execute(&Command::Auth(change)).expect("the change is valid");
        for user in [ROOT, "ann"] {
            change(AuthChange::AddUser { user: user.to_owned(), hash: None });
        }
        change(AuthChange::GrantRole { user: ROOT.to_owned(), role: ROOT.to_owned() });
        for (number, permission) in granted.iter().cloned().enumerate() {
            change(AuthChange::AddRole { role: number.to_string() });
            change(AuthChange::GrantPermission { role: number.to_string(), permission });
            change(AuthChange::GrantRole { user: "ann".to_owned(), role: number.to_string() });
        }
        change(AuthChange::Enable { token_key: Secret::default() });
        for wanted in [(); 20].map(|()| pick()) {
            let has = |key: &Bytes, other_than| {
                granted.iter().any(|one| one.access != other_than && one.keys.contains(key))
            };
            let expected = keys.iter().filter(|key| wanted.keys.contains(key)).all(|key| {
                (wanted.access == Access::Write || has(key, Access::Write))
                    && (wanted.access == Access::Read || has(key, Access::Read))
            });
            let result = store.authorize(&ann, Requirement::Keys(wanted.access, &wanted.keys));
            assert_eq!(result.is_ok(), expected, "{wanted:?} with {granted:?}");
            allowed += usize::from(expected);
        }
    }
    assert!((1_000..5_000).contains(&allowed), "{allowed}");
}
