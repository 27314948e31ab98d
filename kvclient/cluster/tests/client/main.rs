//! Tests for certificates, unreachable servers, and the import and export formats.

mod rotation;
mod tls;
mod transfer;
mod unreachable;
