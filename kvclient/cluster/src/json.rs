//! JSON encoding of store requests and responses, for `kv` and the HTTP API.
//!
//! Non-text keys and values are base64-encoded in separate fields, `keyBase64` and `valueBase64`.
//! Lease IDs are hexadecimal strings, because many JSON parsers cannot represent 64-bit integers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_store::{
    Answer, Bytes, Compare, Delete, Done, Event, Keys, LeaseId, Operand, Operation, Pair, Put,
    Read, Relation, Revision, Txn,
};
use serde::{Deserialize, Serialize};

/// The maximum number of fields and list items in a request. Each takes far more memory once it is
/// parsed than it does in the request.
pub const MAX_FIELDS: usize = 1 << 16;

/// Checks the first JSON value in `json` against [`MAX_FIELDS`], without parsing it.
///
/// # Errors
/// Returns an error message if it has more fields.
pub fn check_size(json: &[u8]) -> Result<(), String> {
    let mut depth = 0;
    let mut fields = 0;
    let mut is_quoted = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_quoted = !is_quoted,
            // Skip the escaped character, which may be a quote.
            b'\\' if is_quoted => _ = bytes.next(),
            _ if is_quoted => {}
            // Each field or item follows an opening bracket or a comma.
            b'{' | b'[' => {
                depth += 1;
                fields += 1;
            }
            b',' => fields += 1,
            b'}' | b']' if depth <= 1 => break,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
    }
    if fields > MAX_FIELDS {
        return Err(format!("the request has more than {MAX_FIELDS} fields. Split it"));
    }
    Ok(())
}

/// Parses a transaction:
/// `{"if":[{"key":"a","value":"1"}],"then":[{"put":{"key":"a","value":"2"}}],"else":[{"get":{"key":"a"}}]}`.
///
/// # Errors
/// Returns an error message if the transaction is invalid.
pub fn parse_transaction(json: &str) -> Result<Txn, String> {
    check_size(json.as_bytes())?;
    let transaction: Transaction = serde_json::from_str(json).map_err(|error| {
        format!(
            r#"invalid transaction: {error}. Expected something like {{"if":[{{"key":"a","value":"1"}}],"then":[{{"put":{{"key":"a","value":"2"}}}}]}}"#
        )
    })?;
    transaction.into_txn().map_err(|error| format!("invalid transaction: {error}"))
}

