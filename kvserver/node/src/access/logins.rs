//! Verifies passwords and tokens.
//!
//! A *source* is a user together with an IP address. To slow down guessing, the server remembers
//! the recent login attempts of each source.
//!
//! Invariants
//! - bcrypt never runs on the server's thread.
//! - Attempts for one user from one address are checked one at a time, with growing pauses after
//!   failures. Other addresses are not affected, so nobody can lock a user out from elsewhere.
//! - Repeating a wrong password is not a guess. It neither waits for other attempts nor delays
//!   them.
//! - A correct password does not shorten the pauses of somebody who is guessing from the same
//!   address.

use crate::access::recent::Recent;
use crate::access::tokens::{self, Tokens};
use crate::secrets::random_bytes;
use hmac_sha256::HMAC;
use kv_store::Bytes;
use kv_store::auth::{Auth, AuthError, Caller, Secret, User};
use labrpc::system::{run_blocking, unix_time};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// etcd's default. One hash takes about 70 ms.
const BCRYPT_COST: u32 = 10;
/// bcrypt ignores anything beyond this length.
const MAX_PASSWORD_BYTES: usize = 72;
/// The number of hashes that are computed at a time. Logins must not starve the threads that serve
/// requests.
const MAX_CONCURRENT_HASHES: usize = 2;
/// The number of failures that cause no pause.
const FAILURES_BEFORE_BACKOFF: u32 = 2;
const INITIAL_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// Keeps the computation of a pause from overflowing.
const MAX_DOUBLINGS: u32 = 16;
/// How long an attempt waits for earlier attempts from the same source before it is refused.
const MAX_WAIT: Duration = Duration::from_secs(3);
/// How long attempts are remembered.
const ATTEMPT_TTL: Duration = Duration::from_secs(600);

/// The time without a failure after which the pauses start over.
const QUIET_PERIOD: Duration = Duration::from_secs(60);
/// The number of wrong passwords that are remembered for one user and address.
const MAX_WRONG_PASSWORDS: usize = 32;

/// A keyed hash of a name, a password and the stored hash that it was compared with.
type Fingerprint = [u8; 32];

/// The number of recent failed attempts from one source, and the time of the last one.
#[derive(Clone, Copy)]
struct Failures {
    count: u32,
    last_failed_at: Instant,
}

/// The attempts for one user from one address.
struct Attempts {
    /// Held during an attempt, so that a source cannot guess several passwords at once.
    attempt_lock: Mutex<()>,
    failures: Cell<Failures>,
    /// The last correct password. HTTP clients send their password with every request.
    verified_password: Cell<Option<Fingerprint>>,
    wrong_passwords: RefCell<VecDeque<Fingerprint>>,
}

impl Attempts {
    fn is_known_wrong(&self, fingerprint: &Fingerprint) -> bool {
        self.wrong_passwords.borrow().contains(fingerprint)
    }

    fn remember_wrong(&self, fingerprint: Fingerprint) {
        let mut wrong_passwords = self.wrong_passwords.borrow_mut();
        wrong_passwords.push_front(fingerprint);
        wrong_passwords.truncate(MAX_WRONG_PASSWORDS);
    }
}

/// Rejects a password that has been rejected before, after a fixed pause.
async fn reject_repetition() -> AuthError {
    sleep(INITIAL_BACKOFF).await;
    AuthError::LoginFailed
}

/// A name and a password to verify.
pub(super) struct Claim {
    pub(super) name: String,
    password: String,
    /// The user with this name, if there is one.
    pub(super) user: Option<User>,
}

impl Claim {
    /// Returns the possible interpretations of a login; there is always at least one.
    ///
    /// Clients split `name:password` at the first colon, but a name may contain colons. So `a:b:c`
    /// is user `a` with password `b:c`, or user `a:b` with password `c`, if these users exist.
    pub(super) fn candidates(auth: &Auth, name: &str, password: &str) -> Vec<Claim> {
        let login_text = format!("{name}:{password}");
        let claim_at = |colon: usize| {
            let name = &login_text[..colon];
            Claim {
                name: name.to_owned(),
                password: login_text[colon + 1..].to_owned(),
                user: auth.users.get(name).cloned(),
            }
        };

        let mut claims = Vec::new();
        for (colon, _) in login_text.match_indices(':') {
            if colon >= name.len() && auth.users.contains_key(&login_text[..colon]) {
                claims.push(claim_at(colon));
            }
        }
        if claims.is_empty() {
            claims.push(claim_at(name.len()));
        }
        claims
    }
}

/// Where attempts come from, and for which user.
#[derive(PartialEq, Eq, Hash)]
struct Source {
    address: Option<IpAddr>,
    /// The name of an existing user. All other names share `None`.
    user: Option<String>,
}

/// The login state of one server.
pub(crate) struct Logins {
    attempts: RefCell<Recent<Source, Rc<Attempts>>>,
    tokens: RefCell<Tokens>,
    hash_permits: Semaphore,
    fingerprint_key: [u8; 32],
}

impl Default for Logins {
    fn default() -> Logins {
        Logins {
            attempts: RefCell::default(),
            tokens: RefCell::default(),
            hash_permits: Semaphore::new(MAX_CONCURRENT_HASHES),
            fingerprint_key: random_bytes(),
        }
    }
}

