//! Sends commands to groups.

use super::protocol::{GROUP_SERVICE, GroupRpcRequest, GroupRpcResponse, reply_name, variant_name};
use super::{Command, GroupId, Network, Reply};
use crate::protocol::Server;
use crate::remote::until;
use labrpc::LocalBoxFuture;
use labrpc::schema::Event;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a server has to reply. It may have to call another group first.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(700);
/// The delay after no server of a group has replied.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A node's connections to all groups.
pub struct Groups {
    network: Network,
    /// For each group, the server that replied last, as an index into the directory's list.
    leaders: RefCell<BTreeMap<GroupId, usize>>,
}

impl Groups {
    /// Creates the connections.
    pub fn new(network: &Network) -> Groups {
        Groups { network: network.clone(), leaders: RefCell::default() }
    }

    /// Sends a command to one server of the group after another, until one replies. If none does,
    /// pauses and returns `None`; the group may have executed the command anyway, or may execute it
    /// later.
    pub async fn send(&self, group: GroupId, command: &Command) -> Option<Reply> {
        let Network { host, directory, .. } = &self.network;
        let servers = directory.groups.get(&group).map_or(&[][..], Vec::as_slice);
        // Start with the server that replied last, because it is probably still the leader.
        let leader = self.leaders.borrow().get(&group).copied().unwrap_or(0);
        for index in (leader..servers.len()).chain(0..leader) {
            if let Some(reply) = self.send_once_boxed(servers[index], command).await {
                self.leaders.borrow_mut().insert(group, index);
                return Some(reply);
            }
        }
        host.sleep_until(host.now() + RETRY_DELAY).await;
        None
    }

    /// Boxes the future, so that it is compiled into this crate, which is optimised, and not into
    /// the tests that await the controller.
    fn send_once_boxed<'a>(
        &'a self,
        server: Server,
        command: &'a Command,
    ) -> LocalBoxFuture<'a, Option<Reply>> {
        Box::pin(self.send_once(server, command))
    }

    async fn send_once(&self, server: Server, command: &Command) -> Option<Reply> {
        let host = &self.network.host;
        let shard = command.shard;
        let what = variant_name(&command.step);
        let event = Event::ShardSend { to: server.into(), shard, what };
        let stamp = host.recorder().record(event, None, None);

        let end = self.network.connect(server, GROUP_SERVICE);
        let request = GroupRpcRequest::Command { command: command.clone() };
        let call = end.call_stamped(Some(stamp), request);
        let response = until(&**host, host.now() + ATTEMPT_TIMEOUT, call).await;
        let Some(Ok((cause, GroupRpcResponse::Command(reply)))) = response else { return None };

        let what = reply_name(reply.as_ref());
        host.recorder().record(Event::ShardRecv { from: server.into(), shard, what }, None, cause);
        reply
    }
}
