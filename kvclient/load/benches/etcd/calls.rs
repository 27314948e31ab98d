//! The etcd calls that the load generator does not make. Field numbers are those of etcd's
//! `rpc.proto`.

use crate::grpc::{Etcd, EtcdClient, encode_embedded, message, with_prefix};
use crate::proto;
use crate::throughput::VALUE_BYTES;
use anyhow::{Context, anyhow, ensure};
use kv_load::Store;
use std::io::Cursor;

/// The fields of a message that contain text.
pub(crate) type Texts<'a> = &'a [(u8, &'a str)];
/// The fields of a message that contain numbers.
pub(crate) type Numbers<'a> = &'a [(u8, u64)];

pub(crate) fn encode(texts: Texts<'_>, numbers: Numbers<'_>) -> Vec<u8> {
    let mut message = Vec::new();
    for (field, text) in texts {
        proto::put_bytes(&mut message, *field, text.as_bytes());
    }
    for (field, number) in numbers {
        proto::put_uint(&mut message, *field, *number);
    }
    message
}

impl Etcd {
    /// Opens a new connection to the server at this index.
    pub(crate) async fn client(&self, index: usize) -> anyhow::Result<EtcdClient> {
        self.connect(index..index + 1).await?.pop().context("no client")
    }
}

impl EtcdClient {
    /// Calls a method, such as `KV/Put`, and returns its response.
    pub(crate) async fn ask(
        &self,
        method: &str,
        texts: Texts<'_>,
        numbers: Numbers<'_>,
    ) -> anyhow::Result<Vec<u8>> {
        self.send(method, with_prefix(&encode(texts, numbers))).await
    }

    pub(crate) async fn send(&self, method: &str, message: Vec<u8>) -> anyhow::Result<Vec<u8>> {
        let package = if method.starts_with("Lock/") { "v3lockpb" } else { "etcdserverpb" };
        let response = self.clone().call(&format!("{package}.{method}"), message).await;
        let mut response = response.map_err(|error| anyhow!("{method} failed: {}", error.kind))?;
        response.drain(..response.len().min(5));
        Ok(response)
    }

    /// Writes `count` keys with this prefix, in transactions. A lease of 0 stands for none.
    pub(crate) async fn fill(&self, prefix: &str, count: u64, lease: u64) -> anyhow::Result<()> {
        let value = "v".repeat(VALUE_BYTES);
        for first in (0..count).step_by(100) {
            let mut transaction = Vec::new();
            for number in first..count.min(first + 100) {
                let put = encode(&[(1, &format!("{prefix}{number}")), (2, &value)], &[(3, lease)]);
                proto::put_bytes(&mut transaction, 2, &encode_embedded(&[(2, &put)]));
            }
            self.send("KV/Txn", with_prefix(&transaction)).await?;
        }
        Ok(())
    }

    /// Creates a watch for each `WatchCreateRequest` on a new stream, and waits for as many
    /// responses.
    pub(crate) async fn watch(&self, requests: &[Vec<u8>]) -> anyhow::Result<WatchStream> {
        let mut sender = self.sender().await?.ready().await?;
        let (response, mut body) =
            sender.send_request(self.request("etcdserverpb.Watch/Watch"), false)?;
        let requests_bytes = requests.iter().flat_map(|request| message(&[(1, request)]));
        body.send_data(Cursor::new(requests_bytes.collect()), true)?;

        let body = response.await?.into_body();
        let mut stream = WatchStream { body, received: Vec::new(), position: 0 };
        for _ in requests {
            ensure!(!is_cancellation(stream.next().await?), "the server refused a watch");
        }
        Ok(stream)
    }
}

pub(crate) fn is_cancellation(watch_response: &[u8]) -> bool {
    proto::uint(watch_response, 4) != 0
}

/// The responses to watches. Dropping it cancels them.
pub(crate) struct WatchStream {
    body: h2::RecvStream,
    received: Vec<u8>,
    /// The start of the next response in `received`.
    position: usize,
}

impl WatchStream {
    pub(crate) async fn next(&mut self) -> anyhow::Result<&[u8]> {
        loop {
            let start = self.position + 5;
            if let Some(length) = self.received.get(start - 4..start) {
                let end = start + length.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
                if end <= self.received.len() {
                    self.position = end;
                    return Ok(&self.received[start..end]);
                }
            }
            self.received.drain(..std::mem::take(&mut self.position));
            let chunk = self.body.data().await.context("the server ended a watch stream")??;
            self.body.flow_control().release_capacity(chunk.len())?;
            self.received.extend_from_slice(&chunk);
        }
    }
}
