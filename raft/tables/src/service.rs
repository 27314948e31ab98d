//! A minimal replicated service that runs on top of each core in these tests.
//!
//! A command is a decimal number, padded to the size that a test wants. The service keeps only the
//! last number and a checksum of all commands. That is enough to detect a server that loses,
//! reorders or truncates commands, or corrupts a snapshot. An empty command clears the state, whose
//! snapshot can then be empty too.

use raft::core::Server;

/// A snapshot starts with the ID of the server that took it (one byte). Three little-endian `u64`s
/// follow: [`Service::last`], the checksum, and the requested size. The rest is padding.
const HEADER_BYTES: usize = 1 + 3 * size_of::<u64>();
/// Padding repeats after this many bytes. It is a prime, so that the chunks of a snapshot, whose
/// size is a power of two, differ from their neighbours, and swapped chunks are detected.
const PADDING_PERIOD: u8 = 251;
/// The multiplier of the rolling checksum, which makes it depend on the order of the commands.
const CHECKSUM_MULTIPLIER: u64 = 1_000_003;

/// Summarises the commands that a server has delivered. Servers that have delivered the same ones
/// have equal services, whether or not they used a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Service {
    /// The number of the last command.
    pub(crate) last: u64,
    /// A rolling checksum of the number and the length of every command.
    checksum: u64,
}

/// Returns the command with this number, padded to `bytes`.
pub(crate) fn command(number: u64, bytes: usize) -> Vec<u8> {
    let mut command = number.to_string().into_bytes();
    pad(&mut command, bytes, 0);
    command
}

/// Extends `data` to `bytes`, with padding that counts up from `first` and then repeats.
fn pad(data: &mut Vec<u8>, bytes: usize, first: u8) {
    if data.len() >= bytes {
        return;
    }
    let period = Vec::from_iter((0..PADDING_PERIOD).map(|offset| first.wrapping_add(offset)));
    data.reserve(bytes + period.len());
    while data.len() < bytes {
        data.extend_from_slice(&period);
    }
    data.truncate(bytes);
}

impl Service {
    /// Applies a command. One that does not start with a number counts as number 0.
    pub(crate) fn apply(&mut self, command: &[u8]) {
        if command.is_empty() {
            *self = Service::default();
            return;
        }
        let digits = command.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let number = str::from_utf8(&command[..digits]).ok().and_then(|text| text.parse().ok());
        self.last = number.unwrap_or(0);
        let summary = self.last.wrapping_add(command.len() as u64);
        self.checksum = self.checksum.wrapping_mul(CHECKSUM_MULTIPLIER).wrapping_add(summary);
    }

    /// Returns a snapshot, padded to `bytes`. The content depends on `server`, so that a mix of
    /// chunks from two servers' snapshots is detected.
    pub(crate) fn snapshot(self, server: Server, bytes: usize) -> Vec<u8> {
        if bytes == 0 && self == Service::default() {
            return Vec::new();
        }
        let mut data = vec![server.0];
        for field in [self.last, self.checksum, bytes as u64] {
            data.extend(field.to_le_bytes());
        }
        pad(&mut data, bytes, server.0);
        data
    }

    /// Restores a service from a snapshot. A corrupt snapshot gives a wrong state, which the tests
    /// notice when they compare the servers' services.
    pub(crate) fn restore(data: &[u8]) -> Service {
        let Some(header) = data.first_chunk::<HEADER_BYTES>() else { return Service::default() };
        let [server_id, fields @ ..] = header;
        let (&[last, checksum, _size], _) = fields.as_chunks() else {
            unreachable!("the header has three numbers")
        };
        let service =
            Service { last: u64::from_le_bytes(last), checksum: u64::from_le_bytes(checksum) };

        // Verify the size and the padding by encoding the same snapshot again. If they are wrong,
        // invert the checksum, so that this service differs from those of the other servers.
        if service.snapshot(Server(*server_id), data.len()) == data {
            service
        } else {
            Service { checksum: !service.checksum, ..service }
        }
    }
}
