//! Why a configuration cannot be started.

use std::io;
use std::path::PathBuf;

use anabranch_store::OpenError;

/// Why a server did not start. The message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A socket could not be bound.
    #[error("cannot listen on {address}: {}", listen_reason(error))]
    Listen {
        /// As configured.
        address: String,
        /// From the system.
        error: io::Error,
    },
    /// A broker setting is unknown, or its value is not possible.
    #[error("{0}")]
    Setting(#[from] anabranch_core::Refused),
    /// The data folder could not be opened.
    #[error(transparent)]
    Store(#[from] OpenError),
    /// The thread that opened the data folder was lost.
    #[error("the data folder could not be opened: {0}")]
    Interrupted(#[from] tokio::task::JoinError),
    /// The token of the HTTP listener cannot be had.
    #[error("cannot take the token from {} (admin.token.file): {why}", path.display())]
    Token {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// No address to listen on.
    #[error("no listener is configured: give at least one address as HOST:PORT")]
    NoListener,
    /// A certificate, a key or the file of initial users cannot be used, or ACLs would be turned off by mistake.
    #[error("{0}")]
    Security(String),
}

/// Whether it is that a host name means no address. The standard library has no kind for that.
pub fn is_unresolved_name(error: &io::Error) -> bool {
    error.to_string().starts_with("failed to lookup address")
}

/// Why an address could not be listened on, and the cure.
fn listen_reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "another process listens there; choose another address with --listen, or with --http if this is the HTTP port"
.to_owned()
        }
        io::ErrorKind::AddrNotAvailable => {
            "this machine has no such address; 0.0.0.0 stands for all that it has".to_owned()
        }
        io::ErrorKind::PermissionDenied => {
            "no permission; ports below 1024 are for privileged processes, choose a higher one".to_owned()
        }
        _ if is_unresolved_name(error) => {
            "the host name cannot be resolved; write an address of this machine, such as 0.0.0.0 for all that it has"
                .to_owned()
        }
        _ => error.to_string(),
    }
}
