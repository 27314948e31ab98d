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
    /// The signing key with which the tokens in `in_use` were verified.
    key: Secret<kv_store::Bytes>,
    in_use: Recent<String, VerifiedToken>,
}

struct VerifiedToken {
    caller: Caller,
    last_use: Duration,
}

/// Returns a token: a signature, followed by the caller and the expiry time, all in base64.
pub(super) fn issue(auth: &Auth, caller: &Caller, now: Duration) -> Secret<String> {
    let claims = encode(&(caller, (now + LIFETIME).as_secs()));
    let signature = HMAC::mac(&claims, &auth.token_key.0);
    Secret(URL_SAFE_NO_PAD.encode([&signature[..], &claims].concat()))
}

/// Returns the caller in a token, if the token was signed with `key` and has not expired.
fn read_caller(token: &str, key: &[u8], now: Duration) -> Option<Caller> {
    let bytes = URL_SAFE_NO_PAD.decode(token).ok()?;
    let (signature, claims) = bytes.split_first_chunk()?;

    // Refuse the empty key, with which anybody could sign. A backup contains it in place of the
    // real key.
    if key.is_empty() || !HMAC::verify(claims, key, signature) {
        return None;
    }
    let (caller, expiry): (Caller, u64) = decode(claims).ok()?;
    if now.as_secs() < expiry { Some(caller) } else { None }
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
        // A new key invalidates every token, including those that are cached.
        if self.key != auth.token_key {
            *self = Tokens { key: auth.token_key.clone(), ..Tokens::default() };
        }

        // Accept a token that was used recently, even if it has expired.
        self.in_use.touch(token, now, IDLE_TIMEOUT);
        if let Some(verified) = self.in_use.current.get_mut(token)
            && now.saturating_sub(verified.last_use) < IDLE_TIMEOUT
        {
            verified.last_use = now;
            return Ok(verified.caller.clone());
        }

        // Otherwise check its signature and its expiry time.
        let Secret(key) = &self.key;
        let caller = read_caller(token, key, now).ok_or(AuthError::InvalidToken)?;
        let verified = VerifiedToken { caller: caller.clone(), last_use: now };
        self.in_use.current.insert(token.to_owned(), verified);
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
