//! Tests for certificates and for the import and export formats.

mod tls;
mod transfer;
