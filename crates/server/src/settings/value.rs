//! How the text of a setting becomes a value: addresses, listeners, sizes, durations.
//!
//! All sources deliver text (a TOML number is written out again), so that one value is spelled the same way in a
//! file, in the environment and on the command line. Errors are phrases that finish the sentence "KEY: ...".

use std::fmt;
use std::str::FromStr;

use bytesize::ByteSize;
use jiff::{Span, SpanRelativeTo};

/// The address of a socket as a person writes it: a host name or an IP address, and a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPort {
    /// Host name, IPv4 address, or IPv6 address without brackets.
    pub host: String,
    /// Port; 0 lets the system choose one.
    pub port: u16,
}

impl FromStr for HostPort {
    type Err = String;

    /// Reads `HOST:PORT` or `[IPV6]:PORT`. An empty host means every interface, as in Kafka.
    fn from_str(text: &str) -> Result<HostPort, String> {
        let wrong = |why: &str| format!("\"{text}\" is not HOST:PORT ({why}), for example 127.0.0.1:9092");
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => rest
                .split_once("]:")
                .ok_or_else(|| wrong("the port is missing"))?,
            None => text
                .rsplit_once(':')
                .ok_or_else(|| wrong("the port is missing"))?,
        };
        if host.contains(|c: char| c.is_whitespace() || c == '/' || c == ',') {
            return Err(wrong("the host has a character that no host name has"));
        }
        if host.contains(':') && !text.starts_with('[') {
            return Err(wrong("an IPv6 address goes in brackets"));
        }
        let port = port
            .parse()
            .map_err(|_| wrong("the port is a number from 0 to 65535"))?;
        let host = if host.is_empty() { "0.0.0.0" } else { host };
        Ok(HostPort {
            host: host.to_owned(),
            port,
        })
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// An address with the name of the listener it belongs to: `HOST:PORT` or, as in Kafka, `NAME://HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedAddress {
    /// The listener's name in upper case; `None` if none was given.
    pub name: Option<String>,
    /// The address itself.
    pub address: HostPort,
}

/// Kafka's name for the plaintext protocol, and for its default listener.
pub(super) const PLAINTEXT: &str = "PLAINTEXT";

impl NamedAddress {
    /// Returns the listener's name in Kafka's settings: `PLAINTEXT` if it has none.
    pub(super) fn kafka_name(&self) -> &str {
        self.name.as_deref().unwrap_or(PLAINTEXT)
    }
}

impl FromStr for NamedAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<NamedAddress, String> {
        let Some((name, address)) = text.split_once("://") else {
            return Ok(NamedAddress {
                name: None,
                address: text.parse()?,
            });
        };
        let name = name.to_ascii_uppercase();
        if name.is_empty()
            || !name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-')
        {
            return Err(format!(
                "\"{text}\": a listener's name has letters, digits, _ and - only"
            ));
        }
        Ok(NamedAddress {
            name: Some(name),
            address: address.parse()?,
        })
    }
}

impl fmt::Display for NamedAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{name}://{}", self.address),
            None => self.address.fmt(f),
        }
    }
}

