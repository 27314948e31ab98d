//! Runs one server over TCP: `cargo run -p lab0a -- s1 data localhost:7001 localhost:7002`. With
//! `c1` in place of `s1`, prints whom each server suspects.

use lab0a::detector::DetectorClient;
use protocol::context;

fn main() -> std::process::ExitCode {
    protocol::main(lab0a::start, async |client| {
        for server in client.servers() {
            match DetectorClient::from(client.connect(server)).suspects(context()).await {
                Ok(suspects) => println!("{server} suspects {suspects:?}"),
                Err(_) => println!("{server} does not answer"),
            }
        }
    })
}
