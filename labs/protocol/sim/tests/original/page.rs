//! The code of the book's page about tarpc.

use futures::StreamExt;
use protocol::{Node, Server};
use tarpc::client::RpcError;
use tarpc::context::Context;
use tarpc::server::{BaseChannel, Channel};

#[tarpc::service]
trait Greeter {
    async fn greet(name: String) -> String;
}

#[derive(Clone)]
struct English;

impl Greeter for English {
    async fn greet(self, _: Context, name: String) -> String {
        format!("Hello, {name}!")
    }
}

#[expect(dead_code, reason = "it only has to compile")]
async fn on_the_kit(node: Node) -> Result<String, RpcError> {
    node.use_tarpc_semantics();
    node.serve(English.serve());

    let client: GreeterClient<protocol::Stub<GreeterRequest, GreeterResponse>> =
        GreeterClient::from(node.connect(Server(1)));
    client.greet(protocol::context(), "Ada".to_owned()).await
}

async fn on_tarpc() -> Result<String, RpcError> {
    let (client_end, server_end) = tarpc::transport::channel::unbounded();
    let handlers = BaseChannel::with_defaults(server_end).execute(English.serve());
    tokio::spawn(handlers.for_each(|handler| async {
        tokio::spawn(handler);
    }));

    let connection = GreeterClient::new(tarpc::client::Config::default(), client_end);
    tokio::spawn(connection.dispatch);
    let client: GreeterClient = connection.client;
    client.greet(tarpc::context::current(), "Ada".to_owned()).await
}

pub(super) fn check() {
    let greeting = labrpc::real::run(on_tarpc()).expect("the runtime starts");
    assert_eq!(greeting.expect("the server replies"), "Hello, Ada!");

    let path = testkit::workspace_root().join("labs/book/src/tarpc.md");
    let page = std::fs::read_to_string(path).expect("the page exists");
    for block in page.split("```").filter_map(|block| block.strip_prefix("rust,ignore")) {
        for paragraph in block.trim().split("\n\n") {
            assert!(include_str!("page.rs").contains(paragraph), "untested code:\n{paragraph}");
        }
    }
}
