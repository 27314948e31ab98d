//! `kvserver adopt`: accepts a copied data directory as the replacement for the original.

use crate::Failure;
use crate::log::print_line;
use crate::settings::Settings;

pub(crate) fn main(settings: &Settings) -> Result<(), Failure> {
    let settings = settings.offline_settings().map_err(Failure::usage)?;
    kv_node::adopt(&settings)
        .map_err(|error| Failure::failed(format!("cannot use the copy: {error}")))?;
    let me = settings.me;
    let data = settings.data.display();
    print_line(&format!("{me} can now be started with {data}. Never start the original again."));
    Ok(())
}
