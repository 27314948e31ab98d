//! Accepts clients that send an invalid `:authority` header.
//!
//! etcd 3.4 Go clients send `http://127.0.0.1:2379` as the authority for some calls, instead of a
//! host and a port, and 3.5.0 sends `#initially=[http://127.0.0.1:2379]`. `h2` rejects both, which
//! fails the call. To prevent that, the invalid characters are replaced before `h2` reads the
//! headers, using characters with the same total bit length in HPACK's Huffman code. This preserves
//! the lengths and keeps both sides' header tables consistent.

use real_tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use std::io;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll, ready};

/// The first bytes of an HTTP/2 connection.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The length of a frame header: length, type, flags and stream.
const FRAME_HEADER_BYTES: usize = 9;
/// The type of a HEADERS frame.
const HEADERS: u8 = 1;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
/// The maximum size of a frame, unless the server allows more.
const MAX_FRAME_BYTES: usize = 16 << 10;
/// The index of `:authority` in HPACK's static table.
const AUTHORITY: usize = 1;

/// The prefixes of invalid authorities, and their replacements. `://` has as many bits as `B..`,
/// and `#i` as many as `+-`.
const REPLACEMENTS: [(&str, &str); 4] = [
    ("http://", "httpB.."),
    ("https://", "httpsB.."),
    ("#initially=[http://", "+-nitially=[httpB.."),
    ("#initially=[https://", "+-nitially=[httpsB.."),
];

/// The RFC 7541 Huffman codes for the characters in these prefixes, with their bit lengths.
const HUFFMAN_CODES: [(char, u16, u8); 19] = [
    ('#', 0b1111_1111_1010, 12),
    ('+', 0b111_1111_1011, 11),
    ('-', 0b01_0110, 6),
    ('.', 0b01_0111, 6),
    ('/', 0b01_1000, 6),
    (':', 0b101_1100, 7),
    ('=', 0b10_0000, 6),
    ('B', 0b101_1101, 7),
    ('[', 0b1_1111_1111_1011, 13),
    (']', 0b1_1111_1111_1100, 13),
    ('a', 0b0_0011, 5),
    ('h', 0b10_0111, 6),
    ('i', 0b0_0110, 5),
    ('l', 0b10_1000, 6),
    ('n', 0b10_1010, 6),
    ('p', 0b10_1011, 6),
    ('s', 0b0_1000, 5),
    ('t', 0b0_1001, 5),
    ('y', 0b111_1010, 7),
];

/// Huffman-encodes a string and returns the bits.
fn huffman_bits(text: &str) -> Vec<bool> {
    let huffman_code = |character| {
        HUFFMAN_CODES
            .iter()
            .find(|(known, ..)| *known == character)
            .expect("the table covers every character in the prefixes")
    };
    let bits = text
        .chars()
        .map(huffman_code)
        .flat_map(|(_, code, length)| (0..*length).rev().map(move |bit| code >> bit & 1 == 1));
    bits.collect()
}

static HUFFMAN_REPLACEMENTS: LazyLock<Vec<(Vec<bool>, Vec<bool>)>> = LazyLock::new(|| {
    REPLACEMENTS
        .iter()
        .map(|(invalid, replacement)| (huffman_bits(invalid), huffman_bits(replacement)))
        .collect()
});

fn repair_plain(value: &mut [u8]) {
    for (invalid, replacement) in REPLACEMENTS {
        if value.starts_with(invalid.as_bytes()) {
            value[..replacement.len()].copy_from_slice(replacement.as_bytes());
        }
    }
}

fn repair_huffman(value: &mut [u8]) {
    for (invalid, replacement) in &*HUFFMAN_REPLACEMENTS {
        let bit_at = |index: usize| {
            value.get(index / 8).is_some_and(|byte| byte >> (7 - index % 8) & 1 == 1)
        };
        if value.len() * 8 >= invalid.len()
            && invalid.iter().enumerate().all(|(index, is_set)| bit_at(index) == *is_set)
        {
            for (index, is_set) in replacement.iter().enumerate() {
                let mask = 1 << (7 - index % 8);
                value[index / 8] = value[index / 8] & !mask | if *is_set { mask } else { 0 };
            }
        }
    }
}

