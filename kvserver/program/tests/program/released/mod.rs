//! What must stay as released: names and the format of messages.

mod names;
mod wire_format;
