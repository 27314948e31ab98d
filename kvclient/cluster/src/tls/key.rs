//! Private keys for signing certificates. A key file may be in PKCS#8, PKCS#1 or SEC1 form.
//!
//! `rcgen`, which creates the certificates, reads only PKCS#8 with the `ring` backend. So `rustls`
//! loads the key, and [`Key`] implements the traits through which `rcgen` signs with it.

use crate::tls::pem::read_text;
use rcgen::{PublicKeyData, SignatureAlgorithm, SigningKey};
use rustls::SignatureScheme;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::Signer;
use std::io;
use std::path::Path;
use x509_parser::prelude::FromDer;
use x509_parser::x509::SubjectPublicKeyInfo;

/// The supported signature algorithms, as `rustls` and `rcgen` name them.
const ALGORITHMS: [(SignatureScheme, &SignatureAlgorithm); 4] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
    (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
    (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
    (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
];

pub(crate) struct Key {
    pub(crate) pem: String,
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
    public_key: Vec<u8>,
}

impl Key {
    pub(crate) fn generate() -> io::Result<Key> {
        // Not rcgen's default: ring has no fast code for P-384, and a handshake would take ten
        // times as long.
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .map_err(io::Error::other)?;
        Key::parse(pair.serialize_pem())
    }

    pub(crate) fn read(path: &Path) -> io::Result<Key> {
        read_text(path).and_then(Key::parse).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))
        })
    }

    pub(crate) fn parse(pem: String) -> io::Result<Key> {
        Key::load(pem).ok_or_else(|| {
            io::Error::other(
                "expected an RSA, P-256, P-384 or Ed25519 key in PEM format, without a passphrase",
            )
        })
    }

    /// Returns `None` unless the text contains a key for one of the [`ALGORITHMS`].
    fn load(pem: String) -> Option<Key> {
        let der = PrivateKeyDer::from_pem_slice(pem.as_bytes()).ok()?;
        let key = rustls::crypto::ring::sign::any_supported_type(&der).ok()?;
        let encoded_info = key.public_key()?;
        let (_, info) = SubjectPublicKeyInfo::from_der(&encoded_info).ok()?;
        let public_key = info.subject_public_key.data.to_vec();

        for (scheme, algorithm) in ALGORITHMS {
            if let Some(signer) = key.choose_scheme(&[scheme]) {
                return Some(Key { pem, signer, algorithm, public_key });
            }
        }
        None
    }
}

/// The public half of a key, which is all that renewing its certificate takes.
pub(crate) struct PublicKey {
    algorithm: &'static SignatureAlgorithm,
    bytes: Vec<u8>,
}

impl PublicKey {
    /// Returns `None` unless the key is for one of the [`ALGORITHMS`].
    pub(crate) fn from_info(info: &SubjectPublicKeyInfo<'_>) -> Option<PublicKey> {
        let bytes = &info.subject_public_key.data;
        let mut candidates = ALGORITHMS
            .into_iter()
            .map(|(_, algorithm)| PublicKey { algorithm, bytes: bytes.to_vec() });
        candidates.find(|key| key.subject_public_key_info() == info.raw)
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl PublicKeyData for Key {
    fn der_bytes(&self) -> &[u8] {
        &self.public_key
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl SigningKey for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}
