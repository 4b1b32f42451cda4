//! The service account: its file of properties, what is read again of it, and its failed logins.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_client::{Config, Credentials, Effect, ServiceLogin, Settings, Tls, TlsSettings, Token};
use tokio::time::Instant;

use super::config::RACK;
use super::lock;
use crate::security::certificates::{Certificates, Watched};
use crate::security::client_tls::ClientTls;
use crate::settings::client_properties;

/// Failed logins are logged at most once in this time.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// How a node connects to Kafka.
#[derive(Default)]
pub(super) struct Account {
    pub(super) client: Config,
    /// The TLS files for Kafka and for the token endpoint.
    pub(super) tls_files: Vec<Arc<Watched>>,
    failures: Arc<LoginFailures>,
}

impl Account {
    /// Reads the file of properties, and the files that it names.
    pub(super) fn read(path: &Path) -> Result<Self, String> {
        let pairs = client_properties(path)?;
        let properties = Properties::parse(path, pairs.clone())?;
        properties.warn_of_unknown();
        let mut account = Self {
            client: properties.settings.config()?,
            ..Self::default()
        };
        if let Some(tls) = account.client.tls.take() {
            account.client.tls = Some(account.follow_tls(&tls, path));
        }
        if let Some(credentials) = account.client.credentials.clone() {
            let file = AccountFile::new(path, pairs);
            account.client.service_login = Some(Arc::new(account.follow_login(credentials, file)));
        }
        Ok(account)
    }

    /// Returns the TLS of all connections to Kafka. A failed handshake reloads its files at once.
    fn follow_tls(&mut self, tls: &Tls, path: &Path) -> Tls {
        let files = client_tls(tls.clone(), path, |settings| {
            if !settings.uses(Effect::Tls) {
                return Err("turning TLS off needs a restart".to_owned());
            }
            settings.tls_settings()
        });
        let watched = Watched::new("upstream".to_owned(), files);
        self.tls_files.push(Arc::clone(&watched));
        let failures = Arc::clone(&self.failures);
        tls.for_service(move |error| {
            failures.note(&error.to_string());
            watched.reload();
        })
    }

    /// Returns the SASL login. A failure reloads it at once, and the TLS files of its token endpoint.
    fn follow_login(&mut self, first: Credentials, file: AccountFile) -> ServiceLogin {
        let endpoint = token_endpoint_tls(&first).map(|tls| {
            client_tls(tls, &file.path, |settings| {
                Ok(settings.token_endpoint_tls_settings())
            })
        });
        let watched = endpoint
            .clone()
            .map(|files| Watched::new("token-endpoint".to_owned(), files));
        self.tls_files.extend(watched.clone());
        let failures = Arc::clone(&self.failures);
        ServiceLogin::new(first, move |reason| {
            failures.note(reason);
            let changed = file.changed_login();
            if let Some(endpoint) = &endpoint
                && let Some(tls) = changed.as_ref().and_then(token_endpoint_tls)
            {
                endpoint.replace(tls);
            }
            if let Some(watched) = &watched {
                watched.reload();
            }
            changed
        })
    }

    /// Returns the TLS files for a node to reload, and logs which of them expire soon.
    pub(super) fn certificates(&self) -> Certificates {
        let mut certificates = Certificates::default();
        for files in &self.tls_files {
            certificates.push(Arc::clone(files));
        }
        certificates
    }

    /// Returns whether all SASL logins or all TLS handshakes have failed for 30 s up to `now`.
    pub(super) fn is_locked_out(&self, now: Instant) -> bool {
        let login = self.client.service_login.as_ref();
        login.is_some_and(|login| login.is_locked_out(now))
            || self.client.tls.as_ref().is_some_and(|tls| tls.is_locked_out(now))
    }

    /// Returns how many SASL logins and TLS handshakes have failed after the first success.
    pub(super) fn login_failures(&self) -> u64 {
        self.failures.count.load(Ordering::Relaxed)
    }
}

