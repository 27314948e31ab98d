//! Accepts clients that send an invalid `:authority` header, which is HTTP/2's equivalent of
//! `Host`.
//!
//! etcd 3.4 Go clients send `http://127.0.0.1:2379` as the authority for some calls, instead of a
//! host and a port, and 3.5.0 sends all its endpoints: `#initially=[http://a:2379;http://b:2379]`.
//! `h2` rejects both. This server never reads the authority, so it overwrites each one with a valid
//! name before `h2` sees it.
//!
//! HTTP/2 compresses headers with HPACK (RFC 7541), in which a field can refer to earlier ones in a
//! *dynamic table*. The replacement has as many bytes on the wire as the original, so no frame
//! changes its length. Once decoded, it is no longer than the original, so the table keeps every
//! entry that the client may refer to.

use std::ops::Range;

/// The first bytes of an HTTP/2 connection.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

// The frame types that contain header fields, and the flags of a HEADERS frame (RFC 9113, §6.2).
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
/// The size of the stream dependency and weight in a frame with the PRIORITY flag.
const PRIORITY_BYTES: usize = 5;

// The first byte of a header field determines its kind (RFC 7541, §6). Lower values than these
// start a literal that is not added to the dynamic table.
const TABLE_SIZE_UPDATE: u8 = 0x20;
const LITERAL_WITH_INDEXING: u8 = 0x40;
const INDEXED_FIELD: u8 = 0x80;
/// The flag in the first byte of a string's length that marks the Huffman code.
const HUFFMAN: u8 = 0x80;
/// The flag in a further byte of an integer that says that another one follows.
const MORE_BYTES: u8 = 0x80;

/// The index of `:authority` in HPACK's static table, and the first index of the dynamic table.
const AUTHORITY: usize = 1;
const FIRST_DYNAMIC: usize = 62;
/// `:authority` in HPACK's Huffman code.
const HUFFMAN_NAME: &[u8] = b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f";

/// Returns one byte of a valid host name of `length` bytes in the Huffman code.
fn huffman_placeholder(offset: usize, length: usize) -> u8 {
    /// `~+`, which has long codes. Its first two bytes are `~` and valid padding.
    const PATTERN: [u8; 3] = [0xff, 0xef, 0xfb];
    /// `X`, which fills exactly one byte.
    const SINGLE_BYTE: u8 = 0xfc;

    let index = offset % PATTERN.len();
    if index == 0 && offset + 1 == length { SINGLE_BYTE } else { PATTERN[index] }
}

/// An integer whose last byte has not arrived yet.
#[derive(Clone, Copy)]
struct PartialInteger {
    value: usize,
    /// The position of its next bits.
    shift: u32,
}

/// The part of a header field that the next byte belongs to. A field starts with an index. A name
/// follows unless the index refers to one, and a value unless it refers to a whole field.
#[derive(Clone, Copy, Default, PartialEq)]
enum Part {
    #[default]
    Index,
    Name,
    Value,
}

/// Follows header fields (RFC 7541) byte by byte, because a frame can end anywhere in them.
#[derive(Default)]
struct Fields {
    part: Part,
    /// The first byte of the latest integer, which also holds its flags.
    flags: u8,
    integer: Option<PartialInteger>,
    /// The offsets of the rest of the current string.
    string_offsets: Range<usize>,
    /// Whether the current field's name is `:authority`, as far as it has been read.
    is_authority: bool,
    /// Whether the field is added to the dynamic table.
    is_indexed: bool,
    /// One bit for each entry of the dynamic table, newest in the lowest bit: whether its name is
    /// `:authority`. A later field may take its name from such an entry.
    authority_entries: u128,
}

