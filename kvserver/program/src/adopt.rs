//! `kvserver adopt`: accepts a copied data directory as the replacement for the original.

use crate::Failure;
use crate::settings::Settings;
use std::io::{self, Write};

pub(crate) fn main(settings: &Settings) -> Result<(), Failure> {
    let settings = settings.offline_settings().map_err(Failure::usage)?;
    kv_node::adopt(&settings)
        .map_err(|error| Failure::failed(format!("cannot use the copy: {error}")))?;
    let me = settings.me;
    let data = settings.data.display();
    // The reader may have closed standard output.
    let _ = writeln!(
        io::stdout(),
        "{me} can now be started with {data}. Never start the original again."
    );
    Ok(())
}
