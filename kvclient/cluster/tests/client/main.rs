//! Tests for certificates and for the import and export formats.

mod rotation;
mod tls;
mod transfer;
