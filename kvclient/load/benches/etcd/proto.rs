//! The subset of Protocol Buffers that the etcd messages require.
//!
//! A message is a list of fields, each with a number, a type and a value. Unknown fields are
//! skipped.

/// Appends a bytes field. An empty value is the default, so it is omitted.
pub(crate) fn put_bytes(out: &mut Vec<u8>, field: u8, value: &[u8]) {
    if !value.is_empty() {
        out.push(field << 3 | 2);
        put_varint(out, value.len() as u64);
        out.extend_from_slice(value);
    }
}

/// Appends an integer field. 0 is the default, so it is omitted.
pub(crate) fn put_uint(out: &mut Vec<u8>, field: u8, value: u64) {
    if value != 0 {
        out.push(field << 3);
        put_varint(out, value);
    }
}

fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// The value of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Removes the next field from the message. Returns `None` at the end or if the message is invalid.
fn next_field<'a>(message: &mut &'a [u8]) -> Option<(u64, Value<'a>)> {
    let tag = read_varint(message)?;
    let value = match tag & 7 {
        0 => Value::Number(read_varint(message)?),
        kind => {
            let length = match kind {
                1 => 8,
                2 => usize::try_from(read_varint(message)?).ok()?,
                5 => 4,
                _ => return None,
            };
            let (value, rest) = message.split_at_checked(length)?;
            *message = rest;
            Value::Bytes(value)
        }
    };
    Some((tag >> 3, value))
}

fn read_varint(message: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for index in 0..10 {
        let (byte, rest) = message.split_first()?;
        *message = rest;
        number |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

/// Returns the first field with this number, if it contains bytes, a string or a message.
pub(crate) fn bytes(mut message: &[u8], field: u64) -> Option<&[u8]> {
    while let Some((number, value)) = next_field(&mut message) {
        if let Value::Bytes(value) = value
            && number == field
        {
            return Some(value);
        }
    }
    None
}

/// Counts the fields with this number, which gives the length of a repeated field.
pub(crate) fn count(mut message: &[u8], field: u64) -> usize {
    std::iter::from_fn(|| next_field(&mut message)).filter(|(number, _)| *number == field).count()
}

/// Returns the first field with this number, if it is an integer. A missing field means 0.
pub(crate) fn uint(mut message: &[u8], field: u64) -> u64 {
    while let Some((number, value)) = next_field(&mut message) {
        if let Value::Number(value) = value
            && number == field
        {
            return value;
        }
    }
    0
}
