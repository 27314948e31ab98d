//! The server's trace file.

use crate::error::{StartError, failed_to};
use crate::membership::address_book::AddressBook;
use crate::settings::Settings;
use labrpc::schema::{Header, RunId, SCHEMA};
use labrpc::{JsonLines, private};
use raft::core::Durability;
use std::fs::File;

/// Creates the trace of this start, if the settings ask for one.
pub(crate) fn open_trace(
    settings: &Settings,
    book: &AddressBook,
    incarnation: u32,
) -> Result<Option<JsonLines<File>>, StartError> {
    let Some(prefix) = &settings.trace else { return Ok(None) };
    let mut name = prefix.as_os_str().to_owned();
    name.push(format!("-{incarnation}.jsonl"));
    let header = Header {
        schema: SCHEMA,
        run: RunId { name: settings.cluster.clone(), seed: 0 },
        kit: env!("CARGO_PKG_VERSION").to_owned(),
        voters: book.initial_members.clone(),
        servers: book.servers(),
        scripted: Vec::new(),
        durability: Durability::Real,
    };
    let file = private::options()
        .write(true)
        .create_new(true)
        .open(&name)
        .map_err(failed_to(format!("create the trace {}", name.display())))?;
    JsonLines::new(file, &header).map(Some).map_err(failed_to("write the trace"))
}
