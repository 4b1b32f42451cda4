//! TLS, SASL, ACLs and quotas through the sockets.

mod acls;
mod braked_keys;
mod failing_keys;
mod http;
mod login;
mod matrix;
mod matrix_cases;
mod oauth;
mod pki;
pub(crate) mod quotas;
mod relayed;
mod renewal;
mod sasl;
mod secured;
mod slices;
mod spread;
mod tls;
mod visibility;
