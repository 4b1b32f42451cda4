//! Why a peer's certificate was rejected, and what to do.

use std::sync::Arc;

use rustls::{CertificateError, OtherError};
use webpki::Error;

pub(crate) const NEW_KEY: &str = "make a new key with `openssl req -newkey rsa:2048 -nodes` or `keytool -genkeypair \
                                  -keyalg RSA`, and a certificate for it";

/// Converts an error so that rustls sends the matching alert.
pub(crate) fn to_rustls(error: Error) -> rustls::Error {
    rustls::Error::InvalidCertificate(match error {
        Error::UnknownIssuer => CertificateError::UnknownIssuer,
        Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Error::CertRevoked => CertificateError::Revoked,
        Error::UnknownRevocationStatus => CertificateError::UnknownRevocationStatus,
        Error::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

/// Returns the cause and the remedy for a rejected certificate; `None` if rustls's own text is all there is.
pub fn explain_certificate_error(error: &rustls::Error) -> Option<String> {
    let rustls::Error::InvalidCertificate(error) = error else {
        return None;
    };
    let text = match error {
        CertificateError::BadSignature => &format!(
            "no trusted CA has signed the certificate, or its chain has an RSA key of less than 2048 bits; in that \
             case {NEW_KEY}"
        ),
        CertificateError::InvalidPurpose => {
            "the certificate's extendedKeyUsage is for another purpose; a client needs clientAuth, a server serverAuth"
        }
        CertificateError::UnknownRevocationStatus => {
            "no revocation list covers the certificate and is signed by its CA; add one from `openssl ca -gencrl`"
        }
        CertificateError::Other(other) => match other.0.downcast_ref()? {
            Error::EndEntityUsedAsCa => {
                "the certificate's issuer is not a CA, which needs CA:TRUE, and keyCertSign if it has a keyUsage; \
                 trust the certificate itself, or make a CA with `openssl req -x509` or `keytool -genkeypair -ext bc:c`"
            }
            Error::CaUsedAsEndEntity => {
                "the certificate is a CA's, and its keyUsage lacks digitalSignature; issue one with `openssl x509 -req`"
            }
            Error::UnsupportedSignatureAlgorithmContext(_) => {
                "a certificate is signed with an unsupported algorithm, such as SHA-1, DSA, Ed448, or RSA-PSS with a \
                 salt longer than its hash; sign it again with `openssl x509 -req -sha256` and an RSA or EC key"
            }
            Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => &format!(
                "the key of the certificate's CA is not RSA, P-256, P-384, P-521 or Ed25519; {NEW_KEY}"
            ),
            _ => return None,
        },
        _ => return None,
    };
    Some(text.to_owned())
}
