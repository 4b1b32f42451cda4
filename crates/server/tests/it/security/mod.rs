//! TLS and SASL through the sockets.

mod login;
mod pki;
mod sasl;
mod tls;
