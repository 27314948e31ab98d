//! Join tokens: how a new machine gets its identity from a running cluster.
//!
//! A token contains a secret and the public key of the cluster's certificate authority. The machine
//! verifies the server with the key, and only then sends the secret. It receives the authority's
//! private key, so it can issue and renew its own certificate, and admit further servers.
//!
//! Decision: every server holds the authority's key. Reason: any server can already read and change
//! all data, and no single machine becomes indispensable. The price is a
//! [rotation](crate::tls::rotation) after a machine has left. Clusters that keep the key elsewhere,
//! or use a company's authority, issue their certificates by hand.

use crate::handshake::{ANONYMOUS_CLIENT, Hello, Purpose, exchange};
use crate::tls::{Anchor, explain_tls_error};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kv_store::auth::Secret;
use labrpc::{decode, encode, system};
use raftlab_types::Server;
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::str::FromStr;

const PREFIX: &str = "kvjoin1-";

/// Allows one machine to join a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// Proves to the cluster that the machine may join.
    pub secret: Secret<[u8; 16]>,
    /// Proves to the machine that it has reached the right cluster.
    pub authority: Anchor,
}

/// What a new machine sends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnrollmentRequest {
    /// The token's secret.
    pub secret: Secret<[u8; 16]>,
    /// A random number. After a lost response, only a request with the same number may use the
    /// token again.
    pub attempt: Secret<[u8; 16]>,
    /// The ID that the machine asks for. By default, the cluster assigns the next unused one.
    pub server: Option<Server>,
}

/// What a new machine receives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrollment {
    /// The cluster's name.
    pub cluster: String,
    /// The new server's ID.
    pub server: Server,
    /// The certificate of the authority, in PEM format.
    pub authority: String,
    /// Its private key, in PEM format.
    pub authority_key: Secret<String>,
}

impl JoinToken {
    /// Returns the token as one word that needs no quotes.
    pub fn to_text(&self) -> String {
        let bytes = encode(self);
        let checksum = crc32fast::hash(&bytes).to_be_bytes();
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode([&checksum[..], &bytes].concat()))
    }

    /// Presents the token to a server. Also returns this machine's address on the route to that
    /// server.
    ///
    /// # Errors
    /// Returns an error of kind `PermissionDenied` if retrying is pointless.
    pub async fn enroll(
        &self,
        address: &str,
        attempt: [u8; 16],
        server: Option<Server>,
    ) -> io::Result<(Enrollment, IpAddr)> {
        let (socket, local_address) = system::connect(address).await?;
        let mut stream = self.authority.connect(socket).await?;
        let hello = Hello {
            cluster: None,
            from: ANONYMOUS_CLIENT,
            to: None,
            purpose: Purpose::Enroll,
            card: None,
        };
        let request =
            EnrollmentRequest { secret: self.secret.clone(), attempt: Secret(attempt), server };
        let reply =
            exchange(&mut stream, &hello, &encode(&request)).await.map_err(explain_tls_error)?;
        if let Err(reason) = reply.answer {
            // The extension says whether the refusal is final.
            let is_final = decode::<bool>(&reply.extension).unwrap_or(false);
            let kind = if is_final { ErrorKind::PermissionDenied } else { ErrorKind::Other };
            return Err(io::Error::new(kind, reason));
        }
        Ok((decode(&reply.extension).map_err(io::Error::other)?, local_address.ip()))
    }
}

/// Reverses [`JoinToken::to_text`]. Returns `None` if the text is damaged.
fn decode_token(text: &str) -> Option<JoinToken> {
    let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX)?).ok()?;
    let (checksum, payload) = bytes.split_first_chunk()?;
    if crc32fast::hash(payload).to_be_bytes() != *checksum {
        return None;
    }
    decode(payload).ok()
}

impl FromStr for JoinToken {
    type Err = &'static str;

    /// Ignores white space, which terminals and mail programs insert into long words.
    fn from_str(text: &str) -> Result<JoinToken, Self::Err> {
        let text: String = text.split_whitespace().collect();
        decode_token(&text).ok_or(
            "the join token is incomplete or mistyped. Copy the whole output of `kv cluster token`",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn only_an_intact_token_is_accepted() {
        let mut random = rand_pcg::Pcg32::seed_from_u64(1);
        for _ in 0..500 {
            let mut random_bytes =
                || (0..random.random_range(0..100)).map(|_| random.random()).collect();
            let authority = Anchor { subject: random_bytes(), public_key: random_bytes() };
            let token = JoinToken { secret: Secret(random.random()), authority };
            let text = token.to_text();
            let (start, end) = text.split_at(random.random_range(0..text.len()));
            assert_eq!(format!(" {start}\r\n{end}\n").parse(), Ok(token));
            let replacement = if end.starts_with('A') { 'B' } else { 'A' };
            for damaged_token in [start.to_owned(), format!("{start}{replacement}{}", &end[1..])] {
                assert!(damaged_token.parse::<JoinToken>().is_err(), "{damaged_token}");
            }
        }
    }
}
