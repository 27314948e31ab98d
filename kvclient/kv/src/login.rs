//! How `kv` proves who it is: with a certificate, a password or a token.

use crate::Failure;
use console::Term;
use kv_cluster::auth::Credentials;
use kv_cluster::tls::rotation::DEFAULT_CLIENTS;
use kv_cluster::{Files, Tls};
use kv_store::auth::Secret;
use std::env;
use std::io::{self, BufRead, IsTerminal, Read};
use std::path::{Path, PathBuf};

/// How much of standard input is read for a password. The server refuses far shorter ones.
const MAX_PASSWORD_INPUT_BYTES: u64 = 4096;

pub(crate) struct Identity {
    pub(crate) tls: Option<Tls>,
    pub(crate) credentials: Option<Credentials>,
    /// What to try if `a:b` turns out to be a name, and not a name and a password.
    pub(crate) fallback: Option<Credentials>,
}

fn env_var(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the TLS configuration and the credentials. A user whose certificate is in `folder` needs
/// no password, unless the command does.
pub(crate) fn identity(
    folder: Option<&Path>,
    user: Option<String>,
    needs_password: bool,
) -> Result<Identity, Failure> {
    // `--user` takes precedence over a token, and a token over `KV_USER`.
    let token = if user.is_none() { env_var("KV_TOKEN") } else { None };
    let user = user.or_else(|| env_var("KV_USER"));
    let password = env_var("KV_PASSWORD");

    // Present a default certificate, unless the user logs in with their own.
    let mut certificate = DEFAULT_CLIENTS.into_iter().find(|name| has_certificate(folder, name));
    let mut credentials = None;
    if let Some(token) = token {
        credentials = Some(Credentials::Token(Secret(token.trim().to_owned())));
    } else if let Some(user) = &user {
        if !needs_password && password.is_none() && has_certificate(folder, user) {
            certificate = Some(user);
        } else {
            credentials = Some(password_credentials(user, password.as_deref())?);
        }
    }

    if let Some(folder) = folder
        && certificate.is_none()
        && credentials.is_none()
        && folder.join("ca.pem").exists()
    {
        return Err(Failure::Usage(format!(
            "cannot connect: {} has no kv.pem with its key. Log in with --user, or run `kv tls \
             client DIR kv` where the CA's key is, and copy both files here",
            folder.display()
        )));
    }
    let tls = folder.map(|folder| open_tls(folder, certificate)).transpose()?;

    let fallback = match (user, password) {
        (Some(user), Some(password)) if user.contains(':') => {
            Some(Credentials::Password(user, Secret(password)))
        }
        _ => None,
    };
    Ok(Identity { tls, credentials, fallback })
}

fn has_certificate(folder: Option<&Path>, name: &str) -> bool {
    folder.is_some_and(|folder| folder.join(format!("{name}-key.pem")).exists())
}

/// Takes the password from `user` if that is `name:password`, else from `password`, else from the
/// terminal.
fn password_credentials(user: &str, password: Option<&str>) -> Result<Credentials, Failure> {
    let (name, password) = match (user.split_once(':'), password) {
        (Some((name, password)), _) => (name, password.to_owned()),
        (None, Some(password)) => (user, password.to_owned()),
        (None, None) => (user, prompt(&format!("Password for {user}: "))?),
    };
    Ok(Credentials::Password(name.to_owned(), Secret(password)))
}

/// Loads the CA from `folder`, and the certificate with this name if there is one.
fn open_tls(folder: &Path, name: Option<&str>) -> Result<Tls, Failure> {
    // Empty paths mean that the client has no certificate.
    let mut files = Files {
        authority: folder.join("ca.pem"),
        certificate: PathBuf::new(),
        key: PathBuf::new(),
    };
    if let Some(name) = name {
        files.certificate = folder.join(format!("{name}.pem"));
        files.key = folder.join(format!("{name}-key.pem"));
    }
    Tls::open(files).map_err(|error| Failure::Usage(error.to_string()))
}

fn prompt(text: &str) -> Result<String, Failure> {
    let terminal = Term::stderr();
    if !terminal.is_term() {
        return Err(Failure::Usage(
            "cannot ask for a password: there is no terminal. Set KV_PASSWORD".to_owned(),
        ));
    }
    let input = terminal.write_str(text).and_then(|()| terminal.read_secure_line());
    input.map_err(|error| {
        Failure::Usage(format!("cannot read the password: {error}. Set KV_PASSWORD"))
    })
}

/// Asks for a new password twice, or reads it from the first line of standard input if that is not
/// a terminal.
pub(crate) fn new_password(user: &str) -> Result<Secret<String>, Failure> {
    let mut password = String::new();
    if io::stdin().is_terminal() {
        password = prompt(&format!("New password for {user}: "))?;
        if prompt("Repeat the password: ")? != password {
            return Err(Failure::Usage("the passwords differ; nothing was changed".to_owned()));
        }
    } else {
        io::stdin()
            .lock()
            .take(MAX_PASSWORD_INPUT_BYTES)
            .read_line(&mut password)
            .map_err(|error| Failure::Usage(format!("cannot read the password: {error}")))?;
    }

    // Remove a byte order mark and the line ending.
    match password.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) {
        "" => Err(Failure::Usage(
            "the password is empty. Type one, or pass it on standard input".to_owned(),
        )),
        password => Ok(Secret(password.to_owned())),
    }
}
