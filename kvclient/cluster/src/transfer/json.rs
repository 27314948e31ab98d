//! Reads JSON: an export, an array of entries, a sequence of entries, or an object that maps keys
//! to values. Exports from Consul and etcd are supported.
//!
//! Consul and etcd encode values as base64. Their exports are recognized by field names that only
//! they use; other values that look like base64 are not decoded.
//!
//! An object that maps keys to values is called flat. It must be the only object in the file,
//! because multiple objects are probably records in some other format. The order of its fields does
//! not matter.
//!
//! The file is never loaded whole. Serde calls a visitor for each part as it is parsed; the types
//! named `…Seed` are these visitors, and pass every complete entry to an `EntryReceiver`.
//!
//! Invariant: only the current entry, and entries whose interpretation is still ambiguous, are kept
//! in memory.

use crate::transfer::keys_only::{KeysOnlyGuard, ValueField};
use crate::transfer::limit::{EntryLimit, LimitedJson};
use crate::transfer::{AnyEntry, Entry, EntryError, NotText, ReadError};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Unexpected, Visitor};
use serde_json::Value;
use std::cell::Cell;
use std::fmt;
use std::io::Read;

const EXPECTED_SHAPES: &str = r#"an object of key/value pairs ({"a":"1"}), an export ({"keys":{"a":"1"}}), or entries ({"key":"a","value":"1"}), in an array or one per line"#;

const AMBIGUOUS_OBJECT_MESSAGE: &str = r#"the object is ambiguous: it resembles one entry, but has other fields than "key" and "value". Remove or correct those, or write {"keys":{…}} to import every field as a key"#;

/// Maximum number of bytes of a flat object to buffer until it is certain that no other object
/// follows. Records in other formats are smaller than this.
const MAX_BUFFERED_BYTES: usize = 1 << 20;

