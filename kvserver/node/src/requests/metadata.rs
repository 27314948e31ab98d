//! JSON values that are replicated as *metadata* of the store: named values next to the keys, in
//! which servers keep their own state, such as announced members.

use crate::replication::{Machine, Replica, StoreMachine};
use crate::storage::replay::has_command;
use kv_cluster::protocol::{NodeError, StoreResult};
use kv_store::{Answer, Bytes, Command, Done};
use raft::core::{Index, Log};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A replicated value. The default is not stored.
pub(crate) trait Metadata: Default + PartialEq + Serialize + DeserializeOwned {
    /// The name under which the value is stored.
    const NAME: &str;

    /// Returns the value that this server has applied.
    fn read<M: Machine + AsMut<StoreMachine>>(replica: &Replica<M>) -> Self {
        read_value(replica, Self::NAME)
            .and_then(|json| serde_json::from_slice(&json).ok())
            .unwrap_or_default()
    }

    /// Returns the index of the last entry in `log` that tries to change the value.
    fn last_change(log: &Log) -> Option<Index> {
        let is_change = |command: &Command| match command {
            Command::SetMetadata { name, .. } => name == Self::NAME,
            _ => false,
        };
        let offset = log.entries().iter().rposition(|entry| has_command(entry, is_change))?;
        let (base_index, _) = log.base();
        Some(base_index + 1 + offset as Index)
    }

    /// Changes the value atomically, with a compare-and-swap that `execute` sends through the log.
    /// `change` is called again if another update came first.
    async fn update<M: Machine + AsMut<StoreMachine>, T, E: From<NodeError>>(
        replica: &Replica<M>,
        execute: impl AsyncFn(Command) -> StoreResult<Answer>,
        change: impl Fn(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        loop {
            let from = read_value(replica, Self::NAME);
            let mut value = Self::read(replica);
            let result = change(&mut value)?;

            let json = serde_json::to_vec(&value).expect("the keys of the maps are text");
            let to = if value == Self::default() { None } else { Some(json.into()) };
            if from == to {
                return Ok(result);
            }

            // The command reports success like a transaction: `true` if the value was still `from`.
            let command = Command::SetMetadata { name: Self::NAME.to_owned(), from, to };
            let answer = execute(command).await?;
            if answer.is_ok_and(|answer| matches!(answer.done, Done::Txn(true, _))) {
                return Ok(result);
            }
        }
    }
}

fn read_value<M: Machine + AsMut<StoreMachine>>(replica: &Replica<M>, name: &str) -> Option<Bytes> {
    replica.with_log(|log| log.machine.as_mut().store.metadata(name).cloned())
}
