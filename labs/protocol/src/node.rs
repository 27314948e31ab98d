//! What a protocol's code can use: the other nodes, a disk and random numbers.

use crate::calls::{Caller, Network, Service, Stub};
use crate::cancellation::RunningHandlers;
use crate::record;
use labrpc::schema::{self, Event, Server};
use labrpc::{CANCELLATION_SERVICE, Disk, Host, Packet};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::type_name;
use std::cell::Cell;
use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::rc::Rc;
use tarpc::server::Serve;

/// A server or a client, from its start until it crashes. Clones refer to the same node.
#[derive(Clone)]
pub struct Node {
    host: Rc<dyn Host>,
    disk: Rc<dyn Disk>,
    network: Rc<dyn Network>,
    servers: u8,
    /// Whether a library has taken the disk.
    is_disk_taken: Rc<Cell<bool>>,
    uses_tarpc_semantics: Rc<Cell<bool>>,
    handlers: Rc<RunningHandlers>,
}

/// What a library such as Raft needs to run on a node.
#[non_exhaustive]
pub struct Environment {
    /// The clock, tasks, random numbers and the recorder.
    pub host: Rc<dyn Host>,
    /// The disk, which the library has to itself.
    pub disk: Rc<dyn Disk>,
    /// The network.
    pub network: Rc<dyn Network>,
}

impl Node {
    /// Starts a node in a cluster of this many servers.
    pub fn start(
        host: Rc<dyn Host>,
        disk: Rc<dyn Disk>,
        network: Rc<dyn Network>,
        servers: u8,
    ) -> Node {
        host.recorder().record(Event::NodeStart {}, None, None);
        let handlers = Rc::new(RunningHandlers::new(host.recorder().clone()));
        Node {
            host,
            disk,
            network,
            servers,
            is_disk_taken: Rc::default(),
            uses_tarpc_semantics: Rc::default(),
            handlers,
        }
    }

    /// Makes this node's calls and services behave as in tarpc. Call it at each start.
    ///
    /// - A handler is dropped when its deadline passes, or when a cancellation arrives.
    /// - Dropping a call sends a cancellation, which can be late or lost.
    /// - A call to a dead or unreachable node fails with `RpcError::Shutdown`.
    ///
    /// It also covers the stubs and services that exist already. Without it, a handler runs until
    /// it returns or its node crashes.
    pub fn use_tarpc_semantics(&self) {
        self.uses_tarpc_semantics.set(true);
    }

    /// Returns this node's ID, such as s1 or c2.
    pub fn id(&self) -> schema::Node {
        self.host.recorder().node()
    }

    pub(crate) fn recorder(&self) -> &labrpc::Recorder {
        self.host.recorder()
    }

    /// Returns all servers, starting with s1.
    pub fn servers(&self) -> Vec<Server> {
        (1..=self.servers).map(Server).collect()
    }

    /// Returns a random number. In the simulation, it depends only on the seed.
    pub fn random(&self, range: RangeInclusive<u64>) -> u64 {
        self.host.draw(range)
    }

    /// Answers the requests for a service: `node.serve(MyServer::new().serve())`. A node can have
    /// several services.
    pub fn serve<S>(&self, service: S)
    where
        S: Serve<Req: DeserializeOwned + Debug, Resp: Serialize + Debug> + Clone + 'static,
    {
        let service = Service {
            service,
            recorder: self.host.recorder().clone(),
            handlers: self.handlers.clone(),
            uses_tarpc_semantics: self.uses_tarpc_semantics.clone(),
        };
        self.network.serve(type_name::<S::Req>(), Rc::new(service));
        self.network.serve(CANCELLATION_SERVICE, self.handlers.clone());
    }

    /// Returns a stub for the client type that tarpc generates:
    /// `MyServiceClient::from(node.connect(server))`.
    pub fn connect<Request, Response>(&self, to: Server) -> Stub<Request, Response> {
        self.connect_to(to.into())
    }

    /// Works like [`connect`](Self::connect), for any node. With it, a server can call a client
    /// that [serves](Self::serve) something. Over TCP, clients cannot call each other.
    pub fn connect_to<Request, Response>(&self, to: schema::Node) -> Stub<Request, Response> {
        let Node { host, network, uses_tarpc_semantics, .. } = self.clone();
        Stub::new(Caller { host, network, uses_tarpc_semantics }, to)
    }

    /// Calls the device that a test provides, such as a shared file system. The call does not use
    /// the network, so it is never lost or repeated, and only the device records it.
    ///
    /// # Panics
    /// Panics if there is no device of these types. Only the simulation has devices.
    pub async fn call_device<Response: DeserializeOwned>(
        &self,
        request: &impl Serialize,
    ) -> Response {
        let device = self.network.device().expect("only simulated nodes have a device");
        let packet = Packet { from: self.id(), stamp: None, body: labrpc::encode(request) };
        match device.call(packet).await {
            Ok(reply) => labrpc::decode(&reply.body).expect("the device has another response type"),
            Err(error) => panic!("cannot call the device: {error:?}"),
        }
    }

    /// Appends a record to the disk, and returns once it is durable. If the node crashes or the
    /// future is dropped before that, the record may or may not be there.
    ///
    /// # Panics
    /// Panics if the disk fails, because the node could no longer keep its promises.
    pub async fn store(&self, record: &impl Serialize) {
        self.disk().write(&record::encode(record));
        self.disk.sync().await.unwrap_or_else(|error| panic!("cannot write to the disk: {error}"));
    }

    /// Returns the stored records, oldest first. Call it once, at startup.
    ///
    /// # Panics
    /// Panics if the disk cannot be read, or has records of another type. It does not notice every
    /// change of a type, such as reordered variants.
    #[track_caller]
    pub fn load<T: DeserializeOwned>(&self) -> Vec<T> {
        let records = match self.disk().read() {
            Ok(records) => records,
            Err(error) => panic!("cannot read the disk: {error}"),
        };
        let mut loaded = Vec::new();
        for (number, bytes) in records {
            let Some(record) = record::decode(&bytes) else {
                panic!(
                    "cannot load record {number}: it is not of type `{}`. `load` returns all records \
                     that were ever stored, so each must be one element of its result. For several \
                     kinds of records, use an enum. Serde attributes such as `tag` and \
                     `skip_serializing_if` also cause this error",
                    type_name::<T>()
                );
            };
            loaded.push(record);
        }
        loaded
    }

    /// Returns the disk itself, to sync several writes together or to delete old records.
    ///
    /// # Panics
    /// Panics if a library has [taken](Self::take_environment) it.
    #[track_caller]
    pub fn disk(&self) -> &dyn Disk {
        self.assert_disk_is_available();
        &*self.disk
    }

    #[track_caller]
    fn assert_disk_is_available(&self) {
        assert!(
            !self.is_disk_taken.get(),
            "cannot use the disk: Raft has taken it. Start one Raft on each server, and keep the \
             state in its state machine"
        );
    }

    /// Hands the disk over to a library that deletes old records, such as Raft.
    ///
    /// # Panics
    /// Panics if it has been taken already.
    #[track_caller]
    pub fn take_environment(&self) -> Environment {
        self.assert_disk_is_available();
        self.is_disk_taken.set(true);
        let Node { host, disk, network, .. } = self.clone();
        Environment { host, disk, network }
    }
}
