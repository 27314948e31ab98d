//! TLS for one server or client, configured from files.
//!
//! The files are read again when they change, so certificates can be replaced without a restart. No
//! task watches them: they are checked when the configuration is used, at most once a second.

use crate::tls::pem::{parse_certificates, read_text};
use crate::tls::plaintext::{Socket, open};
use crate::tls::verify::{
    Verifier, explain_tls_error, is_valid_for, provider, server_names, wrong_authority_message,
    wrong_server_message,
};
use crate::tls::x509::expiry_times;
use crate::tls::{ANY_SERVER, Expiry, KeyId, PeerCertificate, server_name};
use portable_tokio::time::Instant;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};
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

/// The versions that servers and `kv` use with each other.
pub(super) static CLUSTER_VERSIONS: &[&SupportedProtocolVersion] = &[&TLS13];
/// The versions for HTTP and etcd clients. Some, such as kube-apiserver 1.25, offer only TLS 1.2.
static HTTP_VERSIONS: &[&SupportedProtocolVersion] = &[&TLS13, &TLS12];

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
    #[error(
        "cannot read {}: {why}. If the cluster has no certificates yet, create them with `kv tls \
         init`",
        path.display()
    )]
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
    /// `None` for a client without a certificate.
    acceptors: Option<Acceptors>,
    /// Like `acceptors`, with [`HTTP_VERSIONS`].
    http_acceptors: Option<Acceptors>,
    chain: Vec<CertificateDer<'static>>,
    expiry: Expiry,
    pub(super) verifier: Verifier,
}

/// The configurations in which a client certificate is required and optional.
struct Acceptors {
    required: ServerConfig,
    optional: ServerConfig,
}

impl Acceptors {
    fn get(&self, options: AcceptOptions) -> TlsAcceptor {
        let config = if options.optional_certificate { &self.optional } else { &self.required };
        // Clones share the certificates and the session cache.
        let mut config = config.clone();
        if options.http2 {
            config.alpn_protocols =
                vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        }
        Arc::new(config).into()
    }
}

struct Inner {
    files: Files,
    loaded: Mutex<LoadedConfig>,
}

/// The configuration in use, and what is needed to notice new files.
struct LoadedConfig {
    config: Arc<Config>,
    file_checksums: [Option<u32>; 3],
    checked_at: Instant,
    /// The most recently logged reason for rejecting the current files.
    last_rejection: Option<String>,
}

impl LoadedConfig {
    /// Loads the files again if they have changed. If they are unusable, keeps the configuration.
    fn reload(&mut self, files: &Files) {
        let file_checksums = checksums(files);
        if file_checksums == self.file_checksums {
            return;
        }

        match configure(files).and_then(|config| self.config.check_replacement(config, files)) {
            Ok(config) => {
                self.config = Arc::new(config);
                self.file_checksums = file_checksums;
                self.last_rejection = None;
                tracing::info!("new certificates loaded; they apply to new connections");
            }
            // Files are replaced one at a time, so they may not match yet. Keep the old checksums
            // so that the next check tries again, and log each reason only once.
            Err(error) => {
                let reason = error.to_string();
                if self.last_rejection.as_ref() != Some(&reason) {
                    tracing::error!(
                        "cannot use the new certificates; keeping the previous ones: {reason}"
                    );
                    self.last_rejection = Some(reason);
                }
            }
        }
    }
}

/// The TLS configuration of one server or client. Clones share it.
#[derive(Clone)]
pub struct Tls {
    inner: Arc<Inner>,
}

/// How a server accepts a connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct AcceptOptions {
    /// Whether to negotiate HTTP/2 or HTTP/1 with ALPN, which many gRPC clients require.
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
    /// Returns an error if it is for another server or from another CA. Other problems are logged.
    pub fn check_server(&self, server: impl std::fmt::Display) -> Result<(), TlsError> {
        let Files { authority, certificate, .. } = &self.inner.files;
        let config = self.config();
        let name = server_name(&server);
        if !is_valid_for(&config.chain[0], &name) {
            return Err(unusable_file(certificate, wrong_server_message(&config.chain[0], &name)));
        }

        let names = BTreeSet::from([name, ANY_SERVER.to_owned()]);
        let problems =
            config.verifier.find_problems(&config.chain, &names, authority, UnixTime::now());
        let wrong_authority = wrong_authority_message(authority);
        if problems.contains(&wrong_authority) {
            return Err(unusable_file(certificate, wrong_authority));
        }
        for problem in problems {
            tracing::warn!("servers or clients will reject {}: {problem}", certificate.display());
        }
        Ok(())
    }

    /// Returns whether servers that trust the same CAs would accept the certificate now.
    pub fn is_valid(&self) -> bool {
        let Config { chain, verifier, .. } = &*self.config();
        let Some(certificate) = chain.first() else { return false };
        let authority = &self.inner.files.authority;
        let names = server_names(certificate);
        verifier.find_problems(chain, &names, authority, UnixTime::now()).is_empty()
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
            loaded.reload(files);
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

    /// Starts TLS 1.3 as the server.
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
        self.accept_with(socket, AcceptOptions::default()).await.and_then(require_certificate)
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
        self.accept_with(socket, options).await.and_then(require_certificate)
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
        accept(self.config().acceptors.as_ref(), socket, options).await
    }

    /// Like [`accept_with`](Tls::accept_with), but also allows TLS 1.2, as etcd does. It is meant
    /// for the ports that serve HTTP and etcd clients.
    ///
    /// # Errors
    /// Fails in the same cases as [`accept_with`](Tls::accept_with).
    pub async fn accept_allowing_tls12<S>(
        &self,
        socket: S,
        options: AcceptOptions,
    ) -> io::Result<(server::TlsStream<Socket<S>>, Option<PeerCertificate>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        accept(self.config().http_acceptors.as_ref(), socket, options).await
    }
}

