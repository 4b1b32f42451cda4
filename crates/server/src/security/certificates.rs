//! The certificates of all TLS listeners: reloads them, and warns before they expire.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anabranch_core::limits::TLS_RELOAD_MS;

use super::Tls;
use crate::support::clock::wall_ms;

/// A certificate that expires within so many seconds gets a warning when it is loaded.
const EXPIRY_WARNING_S: i64 = 14 * 86_400;

/// All TLS listeners of a broker.
#[derive(Default)]
pub(crate) struct Certificates(Vec<Watched>);

struct Watched {
    address: SocketAddr,
    tls: Arc<Tls>,
    /// Why the last reload failed.
    error: Mutex<Option<String>>,
}

/// The state of one listener's certificate.
pub(crate) struct CertificateStatus {
    pub(crate) address: SocketAddr,
    /// Seconds since 1970.
    pub(crate) expires_s: u64,
    pub(crate) reload_failed: bool,
}

impl Certificates {
    pub(crate) fn add(&mut self, address: SocketAddr, tls: Arc<Tls>) {
        warn_of_expiry(address, &tls);
        self.0.push(Watched {
            address,
            tls,
            error: Mutex::default(),
        });
    }

    pub(crate) fn status(&self) -> impl Iterator<Item = CertificateStatus> {
        self.0.iter().map(|one| CertificateStatus {
            address: one.address,
            expires_s: one.tls.expires_s(),
            reload_failed: one.error.lock().unwrap_or_else(PoisonError::into_inner).is_some(),
        })
    }

    /// Reloads the files that changed. A failure is logged once. Blocks.
    fn reload(&self) {
        for Watched { address, tls, error } in &self.0 {
            let reloaded = tls.reload();
            let mut error = error.lock().unwrap_or_else(PoisonError::into_inner);
            match &reloaded {
                Ok(true) => {
                    tracing::info!(listener = %address, "reloaded the TLS files");
                    warn_of_expiry(*address, tls);
                }
                Err(why) if error.as_ref() != Some(why) => {
                    tracing::error!(listener = %address, "the old TLS files stay in use: {why}");
                }
                Ok(false) | Err(_) => {}
            }
            *error = reloaded.err();
        }
    }

    /// Reloads the files that changed, on a thread that may wait for the disk.
    pub(crate) async fn reload_now(self: Arc<Self>) {
        if !self.0.is_empty() {
            // A panic was reported where it happened, and leaves the old files in use.
            let _ = tokio::task::spawn_blocking(move || self.reload()).await;
        }
    }
}

/// Reloads changed files periodically.
pub(crate) async fn watch(certificates: Arc<Certificates>) {
    loop {
        tokio::time::sleep(Duration::from_millis(TLS_RELOAD_MS)).await;
        Arc::clone(&certificates).reload_now().await;
    }
}

fn warn_of_expiry(address: SocketAddr, tls: &Tls) {
    if let Some(warning) = expiry_warning(tls) {
        tracing::warn!(listener = %address, "{warning}");
    }
}

pub(super) fn expiry_warning(tls: &Tls) -> Option<String> {
    match i64::try_from(tls.expires_s()).unwrap_or(i64::MAX) - wall_ms() / 1_000 {
        ..0 => Some("the certificate has expired, so clients reject it; replace it".to_owned()),
        left @ 0..EXPIRY_WARNING_S => Some(format!(
            "the certificate expires in {} hours; replace it",
            left / 3_600
        )),
        _ => None,
    }
}
