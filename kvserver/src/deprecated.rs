//! Former names of public items, so that code written against an earlier release still compiles.

#![allow(missing_docs, deprecated, reason = "each item names its replacement")]

use crate::{KvServer, Machine};
use raft::core::{Index, Term};

pub use crate::MachineHooks as Surroundings;

#[doc(hidden)]
impl KvServer {
    #[deprecated(note = "use `with_machine`")]
    pub fn look<T>(&self, look: impl FnOnce(&Machine, (Index, Term)) -> T) -> T {
        self.with_machine(look)
    }
}
