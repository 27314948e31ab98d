//! TLS for one server or client, configured from files.

use crate::tls::plaintext::{Socket, open};
use crate::tls::verify::{
    Verifier, explain_tls_error, is_valid_for, provider, servers, wrong_authority_message,
    wrong_server_message,
};
use crate::tls::x509::expiry_times;
use crate::tls::{Expiry, KeyId, PeerCertificate, server_name};
use portable_tokio::time::Instant;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, ServerConfig};
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

/// How often to check whether the files have been replaced.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which new files are in use, and the connections of a CA that is no longer trusted
/// have ended.
pub const RELOAD_TIME: Duration = CHECK_INTERVAL.saturating_mul(2);

/// The certificate files, all in PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// The cluster's CA certificate, or several during CA rotation.
    pub authority: PathBuf,
    /// The certificate of this server or client. It is empty for a client that logs in with a
    /// password or a token.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// Why the certificate files cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {}: {why}. To create certificates, run `kv tls init`", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The cause.
        why: String,
    },
    /// A file cannot be used, for example because it does not match the others.
    #[error("cannot use {}: {why}", path.display())]
    Unfit {
        /// The file with the problem.
        path: PathBuf,
        /// The cause.
        why: String,
    },
}

/// The configuration derived from the files.
pub(super) struct Config {
    connector: TlsConnector,
    /// The acceptors, by whether they negotiate an HTTP version and whether a client certificate is
    /// optional.
    acceptors: Option<[[TlsAcceptor; 2]; 2]>,
    chain: Vec<CertificateDer<'static>>,
    expiry: Expiry,
    pub(super) verifier: Verifier,
}

struct Inner {
    files: Files,
    loaded: Mutex<LoadedConfig>,
}

struct LoadedConfig {
    config: Arc<Config>,
    file_checksums: [Option<u32>; 3],
    checked_at: Instant,
    /// The most recently logged reason for rejecting the current files.
    last_rejection: Option<String>,
}

/// The TLS configuration of one server or client. Clones share it.
#[derive(Clone)]
pub struct Tls {
    inner: Arc<Inner>,
}

