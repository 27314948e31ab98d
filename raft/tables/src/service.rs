//! The service on top of a core: its commands, its state and its snapshots.

use raft::core::Server;

/// A snapshot starts with the two fields of a [`Service`], its own size, and the server's ID.
const HEADER_BYTES: usize = 25;

/// Summarises the commands that a server has delivered. Servers that have delivered the same ones
/// have equal services, whether or not they used a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Service {
    /// The number of the last command.
    pub(crate) last: u64,
    checksum: u64,
}

/// Returns the command with this number, padded to `bytes`.
pub(crate) fn command(number: u64, bytes: usize) -> Vec<u8> {
    let mut command = number.to_string().into_bytes();
    pad(&mut command, bytes, 0);
    command
}

/// Extends `data` to `bytes`. The padding starts with `first`, and repeats with a prime period, so
/// that swapped chunks differ.
fn pad(data: &mut Vec<u8>, bytes: usize, first: u8) {
    if data.len() >= bytes {
        return;
    }
    let period = Vec::from_iter((0..251).map(|offset| first.wrapping_add(offset)));
    data.reserve(bytes + period.len());
    while data.len() < bytes {
        data.extend_from_slice(&period);
    }
    data.truncate(bytes);
}

impl Service {
    pub(crate) fn apply(&mut self, command: &[u8]) {
        let digits = command.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let number = str::from_utf8(&command[..digits]).ok().and_then(|text| text.parse().ok());
        self.last = number.unwrap_or(0);
        let summary = self.last.wrapping_add(command.len() as u64);
        self.checksum = self.checksum.wrapping_mul(1_000_003).wrapping_add(summary);
    }

    /// Returns a snapshot of this size. Each server encodes the same state differently.
    pub(crate) fn snapshot(self, server: Server, bytes: usize) -> Vec<u8> {
        let mut data = vec![server.0];
        for field in [self.last, self.checksum, bytes as u64] {
            data.extend(field.to_le_bytes());
        }
        pad(&mut data, bytes, server.0);
        data
    }

    /// Restores a service. If no server took this snapshot, it differs from all other services.
    pub(crate) fn restore(data: &[u8]) -> Service {
        let Some(header) = data.first_chunk::<HEADER_BYTES>() else { return Service::default() };
        let (fields, _) = header[1..].as_chunks::<8>();
        let last = u64::from_le_bytes(fields[0]);
        let service = Service { last, checksum: u64::from_le_bytes(fields[1]) };
        if service.snapshot(Server(header[0]), data.len()) == data {
            service
        } else {
            Service { last, checksum: !service.checksum }
        }
    }
}