/// Why well-formed JSON cannot be imported.
#[derive(Debug, thiserror::Error)]
enum ImportError {
    #[error(transparent)]
    Entry(#[from] EntryError),
    #[error(transparent)]
    NotText(#[from] NotText),
    #[error("expected {EXPECTED_SHAPES}")]
    Shape,
    #[error("the entry has more than one key or value. Remove the other")]
    Duplicates,
    #[error("unexpected field {0:?}; expected {EXPECTED_SHAPES}")]
    UnexpectedField(String),
    #[error("{0} is not valid base64, as expected in an export from Consul or etcd")]
    Base64(String),
    /// The callback failed. This stops the parser; the callback's own error is returned separately.
    #[error("stopped")]
    Stopped,
}

/// The program that wrote an entry.
#[derive(Clone, Copy, Default)]
enum Producer {
    #[default]
    Other,
    /// The value is base64, or null if it is empty.
    Consul,
    /// Key and value are base64. An empty value is omitted.
    Etcd,
}

/// Passes each entry to `on_entry`. Unless `allow_binary` is set, a non-text entry is an error.
pub(crate) fn read<E>(
    input: impl Read,
    allow_binary: bool,
    limit: EntryLimit,
    mut on_entry: impl FnMut(AnyEntry) -> Result<(), E>,
) -> Result<(), ReadError<E>> {
    // Serde's errors cannot carry the callback's error, so it is kept here while the parser stops.
    let mut stopped = None;
    let mut guard = KeysOnlyGuard::new(allow_binary);
    let mut check_and_forward = |entry: AnyEntry, value_field: ValueField| {
        let entry = if allow_binary { entry } else { AnyEntry::Text(entry.into_text()?) };
        guard.forward(entry, value_field, &mut on_entry).map_err(|error| {
            stopped = Some(error);
            ImportError::Stopped
        })
    };
    let size = &Cell::new(0);
    let mut entries =
        EntryReceiver { on_entry: &mut check_and_forward, flat: FlatObjectState::Possible, size };
    let result = read_all(LimitedJson::new(input, size, limit), &mut entries);
    match (stopped, result) {
        (Some(error), _) => Err(error),
        (None, Err(error)) => Err(ReadError::invalid(error)),
        (None, Ok(())) => guard.end().map_err(ReadError::invalid),
    }
}

/// Reads all top-level items of the file.
fn read_all(input: impl Read, entries: &mut EntryReceiver<'_>) -> serde_json::Result<()> {
    let mut json = serde_json::Deserializer::from_reader(input);
    // `end` fails as long as another top-level item follows.
    while json.end().is_err() {
        if let FlatObjectState::Likely { .. } = entries.flat {
            let records = "the file contains multiple objects, so it may consist of records in an \
                           unsupported format";
            return Err(de::Error::custom(format!("{records}; expected {EXPECTED_SHAPES}")));
        }
        ItemSeed { entries, is_top_level: true }.deserialize(&mut json)?;
        if let FlatObjectState::Possible = entries.flat {
            entries.flat = FlatObjectState::Impossible;
        }
    }
    if let FlatObjectState::Possible = entries.flat {
        return Err(de::Error::custom("the file is empty"));
    }
    entries.flush().map_err(de::Error::custom)
}

/// The receiver of the entries.
struct EntryReceiver<'a> {
    /// Receives an entry, and whether its value was present.
    on_entry: &'a mut dyn FnMut(AnyEntry, ValueField) -> Result<(), ImportError>,
    flat: FlatObjectState,
    /// The size of what has been read since the last entry.
    size: &'a Cell<usize>,
}

/// Whether the file is a flat object that maps keys to values.
enum FlatObjectState {
    /// Nothing has been read yet.
    Possible,
    Impossible,
    /// It is a flat object so far. The first `MAX_BUFFERED_BYTES` are buffered, because a second
    /// object would change the interpretation.
    Likely {
        buffered: Vec<AnyEntry>,
        bytes: usize,
    },
}

impl EntryReceiver<'_> {
    fn add(&mut self, entry: AnyEntry, value_field: ValueField) -> Result<(), ImportError> {
        let (key, _) = entry.as_bytes();
        if key.is_empty() {
            return Err(EntryError::NoKey.into());
        }
        self.size.set(0);
        (self.on_entry)(entry, value_field)
    }

    /// Adds a key of a flat object.
    fn add_flat(&mut self, key: String, value: String) -> Result<(), ImportError> {
        if key.is_empty() {
            return Err(EntryError::NoKey.into());
        }
        self.size.set(0);
        let entry = AnyEntry::Text(Entry { key, value });
        let length = entry.size();
        let FlatObjectState::Likely { buffered, bytes } = &mut self.flat else {
            self.flat = FlatObjectState::Likely { buffered: vec![entry], bytes: length };
            return Ok(());
        };
        buffered.push(entry);
        *bytes += length;
        if *bytes > MAX_BUFFERED_BYTES { self.flush() } else { Ok(()) }
    }

    /// Flushes the buffered entries.
    fn flush(&mut self) -> Result<(), ImportError> {
        let FlatObjectState::Likely { buffered, .. } = &mut self.flat else { return Ok(()) };
        std::mem::take(buffered)
            .into_iter()
            .try_for_each(|entry| self.add(entry, ValueField::Present))
    }
}

/// An export, an entry, or an array of entries.
struct ItemSeed<'a, 'b> {
    entries: &'a mut EntryReceiver<'b>,
    is_top_level: bool,
}

impl<'de> DeserializeSeed<'de> for ItemSeed<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

/// The fields of an object that have been read so far.
#[derive(Default)]
struct Fields {
    key: Option<String>,
    /// `None` if the field is missing; `Some(None)` if it is null.
    value: Option<Option<String>>,
    /// Whether the object has several keys or several values.
    has_duplicates: bool,
    /// Whether the object is an export with `keys`.
    is_export: bool,
    producer: Producer,
    /// Whether the key is base64, as `kv list --json` and the HTTP API encode binary data.
    is_key_encoded: bool,
    /// Whether the value is base64.
    is_value_encoded: bool,
    /// A field that a plain entry does not have.
    foreign_field: Option<String>,
    /// All fields and their values, which may turn out to be user keys. `None` once a non-text
    /// value is seen.
    text_fields: Option<Vec<(String, String)>>,
}

