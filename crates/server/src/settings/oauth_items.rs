//! The settings of OAUTHBEARER: a part of the table of settings.

use super::item::{Item, Kind};
use super::security_items::{KEYSTORE, path, path_text, words};
use super::value::format_duration_ms;

fn optional(item: &Item, texts: &[String]) -> Result<Option<String>, String> {
    item.one(texts)
        .map(|text| (text != "none").then(|| text.to_owned()))
}

fn or_none(text: String) -> String {
    if text.is_empty() { "none".to_owned() } else { text }
}

pub(super) const KEYS: Item = Item {
    name: "sasl.oauthbearer.jwks.endpoint.url",
    kind: Kind::Text,
    summary: "where the public keys of the token issuer are; OAUTHBEARER needs it",
    details: "`https://HOST/PATH` or `file:/PATH`; `http` only for this machine. The broker follows no redirect and uses no proxy.",
    set: |settings, item, texts| {
        settings.sasl.oauth.keys = optional(item, texts)?.map(|url| url.parse()).transpose()?;
        Ok(())
    },
    get: |settings| or_none(settings.sasl.oauth.keys.iter().map(ToString::to_string).collect()),
    ..KEYSTORE
};

pub(super) const TRUSTSTORE: Item = Item {
    name: "sasl.oauthbearer.jwks.truststore.location",
    summary: "PEM file with the CAs of that server, instead of those of the operating system",
    details: "Kafka has no such setting.",
    set: |settings, item, texts| path(item, texts).map(|path| settings.sasl.oauth.truststore = path),
    get: |settings| path_text(settings.sasl.oauth.truststore.as_ref()),
    ..KEYSTORE
};

pub(super) const REFRESH: Item = Item {
    name: "sasl.oauthbearer.jwks.endpoint.refresh.ms",
    kind: Kind::DurationMs(1_000, i64::MAX as u64),
    default: "1h",
    summary: "how old the keys may be before a login has them read again",
    details: "A token with an unknown key has them read earlier.",
    set: |settings, item, texts| {
        item.duration(texts)
            .map(|time| settings.sasl.oauth.refresh = time)
    },
    get: |settings| {
        format_duration_ms(u64::try_from(settings.sasl.oauth.refresh.as_millis()).unwrap_or(u64::MAX))
    },
    ..KEYSTORE
};

pub(super) const ISSUER: Item = Item {
    name: "sasl.oauthbearer.expected.issuer",
    kind: Kind::Text,
    summary: "the claim iss that a token must have; OAUTHBEARER needs it",
    details: "It is compared exactly.",
    set: |settings, item, texts| optional(item, texts).map(|issuer| settings.sasl.oauth.issuer = issuer),
    get: |settings| or_none(settings.sasl.oauth.issuer.clone().unwrap_or_default()),
    ..KEYSTORE
};

pub(super) const AUDIENCE: Item = Item {
    name: "sasl.oauthbearer.expected.audience",
    kind: Kind::Text,
    summary: "values of which the claim aud of a token must have one; OAUTHBEARER needs it",
    details: "Separated by commas. It keeps out the tokens that the issuer made for other services.",
    set: |settings, _, texts| {
        settings.sasl.oauth.audiences = Some(words(texts))
            .filter(|words| words != &["none"])
            .unwrap_or_default();
        Ok(())
    },
    get: |settings| or_none(settings.sasl.oauth.audiences.join(",")),
    ..KEYSTORE
};

pub(super) const USER_CLAIM: Item = Item {
    name: "sasl.oauthbearer.sub.claim.name",
    kind: Kind::Text,
    default: "sub",
    summary: "the claim of a token that has the user name",
    details: "Choose one that users cannot edit at the issuer.",
    set: |settings, item, texts| {
        item.one(texts)
            .map(|claim| settings.sasl.oauth.user_claim = claim.to_owned())
    },
    get: |settings| settings.sasl.oauth.user_claim.clone(),
    ..KEYSTORE
};

pub(super) const USER_PREFIX: Item = Item {
    name: "sasl.oauthbearer.principal.prefix",
    kind: Kind::Text,
    summary: "text that is put before the user name of a token",
    details: "Without it a token for `admin` is the same principal as the SCRAM user `admin`. Kafka has no such setting.",
    set: |settings, item, texts| {
        optional(item, texts).map(|prefix| settings.sasl.oauth.user_prefix = prefix.unwrap_or_default())
    },
    get: |settings| or_none(settings.sasl.oauth.user_prefix.clone()),
    ..KEYSTORE
};

pub(super) const CLOCK_SKEW: Item = Item {
    name: "sasl.oauthbearer.clock.skew.seconds",
    kind: Kind::Count(0, 3_600),
    default: "30",
    summary: "seconds by which the clock of the issuer may differ",
    details: "It applies to the claims exp and nbf.",
    set: |settings, item, texts| {
        item.count(texts)
            .map(|seconds| settings.sasl.oauth.clock_skew_s = seconds)
    },
    get: |settings| settings.sasl.oauth.clock_skew_s.to_string(),
    ..KEYSTORE
};
