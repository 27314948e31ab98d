//! Script methods for clients and for the service on top of Raft.
//!
//! An operation is written as (client, number). Server and client records about an operation carry
//! no state.

use super::{Entry, Script, s};
use tracecheck::schema::{Event, Index, KvCall, KvKind, KvOutcome, Node, Op};

pub(crate) fn c(client: u32) -> Node {
    Node::Client(client)
}

pub(crate) fn op(client_id: u32, op_id: u64) -> Op {
    Op { client_id, op_id }
}

pub(crate) fn put(key: &str, value: &str) -> KvCall {
    KvCall::Put { key: key.to_owned(), value: value.to_owned() }
}

pub(crate) fn get(key: &str) -> KvCall {
    KvCall::Get { key: key.to_owned() }
}

pub(crate) fn append(key: &str, value: &str) -> KvCall {
    KvCall::Append { key: key.to_owned(), value: value.to_owned() }
}

pub(crate) fn cas(key: &str, from: &str, to: &str) -> KvCall {
    KvCall::Cas { key: key.to_owned(), from: from.to_owned(), to: to.to_owned() }
}

pub(crate) fn done() -> KvOutcome {
    KvOutcome::Done {}
}

pub(crate) fn value(value: &str) -> KvOutcome {
    KvOutcome::Value { value: value.to_owned() }
}

pub(crate) fn swapped(swapped: bool) -> KvOutcome {
    KvOutcome::Swapped { swapped }
}

impl Script {
    /// Returns a script with three unreplicated services and a started client.
    pub(crate) fn clerk() -> Script {
        Script::of(3)
            .each(1..=3, |script, number| {
                script.emit(s(number), Event::ServerStart { server_id: s(number) })
            })
            .begin(1)
            .clone()
    }

    /// Returns a three-server script in which s1 is the leader of term 1, has replicated its no-op
    /// to s2 and committed it, and a client has started.
    pub(crate) fn coordinated() -> Script {
        Script::committed(&[(1, 1, 0)]).begin(1).clone()
    }

    /// Stops the client and ends the run.
    pub(crate) fn closed(&mut self) -> Script {
        self.finish(1).end()
    }

    /// s1, the leader of term 1, replicates an entry to s2, commits it and applies it.
    pub(crate) fn commits(&mut self, entry: Entry) -> &mut Script {
        let (index, _, operation) = entry;
        let prev = (index - 1, u64::from(index > 1));
        self.write(1, &[entry]).replicate(1, 2, 1, prev, &[entry]).commit(1, 1, &[entry]);
        self.apply(1, index, operation)
    }

    /// A server's service executes an entry.
    pub(crate) fn executes(
        &mut self,
        server: u8,
        (index, operation): (Index, u64),
        op: Op,
        call: &KvCall,
        outcome: KvOutcome,
    ) -> &mut Script {
        self.emit(
            s(server),
            Event::Executed { index, operation, op, call: Box::new(call.clone()), outcome },
        )
    }

    /// s1, the leader of term 1 with a log up to `last`, receives a reply showing that s2 still
    /// follows it.
    pub(crate) fn confirm_leadership(&mut self, last: Index) -> &mut Script {
        self.replicate(1, 2, 1, (last, 1), &[])
    }

    pub(crate) fn read_point(&mut self, server: u8, index: Index) -> &mut Script {
        self.record(server, Event::ReadPoint { id: 1, index })
    }

    pub(crate) fn begin(&mut self, client_id: u32) -> &mut Script {
        self.emit(c(client_id), Event::KvslibStart { client_id })
    }

    pub(crate) fn finish(&mut self, client_id: u32) -> &mut Script {
        self.emit(c(client_id), Event::KvslibStop { client_id })
    }

    pub(crate) fn invoke(&mut self, op: Op, call: &KvCall) -> &mut Script {
        self.emit(c(op.client_id), Event::Invoke { op, call: Box::new(call.clone()) })
    }

