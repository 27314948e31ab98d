//! Runs one server over TCP: `cargo run -p lab0a -- s1 DIRECTORY ADDRESS…`. With `c1` in place of
//! `s1`, prints whom each server suspects.

use lab0a::detector::DetectorClient;
use protocol::{Node, context};

fn start(node: Node) {
    // Exit on a panic. Otherwise it would end only its task, and the server would keep reporting
    // outdated suspects.
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print_panic(panic);
        std::process::exit(1);
    }));

    println!("{} is running. Press Ctrl-C to crash it.", node.id());
    lab0a::start(node);
}

fn main() -> std::process::ExitCode {
    protocol::main(start, async |client| {
        for server in client.servers() {
            match DetectorClient::from(client.connect(server)).suspects(context()).await {
                Ok(suspects) => println!("{server} suspects {suspects:?}"),
                Err(_) => println!("{server} does not answer"),
            }
        }
    })
}
