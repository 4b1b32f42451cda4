//! The settings of TLS, SASL and ACLs: a part of the table of settings.

use std::path::PathBuf;

use super::item::{Item, Kind};
use super::value::format_duration_ms;
use crate::security::{ClientAuth, SaslMechanism};

const PROTOCOLS: [&str; 2] = ["TLSv1.2", "TLSv1.3"];

const UNKNOWN_AUTHORIZER: &str =
    "it asks for ACLs by a Java class, and the broker loads none; write StandardAuthorizer";

pub(super) fn path(item: &Item, texts: &[String]) -> Result<Option<PathBuf>, String> {
    let text = item.one(texts)?;
    Ok((text != "none").then(|| text.into()))
}

pub(super) fn path_text(path: Option<&PathBuf>) -> String {
    path.map_or_else(|| "none".to_owned(), |path| path.display().to_string())
}

/// Splits lists at their commas.
pub(super) fn words(texts: &[String]) -> Vec<String> {
    let words = texts.iter().flat_map(|text| text.split(',')).map(str::trim);
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

fn client_auth_name(client_auth: &ClientAuth) -> &'static str {
    match client_auth {
        ClientAuth::None => "none",
        ClientAuth::Requested => "requested",
        ClientAuth::Required => "required",
    }
}

pub(super) const KEYSTORE: Item = Item {
    name: "ssl.keystore.location",
    flag: None,
    kafka_names: &[],
    kind: Kind::Path,
    default: "none",
    summary: "PEM file with the certificate chain and private key of SSL and SASL_SSL listeners",
    details: "The broker's certificate comes first, and the key is not encrypted. All TLS files are read again every 30 s \
              and on SIGHUP. Every ssl.*, sasl.oauthbearer.* and sasl.enabled.mechanisms setting can be given for one listener, after \
              listener.name.NAME.",
    set: |settings, item, texts| path(item, texts).map(|path| settings.tls.keystore = path),
    get: |settings| path_text(settings.tls.keystore.as_ref()),
};

pub(super) const KEY: Item = Item {
    name: "ssl.keystore.key.location",
    summary: "PEM file with the private key, if the keystore has only certificates",
    details: "For tls.key of a Kubernetes Secret, say. Kafka has no such setting.",
    set: |settings, item, texts| path(item, texts).map(|path| settings.tls.key = path),
    get: |settings| path_text(settings.tls.key.as_ref()),
    ..KEYSTORE
};

pub(super) const TRUSTSTORE: Item = Item {
    name: "ssl.truststore.location",
    summary: "PEM file with the CAs of client certificates",
    details: "Required by ssl.client.auth. The system's CAs are never trusted.",
    set: |settings, item, texts| path(item, texts).map(|path| settings.tls.truststore = path),
    get: |settings| path_text(settings.tls.truststore.as_ref()),
    ..KEYSTORE
};

pub(super) const REVOCATION_LISTS: Item = Item {
    name: "ssl.truststore.crl.location",
    summary: "PEM file with revocation lists for client certificates",
    details: "It needs a list from every CA that issues client certificates; a certificate without one is rejected. Kafka \
              has no such setting.",
    set: |settings, item, texts| path(item, texts).map(|path| settings.tls.revocation_lists = path),
    get: |settings| path_text(settings.tls.revocation_lists.as_ref()),
    ..KEYSTORE
};

pub(super) const CLIENT_AUTH: Item = Item {
    name: "ssl.client.auth",
    kind: Kind::OneOf(&["none", "requested", "required"]),
    summary: "whether clients of SSL listeners present a certificate",
    details: "A client without one is User:ANONYMOUS. As in Kafka, a SASL_SSL listener follows only \
              listener.name.NAME.ssl.client.auth.",
    set: |settings, item, texts| {
        let all = [ClientAuth::None, ClientAuth::Requested, ClientAuth::Required];
        settings.tls.client_auth = item.choose(texts, &all, client_auth_name)?;
        Ok(())
    },
    get: |settings| client_auth_name(&settings.tls.client_auth).to_owned(),
    ..KEYSTORE
};

