//! OAUTHBEARER: keeps the keys of each issuer, and reads them again when a login finds them old or lacking.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anabranch_core::limits::{JWKS_GRACE_MS, JWKS_RETRY_MS, JWKS_TIMEOUT_MS};

use super::jwt;
use super::key_set::{Key, KeySet};
use super::{OAuthConfig, SaslMechanism, SecurityConfig};

/// The issuers of all listeners. Listeners with the same settings share one.
#[derive(Default)]
pub(crate) struct Issuers(Mutex<Vec<Arc<Issuer>>>);

impl Issuers {
    /// Begins to read the keys, so that a wrong source is logged at the start. It stops only this mechanism.
    pub(crate) fn start(&self, config: &SecurityConfig) {
        let listeners = config
            .listeners
            .values()
            .filter_map(|listener| listener.sasl.as_ref());
        for sasl in listeners.filter(|sasl| sasl.mechanisms.contains(&SaslMechanism::OAuthBearer)) {
            tokio::spawn(self.of(&sasl.oauth).refresh(None));
        }
    }

    pub(crate) fn of(&self, config: &OAuthConfig) -> Arc<Issuer> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = all.iter().find(|one| one.config == *config) {
            return Arc::clone(known);
        }
        let issuer = Arc::new(Issuer {
            config: config.clone(),
            cache: Mutex::default(),
            reading: tokio::sync::Mutex::default(),
        });
        all.push(Arc::clone(&issuer));
        issuer
    }
}

pub(crate) struct Issuer {
    config: OAuthConfig,
    cache: Mutex<Cache>,
    /// Held by the one task that reads the keys.
    reading: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Cache {
    /// The keys, and when they were read.
    keys: Option<(Arc<[Key]>, Instant)>,
    /// When the last attempt to read them ended.
    attempted: Option<Instant>,
    has_failed: bool,
}

impl Cache {
    /// Returns the keys if they are younger than `age_max`.
    fn keys(&self, now: Instant, age_max: Duration) -> Option<&Arc<[Key]>> {
        let (keys, read) = self.keys.as_ref()?;
        (now.duration_since(*read) < age_max).then_some(keys)
    }

    fn has(&self, now: Instant, age_max: Duration, id: Option<&str>) -> bool {
        self.keys(now, age_max)
            .is_some_and(|keys| keys.iter().any(|key| key.has_id(id)))
    }

    /// Returns whether the keys are to be read for a token with this key id. Strangers choose that id, hence the pause.
    fn is_due(&self, now: Instant, refresh: Duration, id: Option<&str>) -> bool {
        let pause = refresh.min(Duration::from_millis(JWKS_RETRY_MS));
        !self.has(now, refresh, id) && self.attempted.is_none_or(|at| now.duration_since(at) >= pause)
    }
}

impl Issuer {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the user name of a valid token, and the time until it expires. The error is for the log.
    pub(crate) async fn check(self: Arc<Self>, token: &str) -> Result<(String, Duration), String> {
        let id = jwt::key_id(token)?;
        let age_max = self
            .config
            .refresh
            .saturating_add(Duration::from_millis(JWKS_GRACE_MS));
        let (is_due, uses_old_keys) = {
            let (cache, now) = (self.cache(), Instant::now());
            let uses_old_keys = cache.has_failed && cache.has(now, age_max, id.as_deref());
            (
                cache.is_due(now, self.config.refresh, id.as_deref()),
                uses_old_keys,
            )
        };
        if is_due {
            // A task of its own, which outlives a client that gives up.
            let refreshed = tokio::spawn(Arc::clone(&self).refresh(id));
            if !uses_old_keys {
                let _ = tokio::time::timeout(Duration::from_millis(JWKS_TIMEOUT_MS), refreshed).await;
            }
        }
        let keys = self.cache().keys(Instant::now(), age_max).cloned();
        jwt::check(
            token,
            &keys.ok_or("the keys of OAUTHBEARER could not be read")?,
            &self.config,
        )
    }

    async fn refresh(self: Arc<Self>, id: Option<String>) {
        let _turn = self.reading.lock().await;
        let is_due = self
            .cache()
            .is_due(Instant::now(), self.config.refresh, id.as_deref());
        let Some(url) = self.config.keys.as_ref().filter(|_| is_due) else {
            return;
        };
        let (source, truststore) = (url.clone(), self.config.truststore.clone());
        let read = tokio::task::spawn_blocking(move || KeySet::parse(&source.read(truststore.as_deref())?));
        let read = read.await.unwrap_or_else(|error| Err(error.to_string()));
        let read = read.map(|KeySet { keys, unusable }| {
            if !unusable.is_empty() {
                tracing::warn!(
                    count = unusable.len(),
                    "{url} has keys that are not used: {:.1000}",
                    unusable.join(". ")
                );
            }
            keys
        });
        match &read {
            Ok(keys) if keys.is_empty() => {
                tracing::error!("{url} has no usable key for signatures");
            }
            Ok(keys) => tracing::debug!(keys = keys.len(), "read the keys of OAUTHBEARER from {url}"),
            Err(why) => tracing::error!("cannot read the keys of OAUTHBEARER from {url}: {why}"),
        }
        let (mut cache, now) = (self.cache(), Instant::now());
        (cache.attempted, cache.has_failed) = (Some(now), read.is_err());
        if let Ok(keys) = read {
            cache.keys = Some((keys.into(), now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_when_they_are_old_or_lacking_but_not_at_every_strangers_wish() {
        let keys = KeySet::parse(br#"{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"known","x":"AQAB"}]}"#)
            .unwrap()
            .keys;
        let (read, refresh) = (Instant::now(), Duration::from_secs(3_600));
        assert!(Cache::default().is_due(read, refresh, None));
        let cache = Cache {
            keys: Some((keys.into(), read)),
            attempted: Some(read),
            has_failed: false,
        };
        let is_due = |after_s, id| cache.is_due(read + Duration::from_secs(after_s), refresh, Some(id));
        assert_eq!([is_due(9, "new"), is_due(10, "new")], [false, true]);
        assert_eq!([is_due(3_599, "known"), is_due(3_600, "known")], [false, true]);
    }
}