/// A unit and how many of the base unit it is.
type Unit = (&'static str, u64);

/// Units in which a size is printed; the base unit is one byte. The first that divides a value evenly is used.
const SIZE_UNITS: &[Unit] = &[
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("B", 1),
];

/// Units in which a duration is printed; the base unit is one millisecond.
const DURATION_UNITS: &[Unit] = &[
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("min", 60_000),
    ("s", 1_000),
    ("ms", 1),
];

/// Reads a size in bytes: a whole number, or one with a unit such as `64MiB`.
pub fn parse_size_bytes(text: &str) -> Result<u64, String> {
    let plain = text.trim().replace('_', "");
    // Other programs take `64M` for 64 MiB, and other countries `1.000 MB` for a thousand.
    let is_clear = plain.ends_with(['B', 'b']) && !plain.contains('.');
    let with_unit = plain.parse::<ByteSize>().ok().map(|size| size.as_u64());
    // A size that is too large is read as the largest.
    let with_unit = with_unit.filter(|bytes| is_clear && *bytes < u64::MAX);
    (plain.parse().ok().or(with_unit)).ok_or_else(|| {
        format!("\"{text}\" is not a size; write bytes, or a whole number with a unit: 64MiB, 1GB")
    })
}

/// Reads a duration in milliseconds: a whole number, or one with units such as `10s`, `1m30s` or `1.5h`.
pub fn parse_duration_ms(text: &str) -> Result<u64, String> {
    let plain = text.trim().replace('_', "").to_ascii_lowercase();
    let with_units = || {
        // In `1,500s` the comma may be a decimal point or not, and `1:30:00` is a time of day too.
        let span = plain
            .parse::<Span>()
            .ok()
            .filter(|_| !plain.contains([',', ':']))?;
        let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
        let is_whole = duration.subsec_nanos() % 1_000_000 == 0;
        u64::try_from(duration.as_millis()).ok().filter(|_| is_whole)
    };
    plain.parse().ok().or_else(with_units).ok_or_else(|| {
        format!("\"{text}\" is not a duration; write milliseconds, or a unit: 500ms, 10s, 5min, 1h, 7d")
    })
}

/// Converts the value of a Kafka setting that has a unit, such as `7d` for `retention.ms` or `10GB` for `retention.bytes`,
/// to the number that Kafka takes. Returns `None` for any other value, also for `1M`, which may mean a month.
pub fn number_without_unit(name: &str, text: &str) -> Option<u64> {
    let text = text.trim();
    match name.rsplit('.').next()? {
        _ if !text.ends_with(char::is_alphabetic) => None,
        "bytes" => parse_size_bytes(text).ok(),
        "ms" if !text.ends_with('M') => parse_duration_ms(text).ok(),
        _ => None,
    }
}

/// Writes a size the way [`parse_size_bytes`] reads it.
pub fn format_size_bytes(bytes: u64) -> String {
    format_quantity(bytes, SIZE_UNITS)
}

/// Writes a duration the way [`parse_duration_ms`] reads it.
pub fn format_duration_ms(ms: u64) -> String {
    format_quantity(ms, DURATION_UNITS)
}

fn format_quantity(value: u64, units: &[Unit]) -> String {
    match units
        .iter()
        .find(|(_, factor)| value >= *factor && value.is_multiple_of(*factor))
    {
        Some((name, factor)) => format!("{} {name}", value / factor),
        None => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_and_written_back() {
        for (text, host, port) in [
            ("127.0.0.1:9092", "127.0.0.1", 9092),
            ("broker.example:0", "broker.example", 0),
            ("[::1]:9092", "::1", 9092),
        ] {
            let read: HostPort = text.parse().unwrap();
            assert_eq!((read.host.as_str(), read.port), (host, port));
            assert_eq!(read.to_string(), text);
        }
        assert_eq!(":9092".parse::<HostPort>().unwrap().host, "0.0.0.0");
    }

    #[test]
    fn wrong_addresses_say_what_is_wrong() {
        for (text, why) in [
            ("localhost", "the port is missing"),
            ("localhost:kafka", "the port is a number"),
            ("localhost:70000", "the port is a number"),
            ("::1:9092", "an IPv6 address goes in brackets"),
            ("[::1]", "the port is missing"),
            ("http://x:1", "the host has a character"),
        ] {
            let error = text.parse::<HostPort>().unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn listener_names_are_kafkas() {
        let named: NamedAddress = "plaintext_host://:29092".parse().unwrap();
        assert_eq!(named.to_string(), "PLAINTEXT_HOST://0.0.0.0:29092");
        assert!("a b://:9092".parse::<NamedAddress>().is_err());
    }

    #[test]
    fn quantities_have_units() {
        assert_eq!(parse_size_bytes("64MiB"), Ok(64 << 20));
        assert_eq!(parse_size_bytes("1 GB"), Ok(1_000_000_000));
        assert_eq!(parse_size_bytes("1_048_576"), Ok(1 << 20));
        assert!(parse_size_bytes("99999999999TiB").is_err());
        for text in ["-1", "64M", "1.5", "1.000 MB", "1,5GB"] {
            assert!(parse_size_bytes(text).is_err(), "{text}");
        }
        assert_eq!(parse_duration_ms("1 D 12h"), Ok(129_600_000));
        for text in ["-1s", "1s ago", "1mo", "1:30:00"] {
            assert!(parse_duration_ms(text).is_err(), "{text}");
        }
        assert_eq!(parse_duration_ms("5min"), Ok(300_000));
        assert_eq!(parse_duration_ms("250"), Ok(250));
        assert!(parse_duration_ms("5 fortnights").is_err());
        assert_eq!(format_size_bytes(64 << 20), "64 MiB");
        assert_eq!(format_size_bytes(1000), "1000 B");
        assert_eq!(format_duration_ms(90_000), "90 s");
        assert_eq!(format_duration_ms(0), "0");
        assert_eq!(format_duration_ms(parse_duration_ms("1w").unwrap()), "7 d");
        assert_eq!(number_without_unit("retention.ms", "1m"), Some(60_000));
        assert_eq!(number_without_unit("retention.ms", "1M"), None);
    }
}
