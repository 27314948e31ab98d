//! Verifies passwords and tokens.
//!
//! Invariants
//! - bcrypt never runs on the server's thread.
//! - Attempts for one user from one address are checked one at a time, with growing pauses after failures. Other
//!   addresses are not affected, so nobody can lock a user out from elsewhere.

use crate::access::secrets::random_bytes;
use crate::access::tokens::{self, Tokens};
use hmac_sha256::HMAC;
use kv_store::Bytes;
use kv_store::auth::{Auth, AuthError, Caller, Secret, User};
use std::cell::RefCell;
use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{sleep_until, timeout};

/// etcd's default. One hash takes about 70 ms.
const BCRYPT_COST: u32 = 10;
/// bcrypt ignores anything beyond this length.
const MAX_PASSWORD_BYTES: usize = 72;
/// The number of hashes that are computed at a time. Logins must not starve the threads that serve requests.
const MAX_HASHES: usize = 2;
/// The number of consecutive failures that cause no pause.
const FREE_FAILURES: u32 = 2;
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// How long an attempt waits for earlier ones.
const MAX_WAIT: Duration = Duration::from_secs(3);
/// How long attempts are remembered.
const MEMORY: Duration = Duration::from_secs(600);

/// The attempts for one user from one address.
struct Attempts {
    failures: u32,
    last: Instant,
    /// The fingerprint of the last correct password and its hash. HTTP clients send their password with every request.
    verified: Option<[u8; 32]>,
}

/// The address, and the name of an existing user. All other names share `None`.
type Source = (Option<IpAddr>, Option<String>);

/// The login state of one server.
pub(crate) struct Logins {
    attempts: RefCell<HashMap<Source, Rc<Mutex<Attempts>>>>,
    tokens: RefCell<Tokens>,
    hashing: Semaphore,
    fingerprint_key: [u8; 32],
}

impl Default for Logins {
    fn default() -> Logins {
        let (attempts, tokens) = Default::default();
        Logins { attempts, tokens, hashing: Semaphore::new(MAX_HASHES), fingerprint_key: random_bytes() }
    }
}

pub(super) fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn hash(password: &str) -> Secret<Bytes> {
    let parts = bcrypt::hash_with_salt(password, BCRYPT_COST, random_bytes()).expect("the cost is valid");
    Secret(parts.format_for_version(bcrypt::Version::TwoA).as_str().into())
}

impl Logins {
    async fn off_thread<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let _permit = self.hashing.acquire().await;
        tokio::task::spawn_blocking(work).await.ok()
    }

    /// Hashes a new password.
    pub(super) async fn hash(&self, Secret(password): Secret<String>) -> Result<Secret<Bytes>, AuthError> {
        if password.len() > MAX_PASSWORD_BYTES {
            return Err(AuthError::PasswordTooLong);
        }
        // This fails only while the server is shutting down.
        self.off_thread(move || hash(&password)).await.ok_or(AuthError::TooManyAttempts)
    }

    /// Verifies a password. `user` is the user with this name, if there is one.
    pub(super) async fn verify_password(
        &self,
        from: Option<IpAddr>,
        name: &str,
        user: Option<User>,
        password: &str,
    ) -> Result<Caller, AuthError> {
        let attempts = self.attempts((from, user.is_some().then(|| name.to_owned())));
        let mut attempts =
            timeout(MAX_WAIT, attempts.lock()).await.map_err(|_| AuthError::TooManyAttempts)?;
        if let Some(doublings) = attempts.failures.checked_sub(FREE_FAILURES + 1) {
            sleep_until((attempts.last + MAX_PAUSE.min(FIRST_PAUSE * (1 << doublings.min(16)))).into()).await;
        }
        // The failure is counted first, because the client may hang up instead of waiting for it.
        (attempts.failures, attempts.last) = (attempts.failures.saturating_add(1), Instant::now());
        let (stored, password_revision) = match user {
            Some(user) => (Some(user.password.ok_or(AuthError::NoPassword)?.0), Some(user.password_revision)),
            None => (None, None),
        };
        let pair = [stored.as_deref().unwrap_or_default(), &[0], password.as_bytes()].concat();
        if !attempts.verified.is_some_and(|known| HMAC::verify(&pair, self.fingerprint_key, &known)) {
            let password = password.to_owned();
            let matches = self.off_thread(move || match stored {
                Some(stored) => bcrypt::verify(password, &String::from_utf8_lossy(&stored)).unwrap_or(false),
                // An unknown user takes as long as a wrong password.
                None => std::hint::black_box(hash(&password)).0.is_empty(),
            });
            if matches.await != Some(true) {
                return Err(AuthError::LoginFailed);
            }
            attempts.verified = Some(HMAC::mac(&pair, self.fingerprint_key));
        }
        attempts.failures = 0;
        Ok(Caller::User { name: name.to_owned(), password_revision })
    }

    fn attempts(&self, source: Source) -> Rc<Mutex<Attempts>> {
        let mut all = self.attempts.borrow_mut();
        if all.len() == all.capacity() && !all.contains_key(&source) {
            all.retain(|_, attempts| attempts.try_lock().map_or(true, |idle| idle.last.elapsed() < MEMORY));
        }
        let new = || Rc::new(Mutex::new(Attempts { failures: 0, last: Instant::now(), verified: None }));
        all.entry(source).or_insert_with(new).clone()
    }

    pub(super) fn issue_token(&self, auth: &Auth, caller: &Caller) -> Secret<String> {
        tokens::issue(auth, caller, unix_time())
    }

    pub(super) fn verify_token(&self, auth: &Auth, token: &str) -> Result<Caller, AuthError> {
        self.tokens.borrow_mut().verify(auth, token, unix_time())
    }
}