/// Follows `tls` with those settings that `select` takes from the properties at `path`.
fn client_tls(tls: Tls, path: &Path, select: fn(&Settings) -> Result<TlsSettings, String>) -> Arc<ClientTls> {
    let path = path.to_owned();
    Arc::new(ClientTls::new(tls, move || {
        client_properties(&path)
            .and_then(|pairs| Properties::parse(&path, pairs))
            .and_then(|properties| select(&properties.settings))
            .map_err(|why| format!("{} (upstream.config): {why}", path.display()))
    }))
}

fn token_endpoint_tls(credentials: &Credentials) -> Option<Tls> {
    match credentials {
        Credentials::Token {
            token: Token::Endpoint(endpoint),
            ..
        } => endpoint.tls(),
        _ => None,
    }
}

#[derive(Default)]
struct LoginFailures {
    count: AtomicU64,
    warned_at: Mutex<Option<Instant>>,
}

impl LoginFailures {
    fn note(&self, reason: &str) {
        self.count.fetch_add(1, Ordering::Relaxed);
        let mut warned_at = lock(&self.warned_at);
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(
                "a login at Kafka has failed, so the node reads upstream.config and its files again: {reason}"
            );
        }
    }
}

/// The file of the service account.
struct AccountFile {
    path: PathBuf,
    /// The properties of the login in use.
    pairs: Mutex<Vec<(String, String)>>,
    /// Why its last read gave no login.
    error: Mutex<Option<String>>,
}

impl AccountFile {
    fn new(path: &Path, pairs: Vec<(String, String)>) -> Self {
        Self {
            path: path.to_owned(),
            pairs: Mutex::new(pairs),
            error: Mutex::default(),
        }
    }

    /// Returns the login if the file has changed. Otherwise the former one stays, with the token that it has cached.
    fn changed_login(&self) -> Option<Credentials> {
        let path = self.path.display();
        let mut error = lock(&self.error);
        let changed = self.read_changes();
        match &changed {
            Ok(Some(_)) => {
                tracing::info!(
                    "a login at Kafka has failed, and {path} has changed; the node uses the new login"
                );
            }
            Err(why) if error.as_ref() != Some(why) => {
                tracing::warn!(
                    "{path} (upstream.config) has changed, and the node keeps the former login: {why}"
                );
            }
            Ok(None) | Err(_) => {}
        }
        *error = changed.as_ref().err().cloned();
        changed.ok().flatten()
    }

    /// Reads the login unless the properties are those in use. One that fails is tried again at the next call: a file
    /// that it names may be replaced later.
    fn read_changes(&self) -> Result<Option<Credentials>, String> {
        let mut known = lock(&self.pairs);
        let pairs = client_properties(&self.path)?;
        if *known == pairs {
            return Ok(None);
        }
        let properties = Properties::parse(&self.path, pairs.clone())?;
        let credentials = properties.settings.credentials()?.ok_or("it has no login")?;
        properties.warn_of_unknown();
        *known = pairs;
        Ok(Some(credentials))
    }
}

struct Properties {
    settings: Settings,
    /// The names that the client does not know.
    unknown: Vec<String>,
}

impl Properties {
    /// Checks the names and values of the file at `path`. Reads no other file.
    fn parse(path: &Path, pairs: Vec<(String, String)>) -> Result<Self, String> {
        let mut settings = Settings::default();
        let mut effects = Vec::new();
        for (name, value) in pairs {
            let effect = settings.set(&name, value.trim(), path.parent().unwrap_or(Path::new("")));
            effects.push((effect.map_err(|why| format!("{name}: {why}"))?, name));
        }
        let mut unknown = Vec::new();
        for (effect, name) in effects {
            match effect {
                Effect::Tls | Effect::Sasl if !settings.uses(effect) => {
                    return Err(format!("{name} has no effect with this security.protocol"));
                }
                Effect::Unknown if name != RACK => unknown.push(name),
                _ => {}
            }
        }
        Ok(Self { settings, unknown })
    }

