//! Logins, certificates and quotas.

use anabranch_core::security::QuotaKind;

use super::row::{Family, Value, rows};
use crate::broker::Broker;
use crate::security::certificates::{CertificateKind, Watched};

rows! {
    LOGINS: Counter "anabranch_logins_total" [] "SASL logins and re-authentications that succeeded";
    LOGINS_FAILED: Counter "anabranch_login_failures_total" [] "SASL logins and re-authentications that failed";
    HANDSHAKES_FAILED: Counter "anabranch_tls_handshake_failures_total" [] "TLS handshakes that failed, rejected client certificates included";
    EXPIRY: Gauge "anabranch_tls_certificate_expiry_timestamp_seconds" ["listener"] "When a certificate expires, since 1970. The label is a listener's address, or `upstream`, `token-endpoint` or `schema-registry` for the broker's client certificate there; with `-ca`, the last of the CAs that are configured for that service";
    RELOAD_FAILED: Gauge "anabranch_tls_reload_failed" ["listener"] "1 while the TLS files of a listener, or those for `upstream`, `token-endpoint` or `schema-registry`, cannot be loaded, so that the old ones stay in use";
    THROTTLED: Counter "anabranch_throttled_total" ["quota"] "Times that a client had to wait because it had exceeded a quota";
}

pub(super) fn families(broker: &Broker) -> Vec<Family> {
    let metrics = &broker.shared.metrics;
    let reloads = broker.certificates.iter().map(|files| {
        let has_failed = Value::Level(files.has_reload_failed().into());
        (vec![files.name().to_owned()], has_failed)
    });
    vec![
        LOGINS.alone(metrics.logins.get()),
        LOGINS_FAILED.alone(metrics.logins_failed.get()),
        HANDSHAKES_FAILED.alone(metrics.tls_handshakes_failed.get()),
        EXPIRY.with(broker.certificates.iter().flat_map(expiries)),
        RELOAD_FAILED.with(reloads),
        THROTTLED.with(QuotaKind::ALL.into_iter().map(|kind| {
            (
                vec![kind.name().to_owned()],
                Value::Count(broker.throttle.delays(kind)),
            )
        })),
    ]
}

fn expiries(files: &Watched) -> impl Iterator<Item = (Vec<String>, Value)> {
    files.expiries().into_iter().map(|expiry| {
        let suffix = if expiry.kind == CertificateKind::Ca {
            "-ca"
        } else {
            ""
        };
        let at_s = Value::Level(i64::try_from(expiry.at_s).unwrap_or(i64::MAX));
        (vec![format!("{}{suffix}", files.name())], at_s)
    })
}