impl<'de> Visitor<'de> for ItemSeed<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED_SHAPES)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        // Each item passes its entries to the receiver as it is parsed.
        while items
            .next_element_seed(ItemSeed { entries: self.entries, is_top_level: false })?
            .is_some()
        {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        // Only the file's first top-level item can be a flat object.
        let mut fields = Fields::default();
        if self.is_top_level && matches!(self.entries.flat, FlatObjectState::Possible) {
            fields.text_fields = Some(Vec::new());
        }

        while let Some(name) = map.next_key::<String>()? {
            match fields.read_field(&name, &mut map, self.entries)? {
                // Remember the field in case the object turns out to be flat.
                FieldContent::Text(text) => {
                    if let Some(text_fields) = &mut fields.text_fields {
                        text_fields.push((name, text));
                    }
                }
                FieldContent::NotText => fields.text_fields = None,
                // Only a flat object can have an unknown field.
                FieldContent::Unread => {
                    return match fields.text_fields {
                        Some(earlier_fields) => self.entries.read_flat(earlier_fields, name, map),
                        None => Err(de::Error::custom(ImportError::UnexpectedField(name))),
                    };
                }
            }
        }

        // All names were known. Without a key or a value, an object of text fields is still flat.
        // With only one of the two, it may be an incomplete entry, which `finish` reports.
        match fields.text_fields.take() {
            Some(texts) if fields.key.is_none() && fields.value.is_none() && !texts.is_empty() => {
                for (key, value) in texts {
                    self.entries.add_flat(key, value).map_err(de::Error::custom)?;
                }
                Ok(())
            }
            _ => fields.finish(self.entries).map_err(de::Error::custom),
        }
    }
}

/// What [`Fields::read_field`] has found in a field.
enum FieldContent {
    Text(String),
    NotText,
    /// No format defines the field's name, so its value has not been read.
    Unread,
}