pub(super) const PRINCIPAL_RULES: Item = Item {
    name: "ssl.principal.mapping.rules",
    kind: Kind::Text,
    default: "DEFAULT",
    summary: "rules that turn the subject of a client certificate into a user name",
    details: "Kafka's syntax: `RULE:^CN=([^,]*).*$/$1/L,DEFAULT`. The first rule that matches the whole subject counts; \
              without one the connection is closed. Patterns cannot have look-around or backreferences.",
    set: |settings, _, texts| {
        texts
            .join(",")
            .parse()
            .map(|rules| settings.tls.principal_rules = rules)
    },
    get: |settings| settings.tls.principal_rules.to_string(),
    ..KEYSTORE
};

pub(super) const ENABLED_PROTOCOLS: Item = Item {
    name: "ssl.enabled.protocols",
    kind: Kind::Text,
    default: "TLSv1.2,TLSv1.3",
    summary: "TLS versions that clients may use",
    details: "Older versions may be listed, and are never served.",
    set: |settings, _, texts| {
        let words = words(texts);
        let is_listed = |name: &&str| words.iter().any(|word| word.eq_ignore_ascii_case(name));
        settings.tls.protocols = PROTOCOLS
            .into_iter()
            .filter(is_listed)
            .map(str::to_owned)
            .collect();
        match settings.tls.protocols.is_empty() {
            true => Err("list TLSv1.2, TLSv1.3 or both".to_owned()),
            false => Ok(()),
        }
    },
    get: |settings| settings.tls.protocols.join(","),
    ..KEYSTORE
};

pub(super) const CIPHER_SUITES: Item = Item {
    name: "ssl.cipher.suites",
    kind: Kind::Text,
    default: "all",
    summary: "cipher suites that clients may use, by their IANA names",
    details: "The broker has AES-GCM and ChaCha20-Poly1305, in TLS 1.2 with ECDHE only. Other suites may be listed, and are \
              never served.",
    set: |settings, _, texts| {
        settings.tls.cipher_suites = Some(words(texts))
            .filter(|words| words != &["all"])
            .unwrap_or_default();
        Ok(())
    },
    get: |settings| match settings.tls.cipher_suites.as_slice() {
        [] => "all".to_owned(),
        suites => suites.join(","),
    },
    ..KEYSTORE
};

pub(super) const MECHANISMS: Item = Item {
    name: "sasl.enabled.mechanisms",
    kind: Kind::Text,
    default: "SCRAM-SHA-256,SCRAM-SHA-512",
    summary: "mechanisms of SASL_SSL and SASL_PLAINTEXT listeners",
    details: "SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and PLAIN. PLAIN checks the password against the user's SCRAM credential; on \
              SASL_PLAINTEXT it sends the password unencrypted.",
    set: |settings, _, texts| {
        let find = |word: String| {
            let found = SaslMechanism::ALL
                .into_iter()
                .find(|one| one.name().eq_ignore_ascii_case(&word));
            found.ok_or(format!(
                "{word:?} is not supported; there are SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and PLAIN"
            ))
        };
        settings.sasl.mechanisms = words(texts).into_iter().map(find).collect::<Result<_, _>>()?;
        match settings.sasl.mechanisms.is_empty() {
            true => Err("list at least one mechanism".to_owned()),
            false => Ok(()),
        }
    },
    get: |settings| {
        let names: Vec<_> = settings.sasl.mechanisms.iter().map(|one| one.name()).collect();
        names.join(",")
    },
    ..KEYSTORE
};

pub(super) const INITIAL_USERS: Item = Item {
    name: "sasl.initial.users.file",
    summary: "file of NAME=PASSWORD lines with the first users",
    details: "Read only at a start that finds no user, so it can be removed afterwards, and editing it changes no password. \
              Kafka has no such setting.",
    set: |settings, item, texts| {
        path(item, texts).map(|path| settings.server.security.initial_users_file = path)
    },
    get: |settings| path_text(settings.server.security.initial_users_file.as_ref()),
    ..KEYSTORE
};

pub(super) const SESSION_LIFETIME: Item = Item {
    name: "connections.max.reauth.ms",
    kind: Kind::DurationMs(0, i64::MAX as u64),
    default: "0",
    summary: "how long a SASL login lasts; 0 is as long as the connection",
    details: "A client logs in again on the same connection before that (KIP-368). One that does not is disconnected at its \
              next request.",
    set: |settings, item, texts| {
        item.duration(texts)
            .map(|time| settings.sasl.session_lifetime = time)
    },
    get: |settings| {
        format_duration_ms(u64::try_from(settings.sasl.session_lifetime.as_millis()).unwrap_or(u64::MAX))
    },
    ..KEYSTORE
};