/// Formats a lease ID as etcd clients do: hexadecimal, with a sign if it is negative.
pub fn format_lease_id(lease: LeaseId) -> String {
    format!("{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs())
}

/// Parses a lease ID.
///
/// # Errors
/// Returns an error message if the ID is invalid.
pub fn parse_lease_id(text: &str) -> Result<LeaseId, String> {
    match LeaseId::from_str_radix(text.trim(), 16) {
        Ok(lease) if lease != 0 => Ok(lease),
        _ => Err(format!(
            "invalid lease ID `{}`; expected a non-zero hexadecimal number",
            text.escape_debug()
        )),
    }
}

/// Why well-formed JSON is not a valid transaction.
#[derive(Debug, thiserror::Error)]
enum TransactionError {
    #[error("a condition needs exactly one of value, exists, version, created, revision or lease")]
    Operands,
    #[error("`exists` cannot be greater or less. Remove `is`, or compare `version`")]
    ExistsOrder,
    #[error("expected either `key` or `prefix`")]
    KeyOrPrefix,
    #[error("{0}")]
    Field(String),
}

impl From<String> for TransactionError {
    fn from(message: String) -> TransactionError {
        TransactionError::Field(message)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Transaction {
    #[serde(default, rename = "if")]
    compare: Vec<Condition>,
    #[serde(default, rename = "then")]
    success: Vec<Step>,
    #[serde(default, rename = "else")]
    failure: Vec<Step>,
}

impl Transaction {
    fn into_txn(self) -> Result<Txn, TransactionError> {
        let steps = |steps: Vec<Step>| {
            steps.into_iter().map(Step::into_operation).collect::<Result<_, _>>()
        };
        Ok(Txn {
            compare: self
                .compare
                .into_iter()
                .map(Condition::into_compare)
                .collect::<Result<_, _>>()?,
            success: steps(self.success)?,
            failure: steps(self.failure)?,
        })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Condition {
    key: Option<String>,
    key_base64: Option<String>,
    prefix: Option<String>,
    #[serde(default)]
    is: Comparison,
    value: Option<String>,
    value_base64: Option<String>,
    exists: Option<bool>,
    version: Option<i64>,
    created: Option<Revision>,
    revision: Option<Revision>,
    lease: Option<String>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Comparison {
    #[default]
    Equal,
    NotEqual,
    Greater,
    Less,
}

impl Condition {
    /// Converts the condition, which must have either one operand or `exists`.
    fn into_compare(self) -> Result<Compare, TransactionError> {
        let keys = keys(self.key, self.key_base64, self.prefix)?;

        let mut operands = Vec::new();
        if self.value.is_some() || self.value_base64.is_some() {
            operands.push(Operand::Value(bytes("value", self.value, self.value_base64)?));
        }
        if let Some(version) = self.version {
            operands.push(Operand::Version(version));
        }
        if let Some(created) = self.created {
            operands.push(Operand::Created(created));
        }
        if let Some(modified) = self.revision {
            operands.push(Operand::Modified(modified));
        }
        if let Some(lease) = self.lease {
            operands.push(Operand::Lease(parse_lease_id(&lease)?));
        }

        if let Some(exists) = self.exists {
            if !operands.is_empty() {
                return Err(TransactionError::Operands);
            }
            let must_exist = match self.is {
                Comparison::Equal => exists,
                Comparison::NotEqual => !exists,
                Comparison::Greater | Comparison::Less => {
                    return Err(TransactionError::ExistsOrder);
                }
            };
            // A key exists if its version is greater than 0.
            let relation = if must_exist { Relation::Greater } else { Relation::Equal };
            return Ok(Compare { keys, is: relation, to: Operand::Version(0) });
        }

        let Ok([operand]) = <[Operand; 1]>::try_from(operands) else {
            return Err(TransactionError::Operands);
        };
        let relation = match self.is {
            Comparison::Equal => Relation::Equal,
            Comparison::NotEqual => Relation::NotEqual,
            Comparison::Greater => Relation::Greater,
            Comparison::Less => Relation::Less,
        };
        Ok(Compare { keys, is: relation, to: operand })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Step {
    Get(Get),
    Put(Write),
    Delete(Remove),
    Txn(Transaction),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Get {
    key: Option<String>,
    key_base64: Option<String>,
    prefix: Option<String>,
    revision: Option<Revision>,
    limit: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Write {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    lease: Option<String>,
    #[serde(default)]
    previous: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Remove {
    key: Option<String>,
    key_base64: Option<String>,
    prefix: Option<String>,
    #[serde(default)]
    previous: bool,
}

impl Step {
    fn into_operation(self) -> Result<Operation, TransactionError> {
        Ok(match self {
            Step::Get(Get { key, key_base64, prefix, revision, limit }) => {
                let keys = keys(key, key_base64, prefix)?;
                Operation::Read(Read { revision, limit, ..Read::of(keys) })
            }
            Step::Put(Write { key, key_base64, value, value_base64, lease, previous }) => {
                let key = bytes("key", key, key_base64)?;
                let value = bytes("value", value, value_base64)?;
                // Lease 0 means no lease, whereas `None` would keep the key's current one.
                let lease = match lease {
                    Some(text) => parse_lease_id(&text)?,
                    None => 0,
                };
                Operation::Put(Put { key, value: Some(value), lease: Some(lease), previous })
            }
            Step::Delete(Remove { key, key_base64, prefix, previous }) => {
                Operation::Delete(Delete { keys: keys(key, key_base64, prefix)?, previous })
            }
            Step::Txn(transaction) => Operation::Txn(transaction.into_txn()?),
        })
    }
}

/// Returns the selected keys: a single key, or all keys with a prefix.
fn keys(
    key: Option<String>,
    base64: Option<String>,
    prefix: Option<String>,
) -> Result<Keys, TransactionError> {
    match (&key, &base64, prefix) {
        (None, None, Some(prefix)) => Ok(Keys::with_prefix(prefix.as_bytes())),
        (_, _, None) => Ok(Keys::One(bytes("key", key, base64)?)),
        _ => Err(TransactionError::KeyOrPrefix),
    }
}

/// Returns the bytes of a field that is given either as text or as base64.
///
/// # Errors
/// Returns an error message if the field is missing, is given in both forms, or contains invalid
/// base64.
pub fn bytes(name: &str, text: Option<String>, base64: Option<String>) -> Result<Bytes, String> {
    match (text, base64) {
        (Some(text), None) => Ok(text.as_bytes().into()),
        (None, Some(encoded)) => STANDARD
            .decode(encoded)
            .map(Bytes::from)
            .map_err(|error| format!("invalid base64 in `{name}Base64`: {error}")),
        _ => Err(format!("expected either `{name}` or `{name}Base64`")),
    }
}

/// A key and its value: `{"key":"a","value":"1"}`. Non-text data goes in `keyBase64` and
/// `valueBase64`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyValue {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

/// Converts a key, a value or both for JSON output.
pub fn key_value(key: Option<&[u8]>, value: Option<&[u8]>) -> KeyValue {
    let text = |bytes: &[u8]| str::from_utf8(bytes).ok().map(str::to_owned);
    let base64 = |bytes: &[u8]| str::from_utf8(bytes).is_err().then(|| STANDARD.encode(bytes));
    KeyValue {
        key: key.and_then(text),
        key_base64: key.and_then(base64),
        value: value.and_then(text),
        value_base64: value.and_then(base64),
    }
}

/// A pair: `{"key":"a","value":"1","revision":5,"created":2,"version":3}`, and its `lease` if it
/// has one.
#[derive(Serialize)]
pub struct JsonPair {
    #[serde(flatten)]
    pair: KeyValue,
    revision: Revision,
    #[serde(skip_serializing_if = "Option::is_none")]
    created: Option<Revision>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
}

/// An event: a pair with `"event":"put"`, or `{"event":"delete","key":"a","revision":6}`. Either
/// may contain the previous pair as `previous`.
#[derive(Serialize)]
pub struct JsonEvent {
    event: &'static str,
    #[serde(flatten)]
    pair: JsonPair,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous: Option<JsonPair>,
}

/// The result of a command.
#[derive(Default, Serialize)]
pub struct JsonAnswer {
    revision: Revision,
    #[serde(skip_serializing_if = "Option::is_none")]
    succeeded: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    answers: Option<Vec<JsonAnswer>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pairs: Option<Vec<JsonPair>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    more: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    previous: Vec<JsonPair>,
}

/// Converts a pair for JSON output.
pub fn pair(pair: &Pair) -> JsonPair {
    JsonPair {
        pair: key_value(Some(&pair.key), Some(&pair.value)),
        revision: pair.modified,
        created: Some(pair.created),
        version: Some(pair.version),
        lease: if pair.lease == 0 { None } else { Some(format_lease_id(pair.lease)) },
    }
}

/// Converts an event for JSON output.
pub fn event(event: &Event) -> JsonEvent {
    match event {
        Event::Put(new, previous) => {
            JsonEvent { event: "put", pair: pair(new), previous: previous.as_ref().map(pair) }
        }
        Event::Delete(key, revision, previous) => {
            let deleted = JsonPair {
                pair: key_value(Some(key), None),
                revision: *revision,
                created: None,
                version: None,
                lease: None,
            };
            JsonEvent { event: "delete", pair: deleted, previous: previous.as_ref().map(pair) }
        }
    }
}

/// Converts an answer for JSON output.
pub fn answer(answer: &Answer) -> JsonAnswer {
    let pairs = |pairs: &[Pair]| pairs.iter().map(pair).collect::<Vec<_>>();
    let mut json = JsonAnswer { revision: answer.revision, ..JsonAnswer::default() };
    match &answer.done {
        Done::Read(result) => {
            json.pairs = Some(pairs(&result.pairs));
            json.more = Some(result.more);
            json.count = Some(result.count);
        }
        Done::Put(previous) => json.previous = previous.iter().map(pair).collect(),
        Done::Delete(count, previous) => {
            json.deleted = Some(*count);
            json.previous = pairs(previous);
        }
        Done::Txn(succeeded, answers) => {
            json.succeeded = Some(*succeeded);
            json.answers = Some(answers.iter().map(self::answer).collect());
        }
        Done::Settled => {}
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_are_parsed() {
        let txn = parse_transaction(
            r#"{"if":[{"key":"a","exists":false},{"prefix":"b/","is":"less","version":3},
                      {"key":"a","is":"notEqual","exists":true}],
                "then":[{"put":{"key":"a","valueBase64":"/w==","lease":"1f"}},{"delete":{"prefix":""}}],
                "else":[{"get":{"key":"a","revision":4}}]}"#,
        );
        let txn = txn.expect("a valid transaction");
        let key_is_absent =
            Compare { keys: Keys::One("a".into()), is: Relation::Equal, to: Operand::Version(0) };
        assert_eq!([&txn.compare[0], &txn.compare[2]], [&key_is_absent; 2]);
        assert_eq!(txn.compare[1].keys, Keys::Range("b/".into(), "b0".into()));
        let put = Put {
            key: "a".into(),
            value: Some([255].as_slice().into()),
            lease: Some(31),
            previous: false,
        };
        assert_eq!(txn.success[0], Operation::Put(put));
        assert_eq!(
            txn.success[1],
            Operation::Delete(Delete { keys: Keys::all(), previous: false })
        );
    }

    #[test]
    fn invalid_transactions_are_rejected_with_the_reason() {
        for (json, expected_error) in [
            (r#"{"then":[{"put":{"key":"a"}}]}"#, "expected either `value` or `valueBase64`"),
            (r#"{"if":[{"key":"a"}]}"#, "a condition needs exactly one of"),
            (r#"{"if":[{"key":"a","value":"1","version":2}]}"#, "a condition needs exactly one of"),
            (r#"{"then":[{"put":{"key":"a","valeu":"1"}}]}"#, "unknown field `valeu`"),
            (r#"{"then":[{"get":{"key":"a","prefix":"b"}}]}"#, "expected either `key` or `prefix`"),
            (r#"{"if":[{"key":"a","is":"less","exists":true}]}"#, "cannot be greater or less"),
            (&format!(r#"{{"if":[{}"#, "{},".repeat(MAX_FIELDS)), "more than 65536 fields"),
            (&format!(r#"{{"if":[{{"key":"\"{}"}}]}}"#, ",".repeat(MAX_FIELDS)), "exactly one"),
            ("nonsense", "invalid transaction:"),
        ] {
            let error = parse_transaction(json).expect_err("accepted an invalid transaction");
            assert!(error.contains(expected_error), "{json}: {error}");
        }
    }
}
