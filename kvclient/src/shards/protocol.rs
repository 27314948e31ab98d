//! The calls of the sharded store, in addition to those of the key/value service.

use super::{GroupId, Layout, Reply, Shard, Step};
use labrpc::schema::NO_SHARD_RESULT;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt::{self, Debug, Write};

/// The service name for [`GroupRpc`].
pub const GROUP_SERVICE: &str = "group";
/// The service name for [`LayoutRpc`].
pub const LAYOUT_SERVICE: &str = "layout";
/// The key under which the configuration server stores the layout, as JSON.
pub const LAYOUT_KEY: &str = "layout";

/// One step of a shard's move, sent to a group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command {
    /// The shard.
    pub shard: Shard,
    /// The number of the configuration in which the shard has its new owner.
    pub config: u64,
    /// What the group should do.
    pub step: Step,
}

/// A request to change the set of groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Adds these groups.
    Join(Vec<GroupId>),
    /// Removes these groups. At least one other group must remain.
    Leave(Vec<GroupId>),
}

impl Change {
    /// Returns the groups after this change.
    pub fn apply(&self, groups: &BTreeSet<GroupId>) -> BTreeSet<GroupId> {
        match self {
            Change::Join(new) => groups.iter().chain(new).copied().collect(),
            Change::Leave(leaving) => {
                groups.iter().filter(|group| !leaving.contains(group)).copied().collect()
            }
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (verb, groups) = match self {
            Change::Join(groups) => ("join", groups),
            Change::Leave(groups) => ("leave", groups),
        };
        f.write_str(verb)?;
        groups.iter().try_for_each(|group| write!(f, " {group}"))
    }
}

/// Returns the name under which the trace records a server's response to a command.
pub fn reply_name(reply: Option<&Reply>) -> String {
    match reply {
        Some(reply) => variant_name(reply),
        None => NO_SHARD_RESULT.to_owned(),
    }
}

/// Returns the name of an enum's variant, for the trace. Steps and replies belong to the student,
/// who can add variants.
pub fn variant_name(value: &impl Debug) -> String {
    /// Collects the start of the `Debug` output. Returns an error at the end of the name, which
    /// stops the formatter before it formats a whole shard.
    struct Name(String);
    impl Write for Name {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            match text.find(|c: char| !c.is_alphanumeric()) {
                Some(end) => {
                    self.0.push_str(&text[..end]);
                    Err(fmt::Error)
                }
                None => self.0.write_str(text),
            }
        }
    }
    let mut name = Name(String::new());
    let _ = write!(name, "{value:?}");
    name.0
}

/// The calls that a group's servers accept from controllers and from other groups.
#[tarpc::service]
pub trait GroupRpc {
    /// Executes a command. `None` means that this server is not the leader, or does not know the
    /// outcome.
    async fn command(command: Command) -> Option<Reply>;
}

/// The calls that the configuration server accepts in addition to key/value requests.
#[tarpc::service]
pub trait LayoutRpc {
    /// Returns the stored layout, if there is one.
    async fn layout() -> Option<Layout>;
}
