//! Keys and values: bytes that are cheap to clone.

use serde::de::{Deserialize, Deserializer, SeqAccess, Visitor};
use serde::{Serialize, Serializer};
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

/// The longest byte string that fits into three words, next to its length and the tag.
const MAX_INLINE_BYTES: usize = 22;

/// A key or a value.
#[derive(Clone)]
pub struct Bytes(Repr);

/// Short strings are stored inline, because following pointers is most of the cost of finding a
/// key.
#[derive(Clone)]
enum Repr {
    Inline {
        length: u8,
        bytes: [u8; MAX_INLINE_BYTES],
    },
    /// The string starts at `offset`, after a header.
    Shared {
        offset: u8,
        bytes: Arc<[u8]>,
    },
}

impl Bytes {
    /// Stores a header in the same allocation. Only [`Bytes::header`] sees it.
    pub(crate) fn with_header(header: &[u8], bytes: &[u8]) -> Bytes {
        let offset = u8::try_from(header.len()).expect("headers are short");
        // This allocates once, whereas converting a `Vec` would allocate and copy again.
        let mut joined: Arc<[u8]> = std::iter::repeat_n(0, header.len() + bytes.len()).collect();
        let buffer = Arc::get_mut(&mut joined).expect("it is new");
        let (header_part, string_part) = buffer.split_at_mut(header.len());
        header_part.copy_from_slice(header);
        string_part.copy_from_slice(bytes);
        Bytes(Repr::Shared { offset, bytes: joined })
    }

    #[inline]
    pub(crate) fn header(&self) -> &[u8] {
        match &self.0 {
            Repr::Inline { .. } => &[],
            Repr::Shared { offset, bytes } => &bytes[..usize::from(*offset)],
        }
    }

    /// Returns an estimate of the memory that it takes on the heap.
    pub(crate) fn heap_bytes(&self) -> u64 {
        let Repr::Shared { bytes, .. } = &self.0 else { return 0 };
        // An `Arc` stores two reference counts before its data.
        let size = 2 * size_of::<usize>() + bytes.len();
        // Allocators have about four size classes for each power of two.
        size.next_multiple_of((size.next_power_of_two() / 8).clamp(16, 4096)) as u64
    }
}

impl Deref for Bytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Repr::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Repr::Shared { offset, bytes } => &bytes[usize::from(*offset)..],
        }
    }
}

impl AsRef<[u8]> for Bytes {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Borrow<[u8]> for Bytes {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl PartialEq for Bytes {
    fn eq(&self, other: &Bytes) -> bool {
        **self == **other
    }
}

impl Eq for Bytes {}

impl PartialOrd for Bytes {
    fn partial_cmp(&self, other: &Bytes) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Bytes {
    #[inline(always)]
    fn cmp(&self, other: &Bytes) -> Ordering {
        match (&self.0, &other.0) {
            // Compare two inline strings as numbers, and then by length. The padding is zeros, so
            // this gives the order of the slices without a call to `memcmp`.
            (
                Repr::Inline { length, bytes },
                Repr::Inline { length: other_length, bytes: other_bytes },
            ) => {
                let (start, end) = to_words(bytes);
                let (other_start, other_end) = to_words(other_bytes);
                if start != other_start {
                    return start.cmp(&other_start);
                }
                end.cmp(&other_end).then(length.cmp(other_length))
            }
            _ => compare_slices(self, other),
        }
    }
}

/// A separate function, so that the comparison of short strings is small enough to inline.
#[inline(never)]
fn compare_slices(first: &Bytes, second: &Bytes) -> Ordering {
    (**first).cmp(&**second)
}

/// Returns the first 16 and the last 8 bytes as numbers that compare like the bytes. The two parts
/// overlap, which does not change the order.
#[inline]
fn to_words(bytes: &[u8; MAX_INLINE_BYTES]) -> (u128, u64) {
    let start = bytes.first_chunk().expect("the array has more than 16 bytes");
    let end = bytes.last_chunk().expect("the array has more than 8 bytes");
    (u128::from_be_bytes(*start), u64::from_be_bytes(*end))
}

impl Hash for Bytes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl Default for Bytes {
    fn default() -> Bytes {
        Bytes::from(&[])
    }
}

impl<T: AsRef<[u8]> + ?Sized> From<&T> for Bytes {
    fn from(bytes: &T) -> Bytes {
        let bytes = bytes.as_ref();
        let mut inline = [0; MAX_INLINE_BYTES];
        let Some(prefix) = inline.get_mut(..bytes.len()) else {
            return Bytes(Repr::Shared { offset: 0, bytes: bytes.into() });
        };
        prefix.copy_from_slice(bytes);
        Bytes(Repr::Inline { length: bytes.len() as u8, bytes: inline })
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Bytes {
        Bytes::from(&bytes)
    }
}

impl fmt::Debug for Bytes {
    /// Prints ASCII text as is and escapes all other bytes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        struct BytesVisitor;
        impl<'de> Visitor<'de> for BytesVisitor {
            type Value = Bytes;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(bytes.into())
            }

            fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Bytes, E> {
                Ok(bytes.into())
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Bytes, A::Error> {
                let mut bytes = Vec::new();
                while let Some(byte) = sequence.next_element()? {
                    bytes.push(byte);
                }
                Ok(bytes.into())
            }
        }
        deserializer.deserialize_bytes(BytesVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_strings_behave_like_slices() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            // Few different bytes and a common prefix make it likely that only the padding or the
            // length differs.
            let random_byte = |rng: &mut fastrand::Rng| [0, 0, 1, u8::MAX][rng.usize(..4)];
            let first: Vec<u8> = (0..rng.usize(..30)).map(|_| random_byte(&mut rng)).collect();
            let mut second = first[..rng.usize(..=first.len())].to_vec();
            second.extend((0..rng.usize(..3)).map(|_| random_byte(&mut rng)));
            let left = Bytes::from(&first);
            let right = Bytes::from(second.clone());
            assert_eq!((&*left, &*right), (&first[..], &second[..]));
            assert_eq!(
                (left.cmp(&right), left == right),
                (first.cmp(&second), first == second),
                "{first:?}, {second:?}"
            );
        }
    }
}
