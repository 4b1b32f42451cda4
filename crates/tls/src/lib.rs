//! Keys, certificates and trust for rustls, in the forms that Kafka accepts. The listeners, the HTTP port, the
//! client and the download of key sets all use this crate.
//!
//! | file | job |
//! |---|---|
//! | `provider` | the algorithms: ring's, and RustCrypto's where ring has none |
//! | `pem`, `keystore`, `keys` | reading files; loading a private key with its chain |
//! | `certificate`, `leaf` | the fields of a certificate; a peer's certificate in a form that webpki accepts |
//! | `truststore`, `revocation` | which certificates are trusted |
//! | `verifiers`, `https` | adapters for rustls and ureq |
//! | `errors` | the cause and the remedy of a rejected certificate |
//!
//! Libraries compute every signature, and webpki validates every path.

mod certificate;
mod errors;
mod https;
mod keys;
mod keystore;
mod leaf;
mod pem;
mod provider;
mod revocation;
mod truststore;
mod verifiers;

pub use certificate::expires_s;
pub use errors::explain_certificate_error;
pub use https::{https_agent, reloading_https_agent};
pub use keys::{KeyError, certified_key};
pub use keystore::{Keystore, StoreError, decrypt_key};
pub use leaf::verify_host;
pub use pem::{CONVERT_STORE, pem_sections};
pub use provider::provider;
pub use truststore::Truststore;
pub use verifiers::{ClientVerifier, ServerVerifier};
