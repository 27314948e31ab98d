//! A message with its sender and stamp.

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tracecheck_schema::{Node, Stamp};

/// A message as sent over the network. The simulated network counts only the bytes of the body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Packet<T> {
    /// The sender.
    pub from: Node,
    /// The sender's last record before the message was sent; `None` if it records nothing.
    pub stamp: Option<Stamp>,
    /// The request or response.
    pub body: T,
}

impl<T: tarpc::RequestName> tarpc::RequestName for Packet<T> {
    fn name(&self) -> &str {
        self.body.name()
    }
}

/// Serializes a message.
///
/// # Panics
/// Panics if postcard cannot serialize the type because part of it has an unknown length, for
/// example with `#[serde(flatten)]`.
#[track_caller]
pub fn encode<T: Serialize>(message: &T) -> Vec<u8> {
    // Most messages fit, and growing from zero would copy them several times.
    match postcard::to_io(message, Vec::with_capacity(64)) {
        Ok(bytes) => bytes,
        Err(error) => panic!("postcard cannot serialize `{}`: {error}", std::any::type_name::<T>()),
    }
}

/// Deserializes a message.
///
/// # Errors
/// Returns an error message if the bytes are not valid.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let describe =
        |error| format!("cannot decode a message of type {}: {error}", std::any::type_name::<T>());
    postcard::from_bytes(bytes).map_err(describe)
}