impl Fields {
    /// Reads and records the value of a field that one of the formats defines. The entries within
    /// `keys` and `kvs` are emitted at once.
    fn read_field<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        map: &mut A,
        entries: &mut EntryReceiver<'_>,
    ) -> Result<FieldContent, A::Error> {
        let is_repeated = match name {
            "key" | "keyBase64" | "Key" => self.key.is_some(),
            "value" | "valueBase64" | "Value" => self.value.is_some(),
            _ => false,
        };
        if is_repeated {
            self.has_duplicates = true;
        }

        let text = match name {
            // The fields of an export.
            "keys" | "kvs" => {
                let section = if name == "keys" { Section::Keys } else { Section::Kvs };
                let text = map.next_value_seed(SectionSeed { entries, section })?;
                // A string would be the value of a user's key with this name.
                if text.is_some() {
                    self.foreign_field = Some(name.to_owned());
                } else {
                    self.is_export = true;
                    if section == Section::Kvs {
                        self.producer = Producer::Etcd;
                    }
                }
                text
            }
            "index" => into_string(map.next_value()?),

            // The fields of an entry.
            "key" | "keyBase64" => {
                self.is_key_encoded = name == "keyBase64";
                self.key = map.next_value_seed(StringSeed::new("the key"))?;
                self.key.clone()
            }
            "value" | "valueBase64" => {
                self.is_value_encoded = name == "valueBase64";
                // Consul writes null for an empty value.
                let seed = StringSeed { subject: "the value", allows_null: true };
                self.value = Some(map.next_value_seed(seed)?);
                self.value.clone().flatten()
            }

            // Fields that identify the producer.
            "flags" | "CreateIndex" | "ModifyIndex" => {
                // Consul writes numbers here.
                let text = into_string(map.next_value()?);
                match text {
                    Some(_) => self.foreign_field = Some(name.to_owned()),
                    None => self.producer = Producer::Consul,
                }
                text
            }
            "create_revision" | "mod_revision" => {
                self.producer = Producer::Etcd;
                into_string(map.next_value()?)
            }

            // Fields that are valid only if another field identifies the producer.
            "Key" => {
                self.key = map.next_value()?;
                self.foreign_field = Some(name.to_owned());
                self.key.clone()
            }
            "Value" => {
                self.value = Some(map.next_value()?);
                self.foreign_field = Some(name.to_owned());
                self.value.clone().flatten()
            }
            "Flags" | "LockIndex" | "Session" | "Namespace" | "Partition" | "namespace"
            | "partition" | "version" | "lease" | "header" | "count" | "more" => {
                self.foreign_field = Some(name.to_owned());
                into_string(map.next_value()?)
            }

            _ => return Ok(FieldContent::Unread),
        };
        Ok(text.map_or(FieldContent::NotText, FieldContent::Text))
    }

    /// Emits the object if it is an entry.
    fn finish(self, entries: &mut EntryReceiver<'_>) -> Result<(), ImportError> {
        if self.has_duplicates {
            return Err(ImportError::Duplicates);
        }
        if matches!(self.producer, Producer::Other)
            && let Some(name) = self.foreign_field
        {
            return Err(ImportError::UnexpectedField(name));
        }

        // An export's entries were emitted while it was read.
        if self.is_export {
            let is_also_entry = self.key.is_some() || self.value.is_some();
            return if is_also_entry { Err(ImportError::Shape) } else { Ok(()) };
        }

        let key = self.key.ok_or(ImportError::Shape)?;
        match (self.producer, self.value) {
            (Producer::Other, Some(Some(value))) => {
                if !self.is_key_encoded && !self.is_value_encoded {
                    return entries.add(AnyEntry::Text(Entry { key, value }), ValueField::Present);
                }
                let key = field_bytes(key, self.is_key_encoded)?;
                let value = field_bytes(value, self.is_value_encoded)?;
                entries.add(AnyEntry::from_export(key, value), ValueField::Present)
            }
            (Producer::Consul, Some(value)) => {
                let value =
                    decode_base64(&value.unwrap_or_default(), || format!("the value of {key:?}"))?;
                entries.add(AnyEntry::from_export(key.into_bytes(), value), ValueField::Present)
            }
            (Producer::Etcd, value) => {
                let key_bytes = decode_base64(&key, || format!("the key {key:?}"))?;
                let value_field =
                    if value.is_some() { ValueField::Present } else { ValueField::Missing };
                let value = decode_base64(&value.flatten().unwrap_or_default(), || {
                    format!("the value of {key:?}")
                })?;
                entries.add(AnyEntry::from_export(key_bytes, value), value_field)
            }
            _ => Err(ImportError::Shape),
        }
    }
}

impl EntryReceiver<'_> {
    /// Reads the rest of a flat object. `name` is a field name that rules out every other format,
    /// and `earlier_fields` holds the fields that preceded it.
    fn read_flat<'de, A: MapAccess<'de>>(
        &mut self,
        earlier_fields: Vec<(String, String)>,
        name: String,
        mut map: A,
    ) -> Result<(), A::Error> {
        for (key, value) in earlier_fields {
            self.add_flat(key, value).map_err(de::Error::custom)?;
        }
        let mut next = Some(name);
        while let Some(key) = next {
            let value = map.next_value_seed(StringSeed::new("a value"))?.unwrap_or_default();
            self.add_flat(key, value).map_err(de::Error::custom)?;
            next = map.next_key()?;
        }
        match &self.flat {
            FlatObjectState::Likely { buffered, bytes }
                if *bytes <= MAX_BUFFERED_BYTES && resembles_entry(buffered) =>
            {
                Err(de::Error::custom(AMBIGUOUS_OBJECT_MESSAGE))
            }
            _ => Ok(()),
        }
    }
}

