//! The errors of calls, as callers and traces see them.

use labrpc::NoReply;
use labrpc::schema::{NOT_SERVED, Node};
use labrpc::tcp::Unreachable;
use std::io::ErrorKind;
use tarpc::ServerError;
use tarpc::client::RpcError;

pub(crate) fn invalid_data(error: String) -> ServerError {
    ServerError::new(ErrorKind::InvalidData, error)
}

pub(crate) fn unknown_address(node: Node) -> ServerError {
    ServerError::new(ErrorKind::NotFound, format!("the address of {node} is unknown"))
}

pub(crate) fn unknown_service(service: &str) -> ServerError {
    ServerError::new(ErrorKind::NotFound, format!("{NOT_SERVED} {service}"))
}

/// Returns whether the error means that there is no working connection to this service. Each
/// network reports that in its own way, on which released code may rely.
pub(crate) fn is_disconnection(error: &RpcError, to: Node, service: &str) -> bool {
    match error {
        RpcError::Server(error) => {
            [NoReply::Lost.error(), unknown_address(to), unknown_service(service)].contains(error)
        }
        RpcError::Send(error) => error.is::<Unreachable>(),
        RpcError::Shutdown | RpcError::Channel(_) => true,
        RpcError::DeadlineExceeded => false,
    }
}

/// Returns the cause of a failed call, for the trace.
pub(crate) fn describe(error: &RpcError) -> String {
    match error {
        RpcError::Server(error) => error.detail.clone(),
        RpcError::DeadlineExceeded => "timed out".to_owned(),
        RpcError::Send(error) => error.to_string(),
        error => error.to_string(),
    }
}
