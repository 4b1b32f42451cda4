//! Logins, certificates and quotas.

use anabranch_core::security::QuotaKind;

use super::row::{Family, Value, rows};
use crate::broker::Broker;
use crate::security::certificates::CertificateStatus;

rows! {
    LOGINS: Counter "anabranch_logins_total" [] "SASL logins and re-authentications that succeeded";
    LOGINS_FAILED: Counter "anabranch_login_failures_total" [] "SASL logins and re-authentications that failed";
    HANDSHAKES_FAILED: Counter "anabranch_tls_handshake_failures_total" [] "TLS handshakes that failed, rejected client certificates included";
    EXPIRY: Gauge "anabranch_tls_certificate_expiry_timestamp_seconds" ["listener"] "When the certificate of a TLS listener expires, since 1970";
    RELOAD_FAILED: Gauge "anabranch_tls_reload_failed" ["listener"] "1 while the TLS files of a listener cannot be loaded, so that the old ones stay in use";
    THROTTLED: Counter "anabranch_throttled_total" ["quota"] "Times that a client had to wait because it had exceeded a quota";
}

pub(super) fn families(broker: &Broker) -> Vec<Family> {
    let metrics = &broker.shared.metrics;
    let by_listener = |value: fn(&CertificateStatus) -> i64| {
        let all = broker.certificates.status();
        all.map(move |one| (vec![one.address.to_string()], Value::Level(value(&one))))
    };
    vec![
        LOGINS.alone(metrics.logins.get()),
        LOGINS_FAILED.alone(metrics.logins_failed.get()),
        HANDSHAKES_FAILED.alone(metrics.tls_handshakes_failed.get()),
        EXPIRY.with(by_listener(|one| {
            i64::try_from(one.expires_s).unwrap_or(i64::MAX)
        })),
        RELOAD_FAILED.with(by_listener(|one| one.reload_failed.into())),
        THROTTLED.with(QuotaKind::ALL.into_iter().map(|kind| {
            (
                vec![kind.name().to_owned()],
                Value::Count(broker.throttle.delays(kind)),
            )
        })),
    ]
}
