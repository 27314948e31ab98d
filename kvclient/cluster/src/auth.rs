//! How clients prove who they are, and the requests that manage users and roles.

use crate::json::bytes;
use crate::tls::{ANY_SERVER, PeerCertificate};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_store::auth::{Access, AuthChange, Permission, Secret};
use kv_store::{Bytes, Keys};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// A proof of identity other than a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Credentials {
    /// A user's name and password.
    Password(String, Secret<String>),
    /// A token from an earlier login.
    Token(Secret<String>),
}

impl Credentials {
    /// Parses an `Authorization` header: `Basic …`, `Bearer TOKEN`, or a token alone, as etcd's
    /// clients send it. Anything else becomes a token that no server accepts.
    pub fn from_header(header: &[u8]) -> Credentials {
        let header = String::from_utf8_lossy(header);
        let (scheme, value) = header.trim().split_once(' ').unwrap_or(("", header.trim()));
        let value = value.trim();

        // Basic authentication sends `USER:PASSWORD` in base64.
        if scheme.eq_ignore_ascii_case("basic")
            && let Ok(decoded) = STANDARD.decode(value)
            && let Some((user, password)) = String::from_utf8_lossy(&decoded).split_once(':')
        {
            return Credentials::Password(user.to_owned(), Secret(password.to_owned()));
        }
        Credentials::Token(Secret(value.to_owned()))
    }
}

/// What a connection proves about its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Channel {
    /// Nothing, because the cluster does not use TLS.
    Plain,
    /// Nothing, although the cluster uses TLS. Such a client must log in.
    NoCertificate,
    /// The client has a certificate with this common name.
    Certificate(String),
    /// The client runs in a server's process.
    Server,
    /// The client has a server's certificate. It has a server's rights only while that server is a
    /// member.
    ServerCertificate(PeerCertificate),
}

impl PeerCertificate {
    /// Returns what a TLS connection with this certificate, or without one, proves about its
    /// client.
    pub fn channel(certificate: Option<&PeerCertificate>) -> Channel {
        match certificate {
            None => Channel::NoCertificate,
            Some(certificate) if certificate.is_valid_for(ANY_SERVER) => {
                Channel::ServerCertificate(certificate.clone())
            }
            Some(certificate) => Channel::Certificate(certificate.common_name()),
        }
    }
}

impl Channel {
    /// Whether the client must be identified even for requests that need no permission.
    pub fn is_unproven(&self) -> bool {
        matches!(self, Channel::NoCertificate | Channel::ServerCertificate(_))
    }
}

/// A client as a server sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// Where it connected from; `None` in the server's own process.
    pub address: Option<SocketAddr>,
    /// What its connection proves.
    pub channel: Channel,
    /// What it claims. Credentials take precedence over a certificate.
    pub credentials: Option<Credentials>,
}

impl Client {
    /// A server of the cluster.
    pub const SERVER: Client =
        Client { address: None, channel: Channel::Server, credentials: None };
}

/// A request about users and roles. New variants are added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuthRequest {
    /// Verifies the caller, and returns [`AuthResponse::Caller`].
    WhoAmI,
    /// Verifies the caller's password, and returns [`AuthResponse::Token`].
    Login,
    /// Returns [`AuthResponse::Overview`]. A caller without the role `root` sees only its own user
    /// and roles.
    Overview,
    /// Enables authentication.
    Enable,
    /// Adds a user, who may have no password.
    AddUser(String, Option<Secret<String>>),
    /// Sets a user's password.
    SetPassword(String, Secret<String>),
    /// Makes any change except enabling authentication, for which the server must choose the key.
    Change(AuthChange),
}

/// The response to an [`AuthRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuthResponse {
    /// The change was made.
    Done,
    /// The caller's user name; `None` for a server, and while authentication is disabled.
    Caller(Option<String>),
    /// A token that every server accepts in place of the password.
    Token(Secret<String>),
    /// Users and roles.
    Overview(Overview),
}

/// Users and roles, without any secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overview {
    /// Whether permissions are enforced.
    pub enabled: bool,
    /// The users, by name.
    pub users: BTreeMap<String, UserInfo>,
    /// The permissions of each role.
    pub roles: BTreeMap<String, Vec<Permission>>,
}

/// A user, without the password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserInfo {
    /// The names of the user's roles.
    pub roles: BTreeSet<String>,
    /// Whether the user has a password.
    pub password: bool,
}

impl Overview {
    /// Returns why a user's password cannot be set, if the store would silently ignore it.
    pub fn password_refusal(&self, user: &str) -> Option<String> {
        if self.users.get(user)?.password {
            return None;
        }
        let advice = if self.enabled && user == kv_store::auth::ROOT {
            "Add another user with a password and the role `root`"
        } else {
            "Delete the user, and add it again with its roles"
        };
        Some(format!("cannot set a password: this user logs in only with a certificate. {advice}"))
    }

    /// Returns the JSON that `kv` and the HTTP API print.
    pub fn to_json(&self) -> Value {
        let mut roles = Map::new();
        for (name, permissions) in &self.roles {
            roles.insert(name.clone(), permissions.iter().map(permission_json).collect());
        }
        json!({"enabled": self.enabled, "users": self.users, "roles": roles})
    }
}

