//! Former names of public items, so that code written against an earlier release still compiles.

#![allow(missing_docs, deprecated, reason = "each item names its replacement")]

use crate::{Backend, HttpServer};

pub use crate::{
    Backend as Behind, Forwarder as Ask, HttpServer as Doors, ListenAddress as Place,
    ServerOptions as Entry,
};

#[doc(hidden)]
impl HttpServer {
    #[deprecated(note = "use `set_backend`")]
    pub fn lead_to(&self, backend: impl Into<Backend>) {
        self.set_backend(backend)
    }
}
