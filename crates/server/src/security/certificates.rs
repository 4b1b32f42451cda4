//! The TLS files of all listeners and of the broker's own connections: reloads them, and warns before they expire.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anabranch_core::limits::TLS_RELOAD_MS;

use crate::support::clock::wall_ms;

/// A certificate that expires within so many seconds gets a warning when it is loaded.
const EXPIRY_WARNING_S: i64 = 14 * 86_400;

/// The TLS files of a listener, or of the connections to one service.
pub(crate) trait TlsFiles: Send + Sync {
    /// Reads the files again and returns whether they changed. After an error the old ones stay in use. Blocks.
    fn reload(&self) -> Result<bool, String>;

    /// Returns when the certificates in use expire.
    fn expiries(&self) -> Vec<Expiry>;
}

/// The end of a certificate's validity.
pub(crate) struct Expiry {
    pub(crate) kind: CertificateKind,
    /// Seconds since 1970.
    pub(crate) at_s: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CertificateKind {
    Listener,
    /// The certificate that the broker presents as a client.
    Client,
    /// The longest-lived of the CAs that the broker trusts as a client.
    Ca,
}

impl Expiry {
    /// Returns a warning if the certificate has expired, or does so soon.
    pub(crate) fn warning(&self) -> Option<String> {
        let (certificate, consequence) = match self.kind {
            CertificateKind::Listener => ("the certificate", ", so clients reject it"),
            CertificateKind::Client => ("the client certificate", ", so servers reject it"),
            CertificateKind::Ca => ("the last of the trusted CAs", ""),
        };
        match i64::try_from(self.at_s).unwrap_or(i64::MAX) - wall_ms() / 1_000 {
            ..0 => Some(format!("{certificate} has expired{consequence}; replace it")),
            left @ 0..EXPIRY_WARNING_S => Some(format!(
                "{certificate} expires in {} hours; replace it",
                left / 3_600
            )),
            _ => None,
        }
    }
}

/// TLS files with the result of their last reload.
pub(crate) struct Watched {
    /// The address of a listener, or the name of a service. The log and the metrics have it as `listener`.
    name: String,
    files: Arc<dyn TlsFiles>,
    /// Why the last reload failed. Locked during a reload, so that older files never replace newer ones.
    error: Mutex<Option<String>>,
    /// Whether there is an error, for those who must not wait for the disk.
    has_failed: AtomicBool,
}

impl Watched {
    pub(crate) fn new(name: String, files: Arc<dyn TlsFiles>) -> Arc<Self> {
        Arc::new(Self {
            name,
            files,
            error: Mutex::default(),
            has_failed: AtomicBool::new(false),
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn expiries(&self) -> Vec<Expiry> {
        self.files.expiries()
    }

    pub(crate) fn has_reload_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Reloads the files if they changed. A failure is logged once. Blocks.
    pub(crate) fn reload(&self) {
        let mut error = self.error.lock().unwrap_or_else(PoisonError::into_inner);
        let reloaded = self.files.reload();
        match &reloaded {
            Ok(true) => {
                tracing::info!(listener = %self.name, "reloaded the TLS files");
                self.warn_of_expiry();
            }
            Err(why) if error.as_ref() != Some(why) => {
                tracing::error!(listener = %self.name, "the old TLS files stay in use: {why}");
            }
            Ok(false) | Err(_) => {}
        }
        self.has_failed.store(reloaded.is_err(), Ordering::Relaxed);
        *error = reloaded.err();
    }

    fn warn_of_expiry(&self) {
        for warning in self.expiries().iter().filter_map(Expiry::warning) {
            tracing::warn!(listener = %self.name, "{warning}");
        }
    }
}

/// All TLS files of a broker.
#[derive(Clone, Default)]
pub(crate) struct Certificates(Vec<Arc<Watched>>);

impl Certificates {
    /// Adds the files of a listener.
    pub(crate) fn add(&mut self, address: SocketAddr, tls: Arc<super::Tls>) {
        self.push(Watched::new(address.to_string(), tls));
    }

    pub(crate) fn push(&mut self, watched: Arc<Watched>) {
        watched.warn_of_expiry();
        self.0.push(watched);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Watched> {
        self.0.iter().map(Arc::as_ref)
    }

    /// Reloads the files that changed, on a thread that may wait for the disk.
    pub(crate) async fn reload_now(self: Arc<Self>) {
        if !self.0.is_empty() {
            // A panic was reported where it happened, and leaves the old files in use.
            let _ = tokio::task::spawn_blocking(move || self.iter().for_each(Watched::reload)).await;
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