impl Fields {
    /// Processes the next byte, and overwrites it if it belongs to the value of an authority.
    fn repair(&mut self, byte: &mut u8) {
        if let Some(offset) = self.string_offsets.next() {
            // The byte belongs to a string.
            if self.part == Part::Name {
                self.is_authority &= self.authority_name().get(offset) == Some(byte);
            } else if self.is_authority && self.is_huffman() {
                *byte = huffman_placeholder(offset, self.string_offsets.end);
            } else if self.is_authority {
                *byte = b'x';
            }
        } else {
            // The byte belongs to an integer: a field's index, or the length of a string.
            let Some(number) = self.decode_integer(*byte) else { return };
            match self.part {
                Part::Index => return self.begin_field(number),
                Part::Name => self.is_authority = number == self.authority_name().len(),
                Part::Value => {}
            }
            self.string_offsets = 0..number;
        }

        // At the end of a string, go on to the next part.
        if self.string_offsets.is_empty() {
            if self.part == Part::Value && self.is_indexed {
                // The field becomes the newest entry of the dynamic table.
                self.authority_entries <<= 1;
                if self.is_authority {
                    self.authority_entries |= 1;
                }
            }
            self.part = if self.part == Part::Name { Part::Value } else { Part::Index };
        }
    }

    /// Whether the current string is in the Huffman code.
    fn is_huffman(&self) -> bool {
        self.flags & HUFFMAN != 0
    }

    /// Returns `:authority` in the encoding of the current string.
    fn authority_name(&self) -> &'static [u8] {
        if self.is_huffman() { HUFFMAN_NAME } else { b":authority" }
    }

    /// Starts a field whose name has this index in the tables; 0 if the name follows as a string.
    fn begin_field(&mut self, index: usize) {
        // A reference to the table, or a change of its size, has no strings.
        if matches!(self.flags, INDEXED_FIELD.. | TABLE_SIZE_UPDATE..LITERAL_WITH_INDEXING) {
            return;
        }

        self.is_authority = self.refers_to_authority(index);
        self.is_indexed = self.flags >= LITERAL_WITH_INDEXING;
        self.part = if index == 0 { Part::Name } else { Part::Value };
    }

    /// Whether the entry with this index, in the static or the dynamic table, is an `:authority`.
    fn refers_to_authority(&self, index: usize) -> bool {
        if index < FIRST_DYNAMIC {
            return index == AUTHORITY;
        }
        let position = index - FIRST_DYNAMIC;
        position < u128::BITS as usize && (self.authority_entries >> position) & 1 == 1
    }

    /// Returns the integer that this byte completes. `h2` rejects those that overflow.
    fn decode_integer(&mut self, byte: u8) -> Option<usize> {
        // Each further byte adds seven bits (RFC 7541, §5.1).
        if let Some(PartialInteger { value, shift }) = self.integer {
            let value = value.wrapping_add(usize::from(byte & !MORE_BYTES).wrapping_shl(shift));
            if byte & MORE_BYTES != 0 {
                self.integer = Some(PartialInteger { value, shift: shift.wrapping_add(7) });
                return None;
            }
            self.integer = None;
            return Some(value);
        }

        // The first byte has flags in its high bits. If all other bits are set, more bytes follow.
        self.flags = byte;
        let mask = match (self.part, byte) {
            (Part::Index, ..TABLE_SIZE_UPDATE) => 0x0f,
            (Part::Index, TABLE_SIZE_UPDATE..LITERAL_WITH_INDEXING) => 0x1f,
            (Part::Index, LITERAL_WITH_INDEXING..INDEXED_FIELD) => 0x3f,
            _ => 0x7f,
        };
        let value = usize::from(byte & mask);
        if byte & mask == mask {
            self.integer = Some(PartialInteger { value, shift: 0 });
            return None;
        }
        Some(value)
    }
}

/// Follows the frames of a connection, and repairs the authority of every request.
#[derive(Default)]
pub(crate) struct AuthorityRepair {
    /// The start of the next frame, up to its header fields.
    head: Vec<u8>,
    /// The number of bytes of header fields that the current frame has left.
    field_bytes: usize,
    /// The number of bytes that follow them: padding, or the payload of another kind of frame.
    other_bytes: usize,
    fields: Fields,
}