fn bcrypt_hash(password: &str) -> Secret<Bytes> {
    let parts =
        bcrypt::hash_with_salt(password, BCRYPT_COST, random_bytes()).expect("the cost is valid");
    Secret(parts.format_for_version(bcrypt::Version::TwoA).as_str().into())
}

/// Compares a password with a user's hash. Without a user, it hashes the password anyway, so that
/// an unknown name takes as long as a wrong password.
fn is_correct(password: &str, stored_hash: Option<Bytes>) -> bool {
    let Some(stored_hash) = stored_hash else {
        std::hint::black_box(bcrypt_hash(password));
        return false;
    };
    bcrypt::verify(password, &String::from_utf8_lossy(&stored_hash)).unwrap_or(false)
}

impl Logins {
    /// Runs a bcrypt computation on another thread. Returns `None` during a shutdown.
    async fn run_off_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let _permit = self.hash_permits.acquire().await;
        run_blocking(work).await.ok()
    }

    /// Hashes a new password.
    pub(super) async fn hash(
        &self,
        Secret(password): Secret<String>,
    ) -> Result<Secret<Bytes>, AuthError> {
        if password.len() > MAX_PASSWORD_BYTES {
            return Err(AuthError::PasswordTooLong);
        }
        // This fails only while the server is shutting down.
        self.run_off_thread(move || bcrypt_hash(&password)).await.ok_or(AuthError::TooManyAttempts)
    }

    /// Returns the user of the first claim whose password is correct.
    pub(super) async fn verify_any(
        &self,
        address: Option<IpAddr>,
        claims: &[Claim],
    ) -> Result<Caller, AuthError> {
        let mut result = Err(AuthError::LoginFailed);
        for claim in claims {
            result = self.verify_password(address, claim).await;
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Checks the password of one claim, after any pause that its source has to wait.
    async fn verify_password(
        &self,
        address: Option<IpAddr>,
        claim: &Claim,
    ) -> Result<Caller, AuthError> {
        let Claim { name, password, user } = claim;
        let stored_hash = match user {
            Some(User { password: Some(Secret(hash)), .. }) => Some(hash.clone()),
            Some(_) => return Err(AuthError::NoPassword),
            None => None,
        };
        let known_name = if user.is_some() { Some(name.clone()) } else { None };
        let attempts = self.attempts_from(Source { address, user: known_name });
        let fingerprint =
            HMAC::mac(labrpc::encode(&(&stored_hash, name, password)), self.fingerprint_key);

        // Wait for earlier attempts, unless this password is known to be wrong. Check again
        // afterwards, because one of them may have had the same password.
        if attempts.is_known_wrong(&fingerprint) {
            return Err(reject_repetition().await);
        }
        let lock = timeout(MAX_WAIT, attempts.attempt_lock.lock());
        let attempt_guard = lock.await.map_err(|_| AuthError::TooManyAttempts)?;
        if attempts.is_known_wrong(&fingerprint) {
            drop(attempt_guard);
            return Err(reject_repetition().await);
        }

        // Pause after recent failures. Each further one doubles the pause.
        let previous = attempts.failures.get();
        let count =
            if previous.last_failed_at.elapsed() < QUIET_PERIOD { previous.count } else { 0 };
        if let Some(doublings) = count.checked_sub(FAILURES_BEFORE_BACKOFF + 1) {
            let backoff = MAX_BACKOFF.min(INITIAL_BACKOFF * (1 << doublings.min(MAX_DOUBLINGS)));
            sleep_until(previous.last_failed_at + backoff).await;
        }

        // Count a failure before checking the password, because the client may hang up instead of
        // waiting for the result.
        attempts
            .failures
            .set(Failures { count: count.saturating_add(1), last_failed_at: Instant::now() });
        if attempts.verified_password.get() != Some(fingerprint) {
            let password = password.clone();
            let check = self.run_off_thread(move || is_correct(&password, stored_hash));
            if check.await != Some(true) {
                attempts.remember_wrong(fingerprint);
                return Err(AuthError::LoginFailed);
            }
            attempts.verified_password.set(Some(fingerprint));
        }

        // The password is correct, so undo the failure that was counted in advance.
        attempts.failures.set(previous);
        Ok(Caller::User {
            name: name.clone(),
            password_revision: user.as_ref().map(|user| user.password_revision),
        })
    }

    /// Returns the recent attempts from a source, and starts to track it if it is new.
    fn attempts_from(&self, source: Source) -> Rc<Attempts> {
        let mut by_source = self.attempts.borrow_mut();
        by_source.touch(&source, unix_time(), ATTEMPT_TTL);

        let now = Instant::now();
        let attempts = by_source.current.entry(source).or_insert_with(|| {
            Rc::new(Attempts {
                attempt_lock: Mutex::default(),
                failures: Cell::new(Failures { count: 0, last_failed_at: now }),
                verified_password: Cell::default(),
                wrong_passwords: RefCell::default(),
            })
        });
        attempts.clone()
    }

    pub(super) fn issue_token(&self, auth: &Auth, caller: &Caller) -> Secret<String> {
        tokens::issue(auth, caller, unix_time())
    }

    pub(super) fn verify_token(&self, auth: &Auth, token: &str) -> Result<Caller, AuthError> {
        self.tokens.borrow_mut().verify(auth, token, unix_time())
    }
}
