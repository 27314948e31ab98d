//! Runs one node over TCP: `cargo run -p NAME -- s1 data localhost:7001 localhost:7002
//! localhost:7003`. Check the run with `cargo run -p NAME -- check data`.

fn main() -> std::process::ExitCode {
    protocol::main_with_rules(CRATE::start, CRATE::rules(), async |client| {
        let value = client.random(0..=999);
        CRATE::broadcast(&client, value).await;
        println!("broadcast {value}");
    })
}
