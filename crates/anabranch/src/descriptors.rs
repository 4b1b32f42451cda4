//! Files and sockets that a process may have open at a time, and how many of them clients may take.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// What the broker needs beside connections: segments that are written and read, the data folder, its own sockets, and those
/// who look at its console.
pub(crate) const BESIDE_CONNECTIONS: u64 = 256;

/// macOS starts a process with 256, and may reject a raise to "no limit". It always allows this.
const MACOS_OPEN_MAX: u64 = 10_240;

/// The most that a process may have once it has raised its limit; `None`: there is no end.
pub(crate) fn most() -> Option<u64> {
    getrlimit(Resource::Nofile).maximum
}

/// Raises the limit of this process as far as it may itself. What a shell starts has 1,024 otherwise, for the sake of programs
/// that use `select`. Says how many there are now.
pub(crate) fn raise() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    let set = |current| setrlimit(Resource::Nofile, Rlimit { current, ..limit }).is_ok();
    if set(limit.maximum) {
        limit.maximum
    } else if limit.current.is_some_and(|current| current < MACOS_OPEN_MAX) && set(Some(MACOS_OPEN_MAX)) {
        Some(MACOS_OPEN_MAX)
    } else {
        limit.current
    }
}

/// How many connections so many descriptors leave room for; the others are never taken by clients.
pub(crate) fn connections(descriptors: Option<u64>) -> u64 {
    descriptors.map_or(u64::MAX, |all| all.saturating_sub(BESIDE_CONNECTIONS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_raised_to_what_is_allowed_and_the_broker_keeps_its_own() {
        let raised = raise();
        assert_eq!(raised, most());
        assert_eq!(getrlimit(Resource::Nofile).current, raised);
        assert_eq!(connections(None), u64::MAX);
        assert_eq!(connections(Some(1_024)), 768);
        assert_eq!(connections(Some(100)), 0);
    }
}