/// Returns the keys with a prefix, which may be empty.
pub fn keys_with_prefix(prefix: &[u8]) -> Keys {
    Keys::with_prefix(prefix)
}

/// Returns the simplest description of some keys, as pairs of a JSON field's name and its value.
pub fn describe_keys(keys: &Keys) -> Vec<(&'static str, Bytes)> {
    match keys {
        Keys::One(key) => vec![("key", key.clone())],
        _ if *keys == Keys::all() => vec![("prefix", Bytes::default())],
        _ if *keys == Keys::with_prefix(keys.first()) => vec![("prefix", keys.first().clone())],
        Keys::Range(from, end) => vec![("from", from.clone()), ("end", end.clone())],
        Keys::From(from) => vec![("from", from.clone())],
    }
}

/// Converts a permission to JSON. A key that is not text goes into a field with the suffix
/// `Base64`.
fn permission_json(permission: &Permission) -> Value {
    let mut fields = Map::new();
    for (name, key) in describe_keys(&permission.keys) {
        match std::str::from_utf8(&key) {
            Ok(text) => fields.insert(name.to_owned(), text.into()),
            Err(_) => fields.insert(format!("{name}Base64"), STANDARD.encode(&key).into()),
        };
    }
    fields.insert("access".to_owned(), json!(permission.access));
    fields.into()
}

/// Parses a permission in the format of [`Overview::to_json`]. The access may be missing.
///
/// # Errors
/// Returns a message if the JSON is invalid, or does not select keys in exactly one way.
pub fn parse_permission(json: &[u8]) -> Result<(Option<Access>, Keys), String> {
    const EXPECTED: &str = r#"expected {"access":"read","prefix":"a/"}; the access is read, write or readwrite, and the keys are a `key`, a `prefix`, or `from` with an optional `end`"#;
    crate::json::check_size(json)?;
    let mut fields: BTreeMap<String, String> =
        serde_json::from_slice(json).map_err(|_| EXPECTED)?;

    let access = match fields.remove("access") {
        Some(text) => {
            Some(serde_json::from_value(text.to_lowercase().into()).map_err(|_| EXPECTED)?)
        }
        None => None,
    };
    let key = take_key_field(&mut fields, "key")?;
    let prefix = take_key_field(&mut fields, "prefix")?;
    let from = take_key_field(&mut fields, "from")?;
    let end = take_key_field(&mut fields, "end")?;
    let keys = match (key, prefix, from, end) {
        (Some(key), None, None, None) => Keys::One(key),
        (None, Some(prefix), None, None) => keys_with_prefix(&prefix),
        (None, None, Some(from), Some(end)) => Keys::Range(from, end),
        (None, None, Some(from), None) => Keys::From(from),
        _ => return Err(EXPECTED.to_owned()),
    };

    // Any field that is left is unknown.
    if !fields.is_empty() {
        return Err(EXPECTED.to_owned());
    }
    Ok((access, keys))
}

/// Removes a field that is given as text or as base64, and returns its bytes if it is present.
fn take_key_field(
    fields: &mut BTreeMap<String, String>,
    name: &str,
) -> Result<Option<Bytes>, String> {
    let text = fields.remove(name);
    let base64 = fields.remove(&format!("{name}Base64"));
    if text.is_none() && base64.is_none() {
        return Ok(None);
    }
    bytes(name, text, base64).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn permissions_round_trip_through_json() {
        let mut random = rand_pcg::Pcg32::seed_from_u64(1);
        for round in 0..2_000 {
            let mut random_key = || -> Bytes {
                let bytes = (0..random.random_range(1..3))
                    .map(|_| b"\0ab\"\xff"[random.random_range(0..5)]);
                bytes.collect::<Vec<u8>>().into()
            };
            let ranges = [
                Keys::One(random_key()),
                Keys::From(random_key()),
                Keys::Range(random_key(), random_key()),
                keys_with_prefix(&random_key()),
            ];
            let access = [Access::Read, Access::Write, Access::ReadWrite][round % 3];
            for keys in ranges {
                let json = permission_json(&Permission { access, keys: keys.clone() }).to_string();
                assert_eq!(parse_permission(json.as_bytes()), Ok((Some(access), keys)), "{json}");
            }
        }
        for invalid in
            [r#"{"key":"a","prefix":"a"}"#, r#"{"end":"a"}"#, r#"{"key":"a","acces":"read"}"#, "[]"]
        {
            assert!(parse_permission(invalid.as_bytes()).is_err(), "{invalid}");
        }
    }

    #[test]
    fn authorization_headers_are_parsed() {
        let password = Credentials::Password("ann".to_owned(), Secret("a:b".to_owned()));
        let token = Credentials::Token(Secret("t.1".to_owned()));
        for (header, expected) in
            [("basic  YW5uOmE6Yg==", &password), ("Bearer t.1", &token), ("t.1", &token)]
        {
            assert_eq!(Credentials::from_header(header.as_bytes()), *expected);
        }
    }
}