/// Decodes an HPACK integer with a `prefix_bits`-bit prefix. Also returns the remaining bytes.
fn decode_integer(bytes: &mut [u8], prefix_bits: u32) -> Option<(usize, &mut [u8])> {
    let (first, mut rest) = bytes.split_first_mut()?;
    let max_prefix_value = (1 << prefix_bits) - 1;
    let mut number = usize::from(*first) & max_prefix_value;

    if number == max_prefix_value {
        for shift in (0..28).step_by(7) {
            let (next, tail) = rest.split_first_mut()?;
            rest = tail;
            number += usize::from(*next & 0x7f) << shift;
            if *next & 0x80 == 0 {
                return Some((number, rest));
            }
        }
        return None;
    }
    Some((number, rest))
}

/// Splits off a string literal. Returns it, whether it is Huffman-encoded, and the remaining bytes.
fn split_literal(bytes: &mut [u8]) -> Option<(&mut [u8], bool, &mut [u8])> {
    let is_huffman = bytes.first()? & 0x80 != 0;
    let (length, rest) = decode_integer(bytes, 7)?;
    let (text, rest) = rest.split_at_mut_checked(length)?;
    Some((text, is_huffman, rest))
}

/// Repairs the authority in a header block. Returns `None` if the block is truncated, which `h2`
/// will report.
fn repair_headers(mut headers: &mut [u8]) -> Option<()> {
    while let Some(first) = headers.first().copied() {
        let prefix_bits = match first {
            0x80.. => 7,
            0x40.. => 6,
            0x20.. => 5,
            _ => 4,
        };
        let (name_index, rest) = decode_integer(headers, prefix_bits)?;
        headers = rest;

        // The other representations carry no literal value: either the value is in the table, or
        // this is a table size update.
        if prefix_bits == 6 || prefix_bits == 4 {
            if name_index == 0 {
                headers = split_literal(headers)?.2;
            }
            let (value, is_huffman, rest) = split_literal(headers)?;
            match name_index {
                AUTHORITY if is_huffman => repair_huffman(value),
                AUTHORITY => repair_plain(value),
                _ => {}
            }
            headers = rest;
        }
    }
    Some(())
}

/// A stream in which the authority of every request is repaired.
pub(crate) struct AuthorityRepair<S> {
    stream: S,
    buffer: Vec<u8>,
    /// The number of bytes already returned to the reader.
    returned_end: usize,
    /// The end of the checked bytes.
    checked_end: usize,
    /// The end of the bytes read.
    read_end: usize,
    /// The number of upcoming bytes to pass through unchecked: the rest of a frame or of the
    /// preface.
    passthrough: usize,
}

impl<S> AuthorityRepair<S> {
    /// Creates the stream. `buffer` contains the bytes already read, which are the start of the
    /// preface.
    pub(crate) fn new(stream: S, mut buffer: Vec<u8>) -> AuthorityRepair<S> {
        let read_end = buffer.len();
        buffer.resize(FRAME_HEADER_BYTES + MAX_FRAME_BYTES + PREFACE.len(), 0);
        let mut repair = AuthorityRepair {
            stream,
            buffer,
            returned_end: 0,
            checked_end: 0,
            read_end,
            passthrough: PREFACE.len(),
        };
        repair.check_frames();
        repair
    }

