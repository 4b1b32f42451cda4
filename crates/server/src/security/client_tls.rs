//! The TLS files of the broker's own connections to one service, which a file of client properties names.

use std::sync::{Mutex, MutexGuard, PoisonError};

use anabranch_client::{Tls, TlsSettings};

use super::certificates::{CertificateKind, Expiry, TlsFiles};

type ReadSettings = Box<dyn Fn() -> Result<TlsSettings, String> + Send + Sync>;

/// The certificates of a client. A reload reads the properties too: they may have the certificates themselves, and
/// a renewed keystore may have another password.
pub(crate) struct ClientTls {
    read_settings: ReadSettings,
    state: Mutex<State>,
}

struct State {
    tls: Tls,
    /// The last settings that the properties had.
    settings: TlsSettings,
    /// Why the properties cannot be used now.
    error: Option<String>,
}

impl ClientTls {
    /// Follows `tls`. `read_settings` reads the properties again, and may block.
    pub(crate) fn new(
        tls: Tls,
        read_settings: impl Fn() -> Result<TlsSettings, String> + Send + Sync + 'static,
    ) -> Self {
        let state = State {
            settings: tls.settings(),
            tls,
            error: None,
        };
        Self {
            read_settings: Box::new(read_settings),
            state: Mutex::new(state),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows the certificates of a client that has replaced the former one.
    pub(crate) fn replace(&self, tls: Tls) {
        let mut state = self.state();
        state.settings = tls.settings();
        state.tls = tls;
    }

    /// Returns the settings of the properties, or the former ones: a mistake there must not hold up a renewal.
    fn settings(&self) -> TlsSettings {
        let read = (self.read_settings)();
        let mut state = self.state();
        match read.and_then(|new| state.settings.check_change(&new).map(|()| new)) {
            Ok(new) => {
                state.settings = new;
                state.error = None;
            }
            Err(why) if state.error.as_ref() != Some(&why) => {
                tracing::warn!(
                    "the client properties have changed, and the former TLS settings stay in use: {why}"
                );
                state.error = Some(why);
            }
            Err(_) => {}
        }
        state.settings.clone()
    }
}

impl TlsFiles for ClientTls {
    fn reload(&self) -> Result<bool, String> {
        let tls = self.state().tls.clone();
        tls.reload(&self.settings())
    }

    fn expiries(&self) -> Vec<Expiry> {
        let tls = self.state().tls.clone();
        let all = [
            (CertificateKind::Client, tls.expires_s()),
            (CertificateKind::Ca, tls.ca_expires_s()),
        ];
        all.into_iter()
            .filter_map(|(kind, at_s)| Some(Expiry { kind, at_s: at_s? }))
            .collect()
    }
}