async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    acceptors: Option<&Acceptors>,
    socket: S,
    options: AcceptOptions,
) -> io::Result<(server::TlsStream<Socket<S>>, Option<PeerCertificate>)> {
    let acceptors = acceptors.ok_or_else(|| io::Error::other("a server needs a certificate"))?;
    let stream = acceptors.get(options).accept(open(socket).await?).await?;
    let (_, connection) = stream.get_ref();
    let certificate = PeerCertificate::of(connection);
    Ok((stream, certificate))
}

fn require_certificate<S>(
    (stream, certificate): (S, Option<PeerCertificate>),
) -> io::Result<(S, PeerCertificate)> {
    let missing_error =
        || io::Error::new(ErrorKind::PermissionDenied, "the client presented no certificate");
    Ok((stream, certificate.ok_or_else(missing_error)?))
}

impl Config {
    /// Returns `new` if it may replace this configuration. It may not if other servers would reject
    /// its certificate for a reason that does not apply to the current certificate.
    fn check_replacement(&self, new: Config, files: &Files) -> Result<Config, TlsError> {
        let Some(certificate) = self.chain.first() else { return Ok(new) };
        let servers = server_names(certificate);
        let find_problems = |config: &Config| {
            config.verifier.find_problems(
                &config.chain,
                &servers,
                &files.authority,
                UnixTime::now(),
            )
        };
        match find_problems(&new).difference(&find_problems(self)).next() {
            Some(reason) => Err(unusable_file(&files.certificate, reason)),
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

/// Reads a PEM file with `parse`, and adds the path to its error.
fn read_pem<T>(path: &Path, parse: fn(String) -> io::Result<T>) -> Result<T, TlsError> {
    let result = read_text(path).and_then(parse);
    result.map_err(|error| TlsError::Unreadable { path: path.to_owned(), why: error.to_string() })
}

fn unusable_file(path: &Path, reason: impl std::fmt::Display) -> TlsError {
    TlsError::Unfit { path: path.to_owned(), why: reason.to_string() }
}

/// Describes why rustls has rejected the certificate together with its key.
fn certificate_error(files: &Files, error: &rustls::Error) -> TlsError {
    if let rustls::Error::InconsistentKeys(_) = error {
        let reason = format!("the certificate does not match the key in {}", files.key.display());
        return unusable_file(&files.certificate, reason);
    }
    unusable_file(&files.certificate, error)
}

/// Reads the files and builds the configuration for both ends of a connection.
fn configure(files: &Files) -> Result<Config, TlsError> {
    let authorities = read_pem(&files.authority, parse_certificates)?;
    let verifier =
        Verifier::new(&authorities).map_err(|error| unusable_file(&files.authority, error))?;
    let client_builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(CLUSTER_VERSIONS)
        .map_err(|error| unusable_file(&files.authority, error))?
        .with_webpki_verifier(verifier.server_verifier.clone());

    // A client without a certificate can only connect, and only its CA can expire.
    if files.certificate.as_os_str().is_empty() {
        let expiry = expiry_times(&authorities, &authorities)
            .map_err(|error| unusable_file(&files.authority, error))?;
        let connector = Arc::new(client_builder.with_no_client_auth()).into();
        return Ok(Config {
            connector,
            acceptors: None,
            http_acceptors: None,
            chain: Vec::new(),
            expiry,
            verifier,
        });
    }

    let chain = read_pem(&files.certificate, parse_certificates)?;
    let expiry = expiry_times(&chain, &authorities)
        .map_err(|error| unusable_file(&files.certificate, error))?;
    let key = read_pem(&files.key, |text| {
        PrivateKeyDer::from_pem_slice(text.as_bytes())
            .map_err(|_| io::Error::other("expected a key in PEM format, without a passphrase"))
    })?;

    // Present the same certificate as a client and as a server.
    let client_config = client_builder
        .with_client_auth_cert(chain.clone(), key.clone_key())
        .map_err(|error| certificate_error(files, &error))?;
    let acceptors = |versions| -> Result<Acceptors, TlsError> {
        let config = |client_verifier| {
            server_config(versions, client_verifier, &chain, &key)
                .map_err(|error| certificate_error(files, &error))
        };
        let required = config(&verifier.client_verifier)?;
        let optional = config(&verifier.optional_client_verifier)?;
        Ok(Acceptors { required, optional })
    };
    Ok(Config {
        connector: Arc::new(client_config).into(),
        acceptors: Some(acceptors(CLUSTER_VERSIONS)?),
        http_acceptors: Some(acceptors(HTTP_VERSIONS)?),
        chain,
        expiry,
        verifier,
    })
}

fn server_config(
    versions: &[&'static SupportedProtocolVersion],
    client_verifier: &Arc<dyn ClientCertVerifier>,
    chain: &[CertificateDer<'static>],
    key: &PrivateKeyDer<'static>,
) -> Result<ServerConfig, rustls::Error> {
    ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)?
        .with_client_cert_verifier(client_verifier.clone())
        .with_single_cert(chain.to_vec(), key.clone_key())
}
