//! Login tokens. They are signed with a replicated key, so every server accepts them, and a login
//! is not a write.
//!
//! A token is valid for an hour. After that, a server keeps accepting it as long as it is in use
//! there, because some etcd clients rely on that and never log in again.

use crate::access::recent::Recent;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac_sha256::HMAC;
use kv_store::auth::{Auth, AuthError, Caller, Secret};
use labrpc::{decode, encode};
use std::time::Duration;

const LIFETIME: Duration = Duration::from_secs(3_600);
/// How long a token remains valid after its last use. etcd has the same default.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// The tokens that are in use on this server. Times are measured from the Unix epoch.
#[derive(Default)]
pub(super) struct Tokens {
    /// The key with which they were verified.
    key: Secret<kv_store::Bytes>,
    /// The caller and the last use of each token.
    in_use: Recent<String, (Caller, Duration)>,
}

pub(super) fn issue(auth: &Auth, caller: &Caller, now: Duration) -> Secret<String> {
    let claims = encode(&(caller, (now + LIFETIME).as_secs()));
    Secret(URL_SAFE_NO_PAD.encode([&HMAC::mac(&claims, &auth.token_key.0)[..], &claims].concat()))
}

impl Tokens {
    /// Returns the caller to whom a token was issued. The store checks whether that login is still
    /// valid.
    pub(super) fn verify(
        &mut self,
        auth: &Auth,
        token: &str,
        now: Duration,
    ) -> Result<Caller, AuthError> {
        let is_recent = |last_use: Duration| now.saturating_sub(last_use) < IDLE_TIMEOUT;
        // A new key invalidates every token, including those that are cached.
        if self.key != auth.token_key {
            *self = Tokens { key: auth.token_key.clone(), ..Tokens::default() };
        }

        self.in_use.touch(token, now, IDLE_TIMEOUT);
        if let Some((caller, last_use)) =
            self.in_use.current.get_mut(token).filter(|(_, last_use)| is_recent(*last_use))
        {
            *last_use = now;
            return Ok(caller.clone());
        }

        let bytes = URL_SAFE_NO_PAD.decode(token).unwrap_or_default();
        let mac_and_claims = bytes.split_first_chunk();
        let mac_and_claims = mac_and_claims.filter(|(mac, claims)| {
            !self.key.0.is_empty() && HMAC::verify(claims, &self.key.0, mac)
        });
        let claims: Option<(Caller, u64)> =
            mac_and_claims.and_then(|(_, claims)| decode(claims).ok());
        let (caller, _) =
            claims.filter(|(_, expiry)| now.as_secs() < *expiry).ok_or(AuthError::InvalidToken)?;

        self.in_use.current.insert(token.to_owned(), (caller.clone(), now));
        Ok(caller)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn auth_with_key(key: &str) -> Auth {
        Auth { token_key: Secret(key.into()), ..Auth::default() }
    }

    fn test_caller() -> Caller {
        Caller::User { name: "ann".to_owned(), password_revision: Some(2) }
    }

    #[test]
    fn a_token_lasts_beyond_an_hour_only_while_it_is_used() {
        let auth = auth_with_key("key");
        let minutes = |count: u64| Duration::from_secs(60 * count);
        let Secret(token) = issue(&auth, &test_caller(), minutes(0));
        let mut tokens = Tokens::default();
        for now in [59, 63, 67] {
            assert_eq!(tokens.verify(&auth, &token, minutes(now)), Ok(test_caller()));
        }
        assert!(Tokens::default().verify(&auth, &token, minutes(67)).is_err());
        assert!(tokens.verify(&auth, &token, minutes(73)).is_err());
    }

    #[test]
    fn only_unchanged_tokens_signed_with_the_current_key_are_valid() {
        let auth = auth_with_key("key");
        let now = Duration::ZERO;
        let mut tokens = Tokens::default();
        let Secret(token) = issue(&auth, &test_caller(), now);
        for index in 0..token.len() {
            let replacement = if &token[index..=index] == "A" { "B" } else { "A" };
            for tampered in [
                token[..index].to_owned(),
                [&token[..index], replacement, &token[index + 1..]].concat(),
            ] {
                assert!(tokens.verify(&auth, &tampered, now).is_err(), "{tampered}");
            }
        }
        assert!(tokens.verify(&auth, &token, now).is_ok());
        assert!(tokens.verify(&auth_with_key("next"), &token, now).is_err());
        // A backup has an empty key, which everybody knows.
        assert!(
            tokens
                .verify(&auth_with_key(""), &issue(&auth_with_key(""), &test_caller(), now).0, now)
                .is_err()
        );
    }
}