    /// Checks the bytes read so far, up to the last complete frame.
    fn check_frames(&mut self) {
        while self.checked_end < self.read_end {
            let rest = &mut self.buffer[self.checked_end..self.read_end];
            if self.passthrough > 0 {
                let skipped = self.passthrough.min(rest.len());
                (self.passthrough, self.checked_end) =
                    (self.passthrough - skipped, self.checked_end + skipped);
                continue;
            }

            let Some((head, rest)) = rest.split_first_chunk_mut::<FRAME_HEADER_BYTES>() else {
                return;
            };
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let frame_type = head[3];
            let flags = head[4];

            if frame_type == HEADERS && length <= MAX_FRAME_BYTES {
                let Some(headers) = rest.get_mut(..length) else { return };
                let offset =
                    usize::from(flags & PADDED != 0) + if flags & PRIORITY != 0 { 5 } else { 0 };
                // Padding follows the headers.
                let padding = if flags & PADDED != 0 {
                    headers.first().map_or(0, |byte| (*byte).into())
                } else {
                    0
                };
                if let Some(headers) = headers.get_mut(offset..length.saturating_sub(padding)) {
                    repair_headers(headers);
                }
                self.checked_end += FRAME_HEADER_BYTES + length;
            } else {
                (self.checked_end, self.passthrough) =
                    (self.checked_end + FRAME_HEADER_BYTES, length);
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AuthorityRepair<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        while this.returned_end == this.checked_end {
            // The remaining bytes are an incomplete frame; move them to the front so that the rest
            // fits.
            this.buffer.copy_within(this.checked_end..this.read_end, 0);
            (this.returned_end, this.checked_end, this.read_end) =
                (0, 0, this.read_end - this.checked_end);

            let mut unfilled = ReadBuf::new(&mut this.buffer[this.read_end..]);
            ready!(Pin::new(&mut this.stream).poll_read(context, &mut unfilled))?;
            let count = unfilled.filled().len();
            this.read_end += count;
            if count == 0 {
                // The stream has ended, so the rest is passed on unchecked.
                this.checked_end = this.read_end;
                break;
            }
            this.check_frames();
        }

        let length = buffer.remaining().min(this.checked_end - this.returned_end);
        buffer.put_slice(&this.buffer[this.returned_end..this.returned_end + length]);
        this.returned_end += length;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AuthorityRepair<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use real_tokio::io::AsyncWriteExt;

    /// Encodes a string literal, with or without Huffman coding.
    fn encode_literal(text: &str, compress: bool) -> Vec<u8> {
        if !compress {
            return [&[text.len() as u8], text.as_bytes()].concat();
        }
        let mut bits = huffman_bits(text);
        // The last byte is padded with ones.
        bits.resize(bits.len().next_multiple_of(8), true);
        let byte =
            |bits: &[bool]| bits.iter().fold(0, |byte, is_set| byte << 1 | u8::from(*is_set));
        let bytes: Vec<u8> = bits.chunks(8).map(byte).collect();
        [&[0x80 | bytes.len() as u8], &bytes[..]].concat()
    }

    /// Returns the frame of a request without a body.
    fn request(stream: u8, headers: &[u8]) -> Vec<u8> {
        [&[0, 0, headers.len() as u8, HEADERS, 0x5, 0, 0, 0, stream], headers].concat()
    }

    /// Returns the authorities that `h2` reads from two requests. The second one refers to the
    /// first one's authority in the header table.
    async fn authorities(authority: &str, compress: bool, chunk_size: usize) -> Vec<String> {
        let (mut client, server) = real_tokio::io::duplex(1 << 16);
        let request_prefix = [0x83, 0x86, 0x44, 2, b'/', b'x', 0x41];
        let first_headers = [&request_prefix[..], &encode_literal(authority, compress)].concat();
        let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        let input = [
            PREFACE,
            &settings,
            &request(1, &first_headers),
            &request(3, &[0x83, 0x86, 0xbf, 0xbe]),
        ]
        .concat();
        let send = async {
            for chunk in input.chunks(chunk_size) {
                client.write_all(chunk).await.expect("the server reads the data");
                tokio::task::yield_now().await;
            }
        };
        let receive = async {
            let mut connection = h2::server::handshake(AuthorityRepair::new(server, Vec::new()))
                .await
                .expect("the handshake succeeds");
            let mut seen = Vec::new();
            while seen.len() < 2 {
                let (request, _) = connection
                    .accept()
                    .await
                    .expect("there are two requests")
                    .expect("the request is valid");
                seen.push(
                    request.uri().authority().expect("the request has an authority").to_string(),
                );
            }
            seen
        };
        futures::join!(send, receive).1
    }

    #[test]
    fn invalid_authorities_of_go_clients_are_repaired() {
        let runtime =
            real_tokio::runtime::Builder::new_current_thread().build().expect("the runtime starts");
        for (authority, expected) in [
            ("http://nina", "httpB..nina"),
            ("https://nina", "httpsB..nina"),
            ("#initially=[http://nina]", "+-nitially=[httpB..nina]"),
            ("nina", "nina"),
        ] {
            for (compress, chunk_size) in [(true, 1 << 16), (true, 1), (false, 7)] {
                let actual = runtime.block_on(authorities(authority, compress, chunk_size));
                assert_eq!(
                    actual,
                    [expected, expected],
                    "{authority}, compressed: {compress}, {chunk_size} bytes at a time"
                );
            }
        }
    }
}