pub(super) const AUTHORIZER: Item = Item {
    name: "authorizer.class.name",
    kind: Kind::Text,
    summary: "StandardAuthorizer turns ACLs on, for Kafka clients and the HTTP port",
    details: "The full names of Kafka's StandardAuthorizer and AclAuthorizer do the same; other classes are rejected. A \
              client may then do only what an ACL allows, unless it is in super.users.",
    set: |settings, item, texts| {
        settings.server.security.authorizer = match item.one(texts)? {
            "none" => None,
            "StandardAuthorizer"
            | "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
            | "kafka.security.authorizer.AclAuthorizer" => Some(settings.authorizer.clone()),
            _ => return Err(UNKNOWN_AUTHORIZER.to_owned()),
        };
        Ok(())
    },
    get: |settings| {
        settings
            .server
            .security
            .authorizer
            .as_ref()
            .map_or("none", |_| "StandardAuthorizer")
            .to_owned()
    },
    ..KEYSTORE
};

pub(super) const SUPER_USERS: Item = Item {
    name: "super.users",
    kind: Kind::Text,
    summary: "principals that may do everything, whatever the ACLs say",
    details: "Separated by semicolons: `User:admin;User:CN=ops,O=Example`.",
    set: |settings, _, texts| {
        let all = texts.iter().flat_map(|text| text.split(';')).map(str::trim);
        let all = all.filter(|one| !one.is_empty() && *one != "none");
        settings.authorizer.super_users = all.map(str::to_owned).collect();
        match settings
            .authorizer
            .super_users
            .iter()
            .all(|one| one.starts_with("User:"))
        {
            true => Ok(()),
            false => Err("a principal is written User:NAME".to_owned()),
        }
    },
    get: |settings| match Vec::from_iter(settings.authorizer.super_users.iter().cloned()).as_slice() {
        [] => "none".to_owned(),
        all => all.join(";"),
    },
    ..KEYSTORE
};

pub(super) const ALLOW_WITHOUT_ACL: Item = Item {
    name: "allow.everyone.if.no.acl.found",
    kind: Kind::Bool,
    summary: "whether a resource without any ACL is open to every client; unset, it is not",
    details: "That includes the cluster: until it has an ACL, every client can change ACLs and passwords. An explicit false \
              asks for ACLs, so it needs authorizer.class.name.",
    set: |settings, item, texts| {
        settings.authorizer.allow_without_acl = item.one(texts)? != "none" && item.boolean(texts)?;
        Ok(())
    },
    get: |settings| match (
        settings.authorizer.allow_without_acl,
        &settings.server.security.authorizer,
    ) {
        (false, None) => "none".to_owned(),
        (is_open, _) => is_open.to_string(),
    },
    ..KEYSTORE
};

pub(super) const DISABLE_ACLS: Item = Item {
    name: "acls.disable",
    kind: Kind::Bool,
    default: "false",
    summary: "confirms a start without authorizer.class.name on a data directory that had ACLs on",
    details: "Without it such a start is rejected, so that a lost configuration file opens nothing. It is needed once. The \
              rules are kept, and apply again when ACLs are turned on.",
    set: |settings, item, texts| {
        item.boolean(texts)
            .map(|may| settings.server.security.may_disable_acls = may)
    },
    get: |settings| settings.server.security.may_disable_acls.to_string(),
    ..KEYSTORE
};

pub(super) const HTTP_TLS: Item = Item {
    name: "admin.tls",
    summary: "whether the HTTP port speaks HTTPS",
    details: "It takes the ssl.* settings like an SSL listener named HTTP.",
    set: |settings, item, texts| item.boolean(texts).map(|has_tls| settings.http_tls = has_tls),
    get: |settings| settings.http_tls.to_string(),
    ..DISABLE_ACLS
};

pub(super) const OPEN_METRICS: Item = Item {
    name: "admin.metrics.open",
    summary: "whether /metrics needs no login although the HTTP port does",
    details: "The metrics have the names of topics, groups and members, and no records.",
    set: |settings, item, texts| {
        item.boolean(texts)
            .map(|is_open| settings.server.security.opens_metrics = is_open)
    },
    get: |settings| settings.server.security.opens_metrics.to_string(),
    ..DISABLE_ACLS
};
