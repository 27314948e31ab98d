//! Prints the contents of a server's data directory without modifying it:
//! `cargo run -p raft-wal --example inspect -- FOLDER`.

use anyhow::Context;

fn main() -> anyhow::Result<()> {
    let folder =
        std::env::args_os().nth(1).context("missing argument: a server's data directory")?;
    print!("{}", raft_wal::inspect(folder)?);
    Ok(())
}
