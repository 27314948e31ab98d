//! Accepts clients that send an invalid `:authority` header.
//!
//! etcd 3.4 Go clients send `http://127.0.0.1:2379` as the authority for some calls, instead of a
//! host and a port, and 3.5.0 sends all its endpoints: `#initially=[http://a:2379;http://b:2379]`.
//! `h2` rejects both. This server never reads the authority, so it overwrites each one with a valid
//! name before `h2` sees it.
//!
//! The name has as many bytes on the wire, so no frame changes its length. Once decoded, it is no
//! longer than the original, so HPACK's table keeps every entry that the client may refer to.

use std::ops::Range;

/// The first bytes of an HTTP/2 connection.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
/// The index of `:authority` in HPACK's static table, and the first index of the dynamic table.
const AUTHORITY: usize = 1;
const FIRST_DYNAMIC: usize = 62;
/// `:authority`, as plain text and in HPACK's Huffman code.
const NAMES: [&[u8]; 2] = [b":authority", b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f"];

/// Returns one byte of a valid name of `length` bytes.
fn placeholder(offset: usize, length: usize, is_huffman: bool) -> u8 {
    match offset % 3 {
        _ if !is_huffman => b'x',
        // `X` fills exactly one byte.
        0 if offset + 1 == length => 0xfc,
        // `~+`, which has long codes. Its first two bytes are `~` and valid padding.
        index => [0xff, 0xef, 0xfb][index],
    }
}

/// The parts of a header field. It may lack a name, or both strings.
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
    /// An incomplete integer, and the position of its next bits.
    integer: Option<(usize, u32)>,
    /// The offsets of the rest of the current string.
    text: Range<usize>,
    is_authority: bool,
    /// Whether the field is added to the dynamic table.
    is_indexed: bool,
    /// One bit for each entry of that table, newest first: whether it is an authority.
    table: u128,
}

impl Fields {
    fn repair(&mut self, byte: &mut u8) {
        if let Some(offset) = self.text.next() {
            let is_huffman = self.flags >= 0x80;
            if self.part == Part::Name {
                self.is_authority &= NAMES[usize::from(is_huffman)].get(offset) == Some(byte);
            } else if self.is_authority {
                *byte = placeholder(offset, self.text.end, is_huffman);
            }
        } else {
            let Some(number) = self.decode_integer(*byte) else { return };
            match self.part {
                Part::Index => return self.begin_field(number),
                Part::Name => {
                    self.is_authority = number == NAMES[usize::from(self.flags >> 7)].len()
                }
                Part::Value => {}
            }
            self.text = 0..number;
        }

        if self.text.is_empty() {
            if self.part == Part::Value && self.is_indexed {
                self.table = self.table << 1 | u128::from(self.is_authority);
            }
            self.part = if self.part == Part::Name { Part::Value } else { Part::Index };
        }
    }

    fn begin_field(&mut self, index: usize) {
        // A reference to the table, or a change of its size, has no strings.
        if matches!(self.flags, 0x80.. | 0x20..0x40) {
            return;
        }
        let age = index.checked_sub(FIRST_DYNAMIC).filter(|age| *age < u128::BITS as usize);
        self.is_authority = index == AUTHORITY || age.is_some_and(|age| self.table >> age & 1 == 1);
        self.is_indexed = self.flags >= 0x40;
        self.part = if index == 0 { Part::Name } else { Part::Value };
    }

    /// Returns the integer that this byte completes. `h2` rejects those that overflow.
    fn decode_integer(&mut self, byte: u8) -> Option<usize> {
        if let Some((number, shift)) = self.integer {
            let number = number.wrapping_add(usize::from(byte & 0x7f).wrapping_shl(shift));
            self.integer = (byte >= 0x80).then_some((number, shift.wrapping_add(7)));
            return (byte < 0x80).then_some(number);
        }
        let mask = match (self.part, byte) {
            (Part::Index, ..0x20) => 0x0f,
            (Part::Index, 0x20..0x40) => 0x1f,
            (Part::Index, 0x40..0x80) => 0x3f,
            _ => 0x7f,
        };
        self.flags = byte;
        self.integer = (byte & mask == mask).then_some((mask.into(), 0));
        (byte & mask < mask).then_some((byte & mask).into())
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
            let mut count = 1;
            if self.field_bytes > 0 {
                self.field_bytes -= 1;
                self.fields.repair(byte);
            } else if self.other_bytes > 0 {
                count = self.other_bytes.min(bytes.len());
                self.other_bytes -= count;
            } else {
                self.head.push(*byte);
                self.begin_frame();
            }
            bytes = &mut bytes[count..];
        }
    }

    /// Starts a frame if its head is complete.
    fn begin_frame(&mut self) {
        let [high, middle, low, kind, flags, _, _, _, _, ref options @ ..] = self.head[..] else {
            return;
        };
        let has = |flag: u8| kind == HEADERS && flags & flag != 0;
        if options.len() < usize::from(has(PADDED)) + 5 * usize::from(has(PRIORITY)) {
            return;
        }
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        self.other_bytes = match kind {
            _ if has(PADDED) => options[0].into(),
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
        for name in [&b"\x41"[..], b"\x40\x0a:authority", &[b"\x40\x88", NAMES[1]].concat()] {
            for value in &values {
                for split in 0..30 {
                    check(name, value, split);
                }
            }
        }
    }
}
