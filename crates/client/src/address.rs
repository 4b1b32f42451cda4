//! A broker's host and port.

use std::fmt;
use std::str::FromStr;

/// Kafka's port, for a broker that is named without one.
const DEFAULT_PORT: u16 = 9092;

/// Where a broker listens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl Address {
    /// Returns the address that a response names. A port that is out of range becomes 0.
    pub fn advertised(host: &str, port: i32) -> Self {
        Self {
            host: host.trim_start_matches('[').trim_end_matches(']').to_owned(),
            port: u16::try_from(port).unwrap_or(0),
        }
    }
}

impl FromStr for Address {
    type Err = String;

    /// Parses `HOST[:PORT]`, with an IPv6 address in brackets.
    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if let Some((scheme, rest)) = text.split_once("://") {
            return Err(format!(
                "it is an address, not a URL: \"{rest}\" without \"{scheme}://\""
            ));
        }
        let (host, port) = match text.rfind(']') {
            Some(end) => text.split_at(end + 1),
            None => text.split_at(text.find(':').unwrap_or(text.len())),
        };
        if host.is_empty() {
            return Err("the host is missing".to_owned());
        }
        let port = match port.strip_prefix(':') {
            None => DEFAULT_PORT,
            Some(port) => port
                .parse()
                .map_err(|_| format!("\"{port}\" is not a port, which is a number from 1 to 65535"))?,
        };
        Ok(Self::advertised(host, port.into()))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = crate::printable(&self.host);
        if host.contains(':') {
            write!(f, "[{host}]:{}", self.port)
        } else {
            write!(f, "{host}:{}", self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_is_optional() {
        let read = |text: &str| text.parse().map(|address: Address| address.to_string());
        assert_eq!(read(" localhost ").as_deref(), Ok("localhost:9092"));
        assert_eq!(read("[::1]:7").as_deref(), Ok("[::1]:7"));
        assert_eq!(read("[::1]").as_deref(), Ok("[::1]:9092"));
        assert!(
            read("host:kafka")
                .unwrap_err()
                .contains("\"kafka\" is not a port")
        );
        assert!(read("http://h:1").unwrap_err().contains("\"h:1\" without"));
        assert!(read(":1").unwrap_err().contains("host is missing"));
    }
}
