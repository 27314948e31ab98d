//! The trace links what a server does to the request that caused it.

use crate::{Case, ms};
use labrpc::schema::Event;
use protocol::{Node, Server, context};
use protocol_sim::{Rule, Test};
use tracing::info;

#[tarpc::service]
trait Relay {
    async fn relay(client: String, hops: u8);
}

impl Relay for Node {
    async fn relay(self, _: tarpc::context::Context, client: String, hops: u8) {
        tokio::spawn(async move {
            tokio::time::sleep(ms(50)).await;
            info!(client, "Relayed");
            if hops > 0 {
                relay(&self, client, hops - 1).await;
            }
        });
    }
}

async fn relay(node: &Node, client: String, hops: u8) {
    let server = RelayClient::from(node.connect(Server(hops + 1)));
    server.relay(context(), client, hops).await.expect("there are no faults");
}

pub(crate) fn cases() -> Vec<Case> {
    let test = Test::new("causes_01_spawned_tasks_and_calls", "", |cluster| async move {
        for _ in 0..2 {
            cluster.client(async |node| relay(&node, node.id().to_string(), 2).await);
        }
    });
    let rule = Rule::named("origin", "An event's causes lead to its client.").check(|trace| {
        let cause = |at: &_| trace.records.iter().find(|record| record.at == *at)?.cause;
        for record in trace.records {
            if let Event::Logged { name, fields, .. } = &record.event
                && name == "Relayed"
            {
                let origin = std::iter::successors(Some(record.at), cause).last();
                assert_eq!(fields["client"], origin.unwrap_or(record.at).node.to_string());
            }
        }
        Ok(trace.named("Relayed").count())
    });
    vec![Case {
        start: |node| Node::serve(&node, Relay::serve(node.clone())),
        rules: vec![rule],
        ..Case::new(test)
    }]
}
