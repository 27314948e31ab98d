//! Tests of certificates, and of the formats for import and export.

mod tls;
mod transfer;