    fn warn_of_unknown(&self) {
        for name in &self.unknown {
            tracing::warn!("{name:?} in upstream.config has no effect");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_login_is_replaced_only_by_a_changed_and_valid_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let write = |password: &str| {
            let login =
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=";
            std::fs::write(&file, format!("{login}{password}")).unwrap();
        };
        write("first");
        let account = AccountFile::new(file.path(), client_properties(file.path()).unwrap());
        for (written, expected) in [
            ("first", None),
            ("", None),
            ("second", Some("second")),
            ("second", None),
        ] {
            write(written);
            let password = account.changed_login().map(|login| match login {
                Credentials::Password { password, .. } => password.0,
                other => panic!("{other:?}"),
            });
            assert_eq!(password.as_deref(), expected);
        }
    }

    const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tls/tests/fixtures");

    struct Directory(tempfile::TempDir);

    impl Directory {
        fn new() -> Self {
            Self(tempfile::tempdir().unwrap())
        }

        fn copy(&self, fixture: &str, name: &str) {
            std::fs::copy(format!("{FIXTURES}/{fixture}"), self.0.path().join(name)).unwrap();
        }

        fn write_properties(&self, text: &str) -> PathBuf {
            let path = self.0.path().join("account");
            std::fs::write(&path, text).unwrap();
            path
        }
    }

    fn presented(tls: &Tls) -> Vec<u8> {
        let certified = tls.rustls().client_auth_cert_resolver.resolve(&[], &[]);
        certified.unwrap().cert[0].to_vec()
    }

    const TRUST: &str = "security.protocol=SSL\nssl.truststore.location=ca\n";

    #[test]
    fn a_keystore_is_renewed_together_with_its_password() {
        let directory = Directory::new();
        directory.copy("keytool.jks", "ca");
        directory.copy("keytool-p256.pem", "store");
        let properties = format!("{TRUST}ssl.keystore.location=store\n");
        let account = Account::read(&directory.write_properties(&properties)).unwrap();
        let tls = account.client.tls.as_ref().unwrap();
        let files = &account.tls_files[0];
        let first = presented(tls);

        directory.copy("openssl.p12", "store");
        files.reload();
        assert!(files.has_reload_failed());
        assert_eq!(presented(tls), first);

        directory.write_properties(&format!("{properties}ssl.keystore.password=fixture"));
        files.reload();
        assert!(!files.has_reload_failed());
        assert_ne!(presented(tls), first);
    }

    #[test]
    fn properties_that_cannot_apply_do_not_hold_up_a_renewal() {
        for changed in [
            "",
            TRUST,
            "security.protocol=SSL\nssl.keystore.location=missing",
            "security.protocol=SS",
        ] {
            let directory = Directory::new();
            directory.copy("ca.pem", "ca");
            directory.copy("keytool-p256.pem", "store");
            let path = directory.write_properties(&format!("{TRUST}ssl.keystore.location=store"));
            let account = Account::read(&path).unwrap();
            let tls = account.client.tls.as_ref().unwrap();
            let first = presented(tls);

            directory.write_properties(changed);
            directory.copy("v1.pem", "store");
            account.tls_files[0].reload();
            assert_ne!(presented(tls), first, "{changed}");
        }
    }

    /// The checks of the listeners at the start depend on whether the account has an identity.
    #[test]
    fn an_anonymous_account_gains_no_certificate() {
        let directory = Directory::new();
        directory.copy("ca.pem", "ca");
        directory.copy("v1.pem", "store");
        let account = Account::read(&directory.write_properties(TRUST)).unwrap();
        directory.write_properties(&format!("{TRUST}ssl.keystore.location=store"));
        account.tls_files[0].reload();
        assert!(!super::super::config::has_identity(&account.client));
    }

    #[test]
    fn the_files_of_a_token_endpoint_are_reloaded() {
        let directory = Directory::new();
        directory.copy("ca.pem", "ca");
        directory.copy("keytool-p256.pem", "store");
        let path = directory.write_properties(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
             sasl.oauthbearer.token.endpoint.url=https://127.0.0.1:1/unused\n\
             sasl.jaas.config=OAuthBearerLoginModule required clientId=a clientSecret=b \
             ssl.truststore.location=ca ssl.keystore.location=store;",
        );
        let account = Account::read(&path).unwrap();
        let tls = token_endpoint_tls(account.client.credentials.as_ref().unwrap()).unwrap();
        let first = presented(&tls);
        directory.copy("v1.pem", "store");
        let files = &account.tls_files[0];
        assert_eq!(files.name(), "token-endpoint");
        files.reload();
        assert_ne!(presented(&tls), first);
    }
}
