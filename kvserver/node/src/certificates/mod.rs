//! What a server does with the key of the cluster's certificate authority.

mod enrollment;
pub(crate) mod issuer;
pub(crate) mod rotation;