/// Whether the fields of an object include `key` and `value`, or one of them and a misspelling of
/// the other.
fn resembles_entry(fields: &[AnyEntry]) -> bool {
    const EXACT: usize = 0;
    const MAX_KEY_TYPOS: usize = 1;
    const MAX_VALUE_TYPOS: usize = 2;

    (has_field(fields, "key", EXACT) && has_field(fields, "value", MAX_VALUE_TYPOS))
        || (has_field(fields, "key", MAX_KEY_TYPOS) && has_field(fields, "value", EXACT))
}

/// Whether a field has this name, ignoring case and up to `max_typos` mistakes.
fn has_field(fields: &[AnyEntry], name: &str, max_typos: usize) -> bool {
    fields.iter().any(|field| {
        let AnyEntry::Text(Entry { key, .. }) = field else { return false };
        // Compare the lengths first, because the distance is costly for long keys.
        key.len() <= name.len() + max_typos
            && strsim::osa_distance(&key.to_lowercase(), name) <= max_typos
    })
}

/// Returns the text if the value is a string.
fn into_string(value: Value) -> Option<String> {
    if let Value::String(text) = value { Some(text) } else { None }
}

fn field_bytes(text: String, is_encoded: bool) -> Result<Vec<u8>, ImportError> {
    if is_encoded { decode_base64(&text, || format!("{text:?}")) } else { Ok(text.into_bytes()) }
}

/// Decodes base64 from a Consul or etcd export.
fn decode_base64(base64: &str, subject: impl Fn() -> String) -> Result<Vec<u8>, ImportError> {
    STANDARD.decode(base64).map_err(|_| ImportError::Base64(subject()))
}

/// The parts of an export that contain entries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Section {
    Keys,
    Kvs,
}

/// A section of an export, or a string if the user has a key with the section's name.
struct SectionSeed<'a, 'b> {
    entries: &'a mut EntryReceiver<'b>,
    section: Section,
}

impl<'de> DeserializeSeed<'de> for SectionSeed<'_, '_> {
    type Value = Option<String>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for SectionSeed<'_, '_> {
    type Value = Option<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"an object of key/value pairs, such as {"a":"1"}"#)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Option<String>, E> {
        Ok(Some(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Option<String>, A::Error> {
        if self.section == Section::Keys {
            return Err(de::Error::invalid_type(Unexpected::Seq, &self));
        }
        ItemSeed { entries: self.entries, is_top_level: false }.visit_seq(items).map(|()| None)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut keys: A) -> Result<Option<String>, A::Error> {
        if self.section == Section::Kvs {
            let item = ItemSeed { entries: self.entries, is_top_level: false };
            return item.visit_map(keys).map(|()| None);
        }
        while let Some(key) = keys.next_key::<String>()? {
            let value = keys.next_value_seed(StringSeed::new("a value"))?.unwrap_or_default();
            self.entries
                .add(AnyEntry::Text(Entry { key, value }), ValueField::Present)
                .map_err(de::Error::custom)?;
        }
        Ok(None)
    }
}

/// Deserializes a string, and optionally null. For any other type, the error explains how to fix
/// the input.
struct StringSeed {
    subject: &'static str,
    allows_null: bool,
}

impl StringSeed {
    fn new(subject: &'static str) -> StringSeed {
        StringSeed { subject, allows_null: false }
    }
}

impl<'de> DeserializeSeed<'de> for StringSeed {
    type Value = Option<String>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl Visitor<'_> for StringSeed {
    type Value = Option<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} as a quoted string", self.subject)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Option<String>, E> {
        Ok(Some(text.to_owned()))
    }

    fn visit_unit<E: de::Error>(self) -> Result<Option<String>, E> {
        if self.allows_null { Ok(None) } else { Err(E::invalid_type(Unexpected::Unit, &self)) }
    }
}
