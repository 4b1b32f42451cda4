//! Reserves loopback ports for servers that start later, or start more than once.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;

use anyhow::{Context, Result};
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};

/// A TCP port on 127.0.0.1 that stays reserved until this value is dropped.
///
/// The reservation is a socket that is bound with `SO_REUSEADDR` and never listens. Linux then gives the port
/// neither to a `bind` to port 0 nor to an outgoing connection, so it cannot be lost between a kill and a restart.
/// A server that names the port and sets `SO_REUSEADDR`, as Anabranch and Kafka do, can still listen on it.
/// While no server listens, connections are refused.
#[derive(Debug)]
pub struct Port {
    address: String,
    _socket: OwnedFd,
}

impl Port {
    /// Reserves a port that the kernel chooses.
    ///
    /// # Errors
    /// Fails if the process has no file descriptor left or the machine has no free port.
    pub fn reserve() -> Result<Port> {
        Self::bind().context("cannot reserve a port on 127.0.0.1")
    }

    fn bind() -> io::Result<Port> {
        let socket = net::socket_with(
            AddressFamily::INET,
            SocketType::STREAM,
            SocketFlags::CLOEXEC,
            None,
        )?;
        net::sockopt::set_socket_reuseaddr(&socket, true)?;
        net::bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
        let address = SocketAddr::try_from(net::getsockname(&socket)?)?;
        Ok(Port {
            address: address.to_string(),
            _socket: socket,
        })
    }

    /// Returns the address as `127.0.0.1:PORT`.
    pub fn address(&self) -> &str {
        &self.address
    }
}