/// How a server accepts a connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct AcceptOptions {
    /// Whether to negotiate HTTP/2 or HTTP/1.1 with ALPN, which many gRPC clients require.
    pub http2: bool,
    /// Whether the client may omit its certificate. The caller must then authenticate it in another
    /// way.
    pub optional_certificate: bool,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Tls").field(&self.inner.files).finish()
    }
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// Returns an error if a file is missing or the files do not match each other.
    pub fn open(files: Files) -> Result<Tls, TlsError> {
        let file_checksums = checksums(&files);
        let config = Arc::new(configure(&files)?);
        let loaded = Mutex::new(LoadedConfig {
            config,
            file_checksums,
            checked_at: Instant::now(),
            last_rejection: None,
        });
        Ok(Tls { inner: Arc::new(Inner { files, loaded }) })
    }

    /// Returns the paths of the files.
    pub fn files(&self) -> &Files {
        &self.inner.files
    }

    /// Checks that the certificate belongs to this server and was issued by the CA. An expired
    /// certificate passes, because it can be replaced while the server is running.
    ///
    /// # Errors
    /// Returns an error if other servers would reject the certificate.
    pub fn check_server(&self, server: impl std::fmt::Display) -> Result<(), TlsError> {
        let Files { authority, certificate, .. } = &self.inner.files;
        let config = self.config();
        let invalid_file_error =
            |reason| Err(TlsError::Unfit { path: certificate.clone(), why: reason });
        let name = server_name(&server);
        if !is_valid_for(&config.chain[0], &name) {
            return invalid_file_error(wrong_server_message(&config.chain[0], &name));
        }
        let wrong_authority = wrong_authority_message(authority);
        match config
            .verifier
            .find_problems(&config.chain, &BTreeSet::from([name]), authority, UnixTime::now())
            .take(&wrong_authority)
        {
            Some(reason) => invalid_file_error(reason),
            None => Ok(()),
        }
    }

    /// Returns whether servers that trust the same CAs would accept the certificate now.
    pub fn is_valid(&self) -> bool {
        let Config { chain, verifier, .. } = &*self.config();
        chain.first().is_some_and(|first| {
            verifier
                .find_problems(chain, &servers(first), &self.inner.files.authority, UnixTime::now())
                .is_empty()
        })
    }

    /// Returns the public key of the current certificate, if there is one.
    pub fn key(&self) -> Option<KeyId> {
        self.config().chain.first().map(KeyId::of)
    }

    /// Returns when the current certificate and its CA expire.
    pub fn expiry(&self) -> Expiry {
        self.config().expiry
    }

    /// Returns the configuration for new connections.
    pub(super) fn config(&self) -> Arc<Config> {
        let Inner { files, loaded } = &*self.inner;
        let mut loaded = loaded.lock().unwrap_or_else(PoisonError::into_inner);
        if loaded.checked_at.elapsed() >= CHECK_INTERVAL {
            loaded.checked_at = Instant::now();
            let file_checksums = checksums(files);
            if file_checksums != loaded.file_checksums {
                // Files are replaced one at a time, so they may not match yet.
                match configure(files).and_then(|config| loaded.config.replace_with(config, files))
                {
                    Ok(config) => {
                        loaded.config = Arc::new(config);
                        loaded.file_checksums = file_checksums;
                        loaded.last_rejection = None;
                        tracing::info!("new certificates loaded; they apply to new connections");
                    }
                    Err(error) => {
                        let error = Some(error.to_string());
                        if loaded.last_rejection != error {
                            tracing::error!(
                                "cannot use the new certificates; keeping the previous ones: {}",
                                error.as_deref().unwrap_or_default()
                            );
                            loaded.last_rejection = error;
                        }
                    }
                }
            }
        }
        loaded.config.clone()
    }

    /// Starts TLS as the client. The server's certificate must be valid for `name`.
    ///
    /// # Errors
    /// Returns an error if the server has no valid certificate for that name from this CA, or if it
    /// rejects the client's certificate.
    pub async fn connect<S>(&self, socket: S, name: &str) -> io::Result<client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(name.to_owned())
            .map_err(|error| io::Error::new(ErrorKind::InvalidInput, error.to_string()))?;
        self.config().connector.connect(name, socket).await.map_err(|error| match error.kind() {
            // A server without TLS closes the connection when it receives a TLS handshake.
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => io::Error::new(
                ErrorKind::ConnectionAborted,
                "the server closed the connection during the TLS handshake. It may not have a \
                 certificate; either all servers and clients must use TLS, or none",
            ),
            _ => explain_tls_error(error),
        })
    }

    /// Starts TLS as the server.
    ///
    /// # Errors
    /// Returns an error if the client does not use TLS or has no certificate from this CA.
    pub async fn accept<S>(
        &self,
        socket: S,
    ) -> io::Result<(server::TlsStream<Socket<S>>, PeerCertificate)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.accept_with(socket, AcceptOptions::default()).await.and_then(with_certificate)
    }

    /// Like [`accept`](Tls::accept), for HTTP/2 and HTTP/1.1.
    ///
    /// # Errors
    /// Fails in the same cases as [`accept`](Tls::accept).
    pub async fn accept_http2<S>(
        &self,
        socket: S,
    ) -> io::Result<(server::TlsStream<Socket<S>>, PeerCertificate)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let options = AcceptOptions { http2: true, optional_certificate: false };
        self.accept_with(socket, options).await.and_then(with_certificate)
    }

    /// Like [`accept`](Tls::accept), with options.
    ///
    /// # Errors
    /// Returns an error if the client does not use TLS, or lacks a required certificate from this
    /// CA.
    pub async fn accept_with<S>(
        &self,
        socket: S,
        options: AcceptOptions,
    ) -> io::Result<(server::TlsStream<Socket<S>>, Option<PeerCertificate>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let config = self.config();
        let acceptors = config
            .acceptors
            .as_ref()
            .ok_or_else(|| io::Error::other("a server needs a certificate"))?;
        let acceptor =
            &acceptors[usize::from(options.http2)][usize::from(options.optional_certificate)];
        let stream = acceptor.accept(open(socket).await?).await?;
        let certificate = PeerCertificate::of(stream.get_ref().1);
        Ok((stream, certificate))
    }
}

fn with_certificate<S>(
    (stream, certificate): (S, Option<PeerCertificate>),
) -> io::Result<(S, PeerCertificate)> {
    let missing_error =
        || io::Error::new(ErrorKind::PermissionDenied, "the client presented no certificate");
    Ok((stream, certificate.ok_or_else(missing_error)?))
}

