//! Prints the contents of a server's data directory without modifying it: `cargo run -p raft-wal --example inspect --
//! FOLDER`.

fn main() -> Result<(), String> {
    let folder = std::env::args_os().nth(1).ok_or("missing argument: a server's data directory")?;
    print!("{}", raft_wal::inspect(folder).map_err(|error| error.to_string())?);
    Ok(())
}
