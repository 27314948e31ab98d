//! A node's connections: to the other nodes, and to the device that a test provides.

use labrpc::schema::{Node, Server};
use labrpc::{Handler, LocalBoxFuture, Packet, Wire};
use labrpc_sim::{Describe, Sim};
use protocol::Network;
use std::cell::RefCell;
use std::io::ErrorKind;
use std::rc::Rc;
use std::time::Duration;
use tarpc::ServerError;
use tarpc::client::RpcError;

/// The time until a call reaches the device. No other timer has this length, so the order of timers
/// does not depend on whether the node has a process of its own.
const DEVICE_LATENCY: Duration = Duration::from_nanos(100_001);

/// The device of a run, once the test has provided it.
pub(crate) type Device = Rc<RefCell<Option<Rc<dyn Handler>>>>;

#[derive(Clone)]
pub(crate) struct SimNetwork {
    pub(crate) sim: Sim,
    pub(crate) id: Node,
    pub(crate) device: Device,
}

impl Network for SimNetwork {
    fn wire(&self, to: Server, service: &'static str, method: &str) -> Rc<dyn Wire> {
        self.wire_to(to.into(), service, method)
    }

    fn wire_to(&self, to: Node, service: &'static str, method: &str) -> Rc<dyn Wire> {
        self.sim.wire_for_method(self.id, to, service, method)
    }

    fn raw_wire(&self, to: Server, service: &'static str, describe: Describe) -> Rc<dyn Wire> {
        self.sim.wire(self.id, to.into(), service, describe)
    }

    fn serve(&self, service: &'static str, handler: Rc<dyn Handler>) {
        self.sim.serve(self.id, service, handler);
    }

    fn device(&self) -> Option<Rc<dyn Wire>> {
        Some(Rc::new(DeviceWire { network: self.clone() }))
    }
}

/// A node's connection to the device.
struct DeviceWire {
    network: SimNetwork,
}

impl Wire for DeviceWire {
    fn call(
        &self,
        request: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, RpcError>> {
        let SimNetwork { sim, id, device } = self.network.clone();
        let (sender, receiver) = tokio::sync::oneshot::channel();

        // Like a system call, the task pauses and crashes with its node, but cannot be cancelled.
        let task = async move {
            tokio::time::sleep(DEVICE_LATENCY).await;
            let device = device.borrow().clone();
            let response = match device {
                Some(device) => device.handle(request).await,
                None => Err(ServerError::new(ErrorKind::NotFound, "the test provides none".into())),
            };
            // The caller may have stopped waiting.
            let _ = sender.send(response);
        };
        sim.spawn(id, Box::pin(task));

        Box::pin(async {
            match receiver.await {
                Ok(response) => response.map_err(RpcError::Server),
                // The task was dropped with its node, so the call never returns.
                Err(_) => std::future::pending().await,
            }
        })
    }
}
