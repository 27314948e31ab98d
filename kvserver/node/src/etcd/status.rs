//! The status of a call. It uses etcd's exact messages, because etcd clients identify errors by
//! their full text.

use http::StatusCode;
use kv_cluster::protocol::NodeError;
use kv_http::metrics::RequestOutcome;
use kv_store::CommandError;
use kv_store::auth::AuthError;
use std::borrow::Cow;

/// The gRPC status codes in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    Canceled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    Unauthenticated = 16,
}

impl Code {
    /// Returns the corresponding HTTP status.
    pub(crate) fn http_status(self) -> StatusCode {
        match self {
            Code::Canceled => StatusCode::REQUEST_TIMEOUT,
            Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
            Code::Unknown | Code::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
            Code::FailedPrecondition => StatusCode::PRECONDITION_FAILED,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
            Code::Unauthenticated => StatusCode::UNAUTHORIZED,
            Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) code: Code,
    pub(crate) text: Cow<'static, str>,
    /// How the call is counted. etcd uses some codes for both clients' and servers' faults.
    pub(crate) outcome: RequestOutcome,
}

impl Status {
    pub(crate) fn new(code: Code, text: impl Into<Cow<'static, str>>) -> Status {
        let outcome = match code {
            Code::Canceled | Code::DeadlineExceeded => RequestOutcome::Cancelled,
            // `Unknown` is the code of negative answers, such as `election: no leader`.
            Code::NotFound | Code::Unknown => RequestOutcome::Done,
            Code::PermissionDenied | Code::Unauthenticated => RequestOutcome::Denied,
            Code::Unavailable => RequestOutcome::Refused,
            _ => RequestOutcome::Invalid,
        };
        Status { code, text: text.into(), outcome }
    }

    pub(crate) fn invalid(text: impl Into<Cow<'static, str>>) -> Status {
        Status::new(Code::InvalidArgument, text)
    }

    /// An error for calls that etcd supports but this server does not. `text` names the
    /// alternative.
    pub(crate) fn unsupported(text: &'static str) -> Status {
        Status::new(Code::Unimplemented, text)
    }

    /// The error for a caller that is gone. Nobody receives it, but the metrics count it.
    pub(crate) fn disconnected() -> Status {
        Status::new(Code::Canceled, "the caller has disconnected")
    }

    /// The error for a caller that has stopped reading.
    pub(crate) fn unread() -> Status {
        let text = "the response was not read in time, and other reads need its memory; retry it";
        Status::new(Code::Unavailable, text)
    }

    /// The error for a missing leader.
    pub(crate) fn no_leader() -> Status {
        Status::new(Code::Unavailable, "etcdserver: no leader")
    }
}

impl From<&Status> for RequestOutcome {
    fn from(status: &Status) -> RequestOutcome {
        status.outcome
    }
}

impl From<h2::Error> for Status {
    fn from(_: h2::Error) -> Status {
        Status::disconnected()
    }
}

impl From<CommandError> for Status {
    fn from(error: CommandError) -> Status {
        let outcome = RequestOutcome::from(&error);
        let (code, text) = match error {
            CommandError::NoKey => (Code::InvalidArgument, "etcdserver: key is not provided"),
            CommandError::NothingToKeep => (Code::InvalidArgument, "etcdserver: key not found"),
            CommandError::TooManyOperations => {
                (Code::InvalidArgument, "etcdserver: too many operations in txn request")
            }
            CommandError::ChangedTwice => {
                (Code::InvalidArgument, "etcdserver: duplicate key given in txn request")
            }
            CommandError::Compacted(_) => {
                (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted")
            }
            CommandError::Future(_) => {
                (Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision")
            }
            CommandError::NoLease => (Code::NotFound, "etcdserver: requested lease not found"),
            CommandError::LeaseExists => {
                (Code::FailedPrecondition, "etcdserver: lease already exists")
            }
            CommandError::Auth(error) => return error.into(),
        };
        Status { code, text: text.into(), outcome }
    }
}

impl From<NodeError> for Status {
    fn from(error: NodeError) -> Status {
        let outcome = RequestOutcome::from(&error);
        let (code, text) = match error {
            NodeError::NoLeader => (Code::Unavailable, "etcdserver: request timed out"),
            NodeError::Unknown => (
                Code::Unavailable,
                "etcdserver: request timed out, possibly due to previous leader failure",
            ),
            NodeError::TooLarge(_) => (Code::InvalidArgument, "etcdserver: request is too large"),
            NodeError::NoSpace => {
                (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded")
            }
            NodeError::Busy => (Code::ResourceExhausted, "etcdserver: too many requests"),
            NodeError::Removed | NodeError::Stopping => {
                (Code::Unavailable, "etcdserver: server stopped")
            }
            NodeError::Auth(error) => return error.into(),
            error @ (NodeError::Invalid(_) | NodeError::UnderWay) => {
                return Status::new(Code::FailedPrecondition, error.to_string());
            }
        };
        Status { code, text: text.into(), outcome }
    }
}

impl From<AuthError> for Status {
    fn from(error: AuthError) -> Status {
        use Code::{FailedPrecondition, InvalidArgument};

        let outcome = RequestOutcome::from(&error);
        let (code, text) = match error {
            AuthError::LoginRequired | AuthError::EmptyUser => {
                (InvalidArgument, "user name is empty")
            }
            AuthError::LoginFailed => {
                (InvalidArgument, "authentication failed, invalid user ID or password")
            }
            AuthError::TooManyAttempts => (Code::ResourceExhausted, "too many requests"),
            AuthError::InvalidToken => (Code::Unauthenticated, "invalid auth token"),
            AuthError::PermissionDenied | AuthError::UnknownCertificate => {
                (Code::PermissionDenied, "permission denied")
            }
            AuthError::NotEnabled => (FailedPrecondition, "authentication is not enabled"),
            AuthError::NoRootUser => (FailedPrecondition, "root user does not exist"),
            AuthError::NoRootRole => (FailedPrecondition, "root user does not have root role"),
            AuthError::RootRequired | AuthError::EmptyRange => {
                (InvalidArgument, "invalid auth management")
            }
            AuthError::EmptyRole => (InvalidArgument, "role name is empty"),
            AuthError::UserExists => (FailedPrecondition, "user name already exists"),
            AuthError::RoleExists => (FailedPrecondition, "role name already exists"),
            AuthError::UserNotFound => (FailedPrecondition, "user name not found"),
            AuthError::RoleNotFound => (FailedPrecondition, "role name not found"),
            AuthError::RoleNotGranted => (FailedPrecondition, "role is not granted to the user"),
            AuthError::PermissionNotGranted => {
                (FailedPrecondition, "permission is not granted to the role")
            }
            AuthError::NoPassword => {
                let text = "auth: authentication failed, password was given for no password user";
                return Status { code: Code::Unknown, text: text.into(), outcome };
            }
            AuthError::PasswordTooLong => {
                let text = "bcrypt: password length exceeds 72 bytes";
                return Status { code: Code::Unknown, text: text.into(), outcome };
            }
            AuthError::CertificateRequired => {
                return Status::new(Code::Unauthenticated, error.to_string());
            }
        };
        Status { code, text: format!("etcdserver: {text}").into(), outcome }
    }
}
