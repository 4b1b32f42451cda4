//! TLS, SASL, ACLs and quotas through the sockets.

mod acls;
mod http;
mod login;
mod matrix;
mod matrix_cases;
mod oauth;
mod pki;
mod quotas;
mod sasl;
mod secured;
mod slices;
mod tls;