    pub(crate) fn returns(&mut self, op: Op, outcome: KvOutcome) -> &mut Script {
        self.emit(c(op.client_id), Event::Return { op, outcome })
    }

    /// Sends a service message.
    pub(crate) fn kv_send(
        &mut self,
        from: impl Into<Node>,
        kind: KvKind,
        to: impl Into<Node>,
        op: Op,
    ) -> &mut Script {
        self.emit(from, Event::KvSend { kind, to: to.into(), op })
    }

    /// The last message from `from` to this node arrives.
    pub(crate) fn kv_recv(&mut self, node: impl Into<Node>, from: impl Into<Node>) -> &mut Script {
        let (node, from) = (node.into(), from.into());
        let sent = self.records.iter().rev().find_map(|record| match record.event {
            Event::KvSend { kind, to, op } if record.at.node == from && to == node => {
                Some((record.at, kind, op))
            }
            _ => None,
        });
        let (message, kind, op) = sent.expect("the message was sent");
        self.push(node, Event::KvRecv { kind, from, op }, None, Some(message))
    }

    /// Delivers a service message.
    fn kv_message(&mut self, from: Node, kind: KvKind, to: Node, op: Op) -> &mut Script {
        self.kv_send(from, kind, to, op).kv_recv(to, from)
    }

    /// A client's request arrives at a server.
    pub(crate) fn request(&mut self, op: Op, server: u8) -> &mut Script {
        self.kv_message(c(op.client_id), KvKind::Request, s(server).into(), op)
    }

    /// A server forwards a request to another server, and both record it.
    pub(crate) fn forward(&mut self, from: u8, to: u8, op: Op, call: &KvCall) -> &mut Script {
        let (sender, receiver) = (s(from), s(to));
        let (forward_event, received_event) = match call.is_get() {
            true => (Event::GetFwd { op, to: receiver }, Event::GetFwdRecvd { op, from: sender }),
            false => (Event::PutFwd { op, to: receiver }, Event::PutFwdRecvd { op, from: sender }),
        };
        self.emit(sender, forward_event);
        self.kv_message(sender.into(), KvKind::Forward, receiver.into(), op)
            .emit(receiver, received_event)
    }

    pub(crate) fn received(&mut self, server: u8, op: Op, call: &KvCall) -> &mut Script {
        self.emit(
            s(server),
            if call.is_get() { Event::GetRecvd { op } } else { Event::PutRecvd { op } },
        )
    }

    pub(crate) fn result(
        &mut self,
        server: u8,
        op: Op,
        call: &KvCall,
        outcome: KvOutcome,
    ) -> &mut Script {
        let event = match call.is_get() {
            true => Event::GetResult { op, outcome },
            false => Event::PutResult { op, outcome },
        };
        self.emit(s(server), event)
    }

    /// A server's response arrives at the client.
    pub(crate) fn answer(&mut self, server: u8, op: Op) -> &mut Script {
        self.kv_message(s(server).into(), KvKind::Reply, c(op.client_id), op)
    }

    /// A server's response arrives at the server that forwarded the request.
    pub(crate) fn answer_forward(&mut self, from: u8, to: u8, op: Op) -> &mut Script {
        self.kv_message(s(from).into(), KvKind::ForwardReply, s(to).into(), op)
    }

    /// An operation is invoked on a client, and its request arrives at a server, which records it.
    pub(crate) fn arrives(&mut self, op: Op, call: &KvCall, server: u8) -> &mut Script {
        self.invoke(op, call).request(op, server).received(server, op, call)
    }

    /// A server responds, and the client returns.
    pub(crate) fn answers(
        &mut self,
        op: Op,
        call: &KvCall,
        server: u8,
        outcome: KvOutcome,
    ) -> &mut Script {
        self.result(server, op, call, outcome.clone()).answer(server, op).returns(op, outcome)
    }
}
