//! Writes an export: `{"index":42,"keys":{"a":"1","b":"2"}}`, with one key per line.
//!
//! Binary and empty values follow the keys in etcd's format:
//! `"kvs":[{"key":"Yw==","value":"/w==","mod_revision":7}]`. Earlier versions cannot store such
//! values and reject the file.
//!
//! Decision: a single object that ends after the last key, so a truncated file is invalid JSON and
//! cannot be mistaken for a complete export.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;

/// Writes an export incrementally.
#[derive(Debug)]
pub struct Export {
    has_entries: bool,
    /// Whether the section for binary and empty values has started.
    in_binary_section: bool,
}

impl Export {
    /// Starts an export. `index` is the applied index when the first keys were read.
    pub fn begin(index: u64, out: &mut Vec<u8>) -> Export {
        out.extend_from_slice(format!("{{\"index\":{index},\"keys\":{{").as_bytes());
        Export { has_entries: false, in_binary_section: false }
    }

    /// Adds a key.
    pub fn add(&mut self, key: &str, value: &str, out: &mut Vec<u8>) {
        out.extend_from_slice(if self.has_entries { b",\n" } else { b"\n" });
        self.has_entries = true;
        write_json_string(key, out);
        out.push(b':');
        write_json_string(value, out);
    }

    /// Adds a pair whose key is not text, or whose value is binary or empty. No text pairs may be
    /// added afterwards.
    pub fn add_other(&mut self, key: &[u8], value: &[u8], revision: i64, out: &mut Vec<u8>) {
        out.extend_from_slice(if self.in_binary_section { b",\n" } else { b"\n},\"kvs\":[\n" });
        self.in_binary_section = true;
        let key = STANDARD.encode(key);
        let value = STANDARD.encode(value);
        let entry = format!(r#"{{"key":"{key}","value":"{value}","mod_revision":{revision}}}"#);
        out.extend_from_slice(entry.as_bytes());
    }

    /// Completes the export.
    pub fn end(self, out: &mut Vec<u8>) {
        out.extend_from_slice(if self.in_binary_section { b"\n]}\n" } else { b"\n}}\n" });
    }
}

fn write_json_string(text: &str, out: &mut Vec<u8>) {
    text.serialize(&mut serde_json::Serializer::new(out))
        .expect("strings are always serializable, and writing to memory cannot fail");
}