impl Config {
    /// Returns the new configuration, unless other servers would reject its certificate for a
    /// reason that does not apply to the current one.
    fn replace_with(&self, new: Config, files: &Files) -> Result<Config, TlsError> {
        let Some(certificate) = self.chain.first() else { return Ok(new) };
        let servers = servers(certificate);
        let find_problems = |config: &Config| {
            config.verifier.find_problems(
                &config.chain,
                &servers,
                &files.authority,
                UnixTime::now(),
            )
        };
        match find_problems(&new).difference(&find_problems(self)).next() {
            Some(reason) => {
                Err(TlsError::Unfit { path: files.certificate.clone(), why: reason.clone() })
            }
            None => Ok(new),
        }
    }
}

/// Returns the checksum of each file. Modification times are too coarse to show two changes in
/// quick succession.
fn checksums(files: &Files) -> [Option<u32>; 3] {
    let Files { authority, certificate, key } = files;
    [authority, certificate, key]
        .map(|path| std::fs::read(path).ok().map(|bytes| crc32fast::hash(&bytes)))
}

fn read<T>(
    path: &Path,
    read: impl FnOnce(&Path) -> Result<T, rustls::pki_types::pem::Error>,
) -> Result<T, TlsError> {
    read(path)
        .map_err(|error| TlsError::Unreadable { path: path.to_owned(), why: error.to_string() })
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates: Vec<_> = read(path, |path| CertificateDer::pem_file_iter(path)?.collect())?;
    if certificates.is_empty() {
        let reason = "the file contains no certificate".to_owned();
        return Err(TlsError::Unreadable { path: path.to_owned(), why: reason });
    }
    Ok(certificates)
}

fn configure(files: &Files) -> Result<Config, TlsError> {
    let invalid_file_error =
        |path: &Path, reason: String| TlsError::Unfit { path: path.to_owned(), why: reason };
    let authorities = certificates(&files.authority)?;
    let verifier = Verifier::new(&authorities)
        .map_err(|error| invalid_file_error(&files.authority, error.to_string()))?;
    let provider = provider();
    let client_config = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|error| invalid_file_error(&files.authority, error.to_string()))?
        .with_webpki_verifier(verifier.server_verifier.clone());
    if files.certificate.as_os_str().is_empty() {
        let expiry = expiry_times(&authorities, &authorities)
            .map_err(|error| invalid_file_error(&files.authority, error.to_string()))?;
        let connector = Arc::new(client_config.with_no_client_auth()).into();
        return Ok(Config { connector, acceptors: None, chain: Vec::new(), expiry, verifier });
    }

    let chain = certificates(&files.certificate)?;
    let expiry = expiry_times(&chain, &authorities)
        .map_err(|error| invalid_file_error(&files.certificate, error.to_string()))?;
    let key: PrivateKeyDer<'static> = read(&files.key, |path| PrivateKeyDer::from_pem_file(path))?;
    let certificate_error = |error: rustls::Error| {
        let is_key_mismatch = matches!(error, rustls::Error::InconsistentKeys(_));
        let mismatch_message =
            || format!("the certificate does not match the key in {}", files.key.display());
        invalid_file_error(
            &files.certificate,
            if is_key_mismatch { mismatch_message() } else { error.to_string() },
        )
    };

    let client_config = client_config
        .with_client_auth_cert(chain.clone(), key.clone_key())
        .map_err(certificate_error)?;
    let server_config = |verifier| {
        ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .and_then(|config| {
                config
                    .with_client_cert_verifier(verifier)
                    .with_single_cert(chain.clone(), key.clone_key())
            })
            .map_err(certificate_error)
    };
    let acceptors = [
        server_config(verifier.client_verifier.clone())?,
        server_config(verifier.optional_client_verifier.clone())?,
    ];
    let mut http2_acceptors = acceptors.clone();
    for config in &mut http2_acceptors {
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    }
    Ok(Config {
        connector: Arc::new(client_config).into(),
        acceptors: Some(
            [acceptors, http2_acceptors]
                .map(|configs| configs.map(|config| Arc::new(config).into())),
        ),
        chain,
        expiry,
        verifier,
    })
}
