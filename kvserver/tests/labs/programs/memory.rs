//! The functions with which scenarios measure a program's memory, and keep its log short.

use super::{ClientProgram, Lone, Replicated};
use raft::Raft;
use scenario::program::{Entry, Function};

pub(crate) const ENTRIES: &[&dyn Entry] = &[&LONE_HEAP, &SERVER_HEAP, &CLIENT_HEAP, &COMPACT];

/// These return the bytes in use in the program's process, which it may share with other nodes.
pub(crate) const LONE_HEAP: Function<Lone, (), usize> =
    Function { name: "heap of a single server", run: |_, ()| scenario::allocated() };
pub(crate) const SERVER_HEAP: Function<Replicated, (), usize> =
    Function { name: "heap of a server", run: |_, ()| scenario::allocated() };
pub(crate) const CLIENT_HEAP: Function<ClientProgram, (), usize> =
    Function { name: "heap of a client", run: |_, ()| scenario::allocated() };

/// Deletes the log up to the last executed entry, without the code of lab 3B. The snapshot is
/// empty, so no server may restore it.
pub(crate) const COMPACT: Function<Replicated, (), ()> = Function {
    name: "compact",
    run: |replicated, ()| {
        let raft: &Raft = replicated.server.raft();
        let applied = replicated.server.with_machine(|_, (index, _)| index);
        raft.snapshot(applied, Vec::new());
    },
};