impl AuthorityRepair {
    /// Repairs the next bytes after the preface.
    pub(crate) fn repair(&mut self, mut bytes: &mut [u8]) {
        while let Some(byte) = bytes.first_mut() {
            let mut consumed = 1;
            if self.field_bytes > 0 {
                self.field_bytes -= 1;
                self.fields.repair(byte);
            } else if self.other_bytes > 0 {
                consumed = self.other_bytes.min(bytes.len());
                self.other_bytes -= consumed;
            } else {
                self.head.push(*byte);
                self.begin_frame_if_complete();
            }
            bytes = &mut bytes[consumed..];
        }
    }

    /// Starts a frame if its head is complete.
    fn begin_frame_if_complete(&mut self) {
        // A frame starts with 9 bytes: its length (3), kind, flags and stream ID (4).
        let [high, middle, low, kind, flags, _, _, _, _, ref options @ ..] = self.head[..] else {
            return;
        };

        // Wait for the options of a HEADERS frame: the length of its padding, and its priority.
        let is_padded = kind == HEADERS && flags & PADDED != 0;
        let mut option_bytes = if is_padded { 1 } else { 0 };
        if kind == HEADERS && flags & PRIORITY != 0 {
            option_bytes += PRIORITY_BYTES;
        }
        if options.len() < option_bytes {
            return;
        }

        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        self.other_bytes = match kind {
            _ if is_padded => options[0].into(),
            HEADERS | CONTINUATION => 0,
            _ => length,
        };
        self.field_bytes = length.saturating_sub(options.len() + self.other_bytes);
        self.head.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::PrefixedStream;
    use futures::{FutureExt, executor::block_on};
    use real_tokio::io::{AsyncWriteExt, duplex};

    /// `#initially=[http://nina]` in the Huffman code.
    const COMPRESSED: &[u8] =
        b"\xff\xa3\x54\x64\x98\x74\x51\xea\x0f\xfd\xce\x94\xd7\x71\x86\x2a\x35\x43\xff\xe7";

    fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, stream], payload]
            .concat()
    }

    /// Checks that `h2` accepts three requests: with this authority, with a reference to it, and
    /// with a reference to its name. A CONTINUATION frame starts after `split` bytes of each.
    fn check(name: &[u8], value: &[u8], split: usize) {
        let mut input = frame(4, 0, 0, &[]);
        for (stream, authority) in
            [(1, [name, value].concat()), (3, vec![0xbe]), (5, [b"\x0f\x2f", value].concat())]
        {
            let fields = [b"\x83\x86", &authority[..], b"\x04\x02/x"].concat();
            let (first, second) = fields.split_at(split.min(fields.len()));
            let first = [&[2, 0, 0, 0, 0, 9], first, &[0, 0]].concat();
            input.extend(frame(HEADERS, 1 | PADDED | PRIORITY, stream, &first));
            input.extend(frame(CONTINUATION, 4, stream, second));
        }
        let (mut client, stream) = duplex(1 << 16);
        let server = PrefixedStream::new(PREFACE.to_vec(), stream);
        block_on(async {
            client.write_all(&input).await.expect("the input fits");
            let mut connection = h2::server::handshake(server).await.expect("a handshake");
            for _ in 0..3 {
                let request = connection.accept().now_or_never();
                assert!(matches!(request, Some(Some(Ok(_)))), "{name:?} {value:?} {split}");
            }
        });
    }

    #[test]
    fn invalid_authorities_of_go_clients_are_repaired() {
        let list = format!("#initially=[{}unix:///a]", "https://[::1]:2379;".repeat(12));
        let mut values = vec![[&[0x7f, (list.len() - 127) as u8], list.as_bytes()].concat()];
        // The placeholder has three endings. The byte 0xf8 is `&`.
        for start in [&[][..], &[0xf8], &[0xf8; 2]] {
            let length = (start.len() + COMPRESSED.len()) as u8;
            values.push([&[0x80 | length], start, COMPRESSED].concat());
        }
        for name in [&b"\x41"[..], b"\x40\x0a:authority", &[b"\x40\x88", HUFFMAN_NAME].concat()] {
            for value in &values {
                for split in 0..30 {
                    check(name, value, split);
                }
            }
        }
    }
}
