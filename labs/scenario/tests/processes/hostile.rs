//! The test impersonates a server's process: it sends either valid frames in chunks of random
//! length, or random data.

use super::runs;
use crate::temp_dir;
use labrpc_sim::Stream;
use scenario::line::{CauseKind, RunVerdict};
use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

const REQUEST: u8 = 1;
const RESPONSE: u8 = 2;
const PRINTED: u8 = 3;
const ENDED: u8 = 4;

fn frame(kind: u8, content: &[u8]) -> Vec<u8> {
    [&(content.len() as u32).to_le_bytes()[..], &[kind], content].concat()
}

/// Returns the next request without its header, or `None` once the connection has closed.
fn read_request(stream: &mut UnixStream) -> Option<Vec<u8>> {
    loop {
        let mut header = [0; 5];
        stream.read_exact(&mut header).ok()?;
        let mut content =
            vec![0; u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize];
        stream.read_exact(&mut content).ok()?;
        if header[4] == REQUEST {
            return Some(content.split_off(24));
        }
    }
}

/// Accepts connections and passes each request to `respond`, which returns false to close the
/// connection.
fn listen(
    socket: &Path,
    respond: impl Fn(&mut UnixStream, &[u8], &mut Stream) -> bool + Send + 'static,
) {
    let listener = UnixListener::bind(socket).expect("the directory is empty");
    std::thread::spawn(move || {
        for (connection, stream) in (0..).zip(listener.incoming()) {
            let (Ok(mut stream), mut random) = (stream, Stream::new(connection, "hostile")) else {
                return;
            };
            while let Some(request) = read_request(&mut stream) {
                if !respond(&mut stream, &request, &mut random) {
                    break;
                }
            }
        }
    });
}

/// Sends the bytes in chunks of random length.
fn send(stream: &mut UnixStream, mut bytes: &[u8], random: &mut Stream) -> bool {
    while !bytes.is_empty() {
        let (piece, rest) = bytes.split_at(random.draw(1..=bytes.len() as u64) as usize);
        if stream.write_all(piece).is_err() {
            return false;
        }
        bytes = rest;
    }
    true
}

pub(super) fn frames_can_arrive_in_pieces() {
    let folder = temp_dir();
    let socket = folder.path().join("pieces");
    listen(&socket, |stream, request, random| {
        // The trace truncates long lines, as it does for code in the same process.
        let printed = "x".repeat(random.draw(0..=60_000) as usize);
        let frames =
            [frame(PRINTED, printed.as_bytes()), frame(PRINTED, b"\n"), frame(RESPONSE, request)]
                .concat();
        send(stream, &frames, random)
    });
    for run in runs("echoes", "20", Some(&socket), folder.path()) {
        // Each run prints different text, which does not count as a difference.
        assert_eq!(run.verdict, RunVerdict::Pass, "{run:?}");
    }
}

pub(super) fn invalid_responses_are_reported() {
    let folder = temp_dir();
    let socket = folder.path().join("nonsense");
    listen(&socket, |stream, request, random| {
        let garbage: Vec<u8> =
            (0..random.draw(1..=300)).map(|_| random.draw(0..=255) as u8).collect();
        let response = match random.draw(0..=5) {
            0 => return false,
            1 => garbage,
            2 => frame(ENDED, &garbage),
            3 => frame(random.draw(6..=255) as u8, request),
            4 => [&u32::MAX.to_le_bytes()[..], &[RESPONSE]].concat(),
            // Prints forever.
            _ => {
                let line = frame(PRINTED, &vec![b'x'; 1 << 20]);
                while stream.write_all(&line).is_ok() {}
                return false;
            }
        };
        send(stream, &response, random) && random.draw(0..=1) == 0
    });
    for run in runs("echoes", "20", Some(&socket), folder.path()) {
        let kind = run.cause.as_ref().map(|cause| cause.kind);
        let possible_kinds =
            [Some(CauseKind::Stuck), Some(CauseKind::Panic), Some(CauseKind::Misused)];
        let stub = Some(CauseKind::NotImplemented);
        assert!(run.verdict == RunVerdict::Fail, "{run:?}");
        assert!((possible_kinds.contains(&kind) || kind == stub), "{run:?}");
    }
}
