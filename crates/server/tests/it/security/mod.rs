//! TLS, SASL and ACLs through the sockets.

mod acls;
mod http;
mod login;
mod matrix;
mod matrix_cases;
mod pki;
mod sasl;
mod secured;
mod slices;
mod tls;
