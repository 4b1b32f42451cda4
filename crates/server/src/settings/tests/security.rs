//! No source can ask for security and get plaintext.

use super::*;

const MAP: &str = "listener.security.protocol.map";

/// Returns the same settings as properties, as TOML, as flags, and as each kind of variable.
fn by_every_route(settings: &[(&str, &str)]) -> Vec<Sources> {
    let lines = |line: &dyn Fn(&str, &str) -> String| -> Vec<String> {
        settings.iter().map(|(name, value)| line(name, value)).collect()
    };
    let mut routes = vec![
        sources(
            &format!(
                "node.id:1\n{}",
                lines(&|name, value| format!("{name}={value}")).join("\n")
            ),
            &[],
        ),
        named(
            "broker.toml",
            &lines(&|name, value| format!("{name:?} = {value:?}")).join("\n"),
        ),
        settings.iter().fold(sources("", &[]), |sources, (name, value)| {
            with_flag(sources, name, value)
        }),
    ];
    for prefix in ["KAFKA_", "KAFKA_CFG_", "ANABRANCH_"] {
        let env = lines(&|name, value| format!("{prefix}{}={value}", name.to_uppercase().replace('.', "_")));
        routes.push(sources("", &env.iter().map(String::as_str).collect::<Vec<_>>()));
    }
    routes
}

const KEYSTORE: (&str, &str) = ("ssl.keystore.location", "/k.pem");

/// Returns the protocol of each listener, as the server gets it.
fn protocols(resolved: &Resolved) -> String {
    let config = resolved.settings.config();
    let protocol = |index| {
        config
            .security
            .listeners
            .get(&index)
            .cloned()
            .unwrap_or_default()
            .protocol()
    };
    (0..config.listeners.len())
        .map(protocol)
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn a_listener_gets_the_protocol_of_its_name_or_of_the_map() {
    let external = ("listeners", "EXTERNAL://:1");
    let cases: &[(&[(&str, &str)], &str)] = &[
        (&[("listeners", "SSL://:1"), KEYSTORE], "SSL"),
        (
            &[("listeners", "CONTROLLER://:3,PLAINTEXT://:1,sasl_plaintext://:2")],
            "PLAINTEXT SASL_PLAINTEXT",
        ),
        (&[external, (MAP, "EXTERNAL:SASL_SSL"), KEYSTORE], "SASL_SSL"),
        (&[external, (MAP, "A:PLAINTEXT, external : ssl"), KEYSTORE], "SSL"),
        (
            &[(MAP, "PLAINTEXT:SSL"), KEYSTORE, ("ssl.keystore.type", "PEM")],
            "SSL",
        ),
        (
            &[
                ("listeners", "Q://:1"),
                ("controller.listener.names", "Q"),
                (MAP, "Q:SASL_PLAINTEXT"),
            ],
            "SASL_PLAINTEXT",
        ),
        (
            &[
                ("listeners", "SASL_PLAINTEXT://:1"),
                ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
                ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256"),
                (
                    "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config",
                    "x.ScramLoginModule required;",
                ),
            ],
            "SASL_PLAINTEXT",
        ),
    ];
    for (settings, expected) in cases {
        for sources in by_every_route(settings) {
            assert_eq!(protocols(&accepted(&sources)), *expected, "{sources:?}");
        }
    }
}

#[test]
fn a_listener_has_its_own_settings_before_the_brokers() {
    for sources in by_every_route(&[
        ("listeners", "SSL://:1,SASL_SSL://:2,B://:3"),
        (MAP, "B:SASL_SSL"),
        KEYSTORE,
        ("ssl.truststore.location", "/ca.pem"),
        ("ssl.client.auth", "required"),
        ("listener.name.b.ssl.client.auth", "requested"),
        ("listener.name.sasl_ssl.ssl.keystore.location", "/other.pem"),
        ("listener.name.sasl_ssl.sasl.enabled.mechanisms", "PLAIN"),
    ]) {
        let resolved = accepted(&sources);
        assert_warns(&resolved, "does not apply to the SASL_SSL listener SASL_SSL");
        let listeners = resolved.settings.config().security.listeners.into_values();
        let summary = listeners.map(|one| {
            let (tls, mechanisms) = (one.tls.unwrap(), one.sasl.map_or(0, |sasl| sasl.mechanisms.len()));
            format!(
                "{} {:?} {mechanisms}",
                tls.keystore.unwrap().display(),
                tls.client_auth
            )
        });
        assert_eq!(
            summary.collect::<Vec<_>>(),
            ["/k.pem Required 0", "/other.pem None 1", "/k.pem Requested 2"]
        );
    }
}

#[test]
fn security_that_would_not_be_served_prevents_the_start() {
    let external = ("listeners", "EXTERNAL://:1");
    let (ssl, sasl_ssl) = (("listeners", "SSL://:1"), ("listeners", "SASL_SSL://:1"));
    let cases: &[(&[(&str, &str)], &str)] = &[
        (&[ssl], "needs ssl.keystore.location"),
        (&[("listeners", "EXTERNAL_SSL://:1")], "suggests security"),
        (&[external, (MAP, "EXTERNAL:TLS")], "is mapped to TLS"),
        (
            &[external, (MAP, "EXTERNAL:SSL,EXTERNAL:PLAINTEXT")],
            "SSL and PLAINTEXT",
        ),
        (&[external, (MAP, "EXTERNL:SSL")], "the map lacks"),
        (&[external, (MAP, "EXTERNAL=SSL")], "the map lacks"),
        (&[external, (MAP, "A:PLAINTEXT;EXTERNAL:SSL")], "the map lacks"),
        (
            &[
                ("listeners", "PLAINTEXT://:1"),
                ("advertised.listeners", "SASL_SSL://a:1"),
            ],
            "SASL_SSL is not opened",
        ),
        (
            &[ssl, KEYSTORE, ("ssl.client.auth", "required")],
            "needs ssl.truststore.location",
        ),
        (&[ssl, KEYSTORE, ("ssl.client.auth", "requierd")], "is not one of"),
        (
            &[ssl, KEYSTORE, ("listener.name.sll.ssl.client.auth", "required")],
            "applies to no listener",
        ),
        (
            &[sasl_ssl, KEYSTORE, ("ssl.client.auth", "required")],
            "follows only",
        ),
        (
            &[ssl, KEYSTORE, ("ssl.keystore.type", "JKS")],
            "only unencrypted PEM",
        ),
        (
            &[ssl, KEYSTORE, ("ssl.enabled.protocols", "TLSv1.1")],
            "list TLSv1.2",
        ),
        (
            &[ssl, KEYSTORE, ("sasl.enabled.mechanisms", "PLAIN")],
            "applies to no listener",
        ),
        (
            &[sasl_ssl, KEYSTORE, ("sasl.enabled.mechanisms", "PLAIN,GSSAPI")],
            "\"GSSAPI\" is not supported",
        ),
        (
            &[
                sasl_ssl,
                KEYSTORE,
                ("listener.name.sasl_ssl.plain.connections.max.reauth.ms", "9"),
            ],
            "applies to no",
        ),
        (
            &[
                sasl_ssl,
                KEYSTORE,
                (
                    "listener.name.sasl_ssl.plain.sasl.jaas.config",
                    "PlainLoginModule user_a=b",
                ),
            ],
            "sasl.initial.users.file",
        ),
    ];
    for (settings, why) in cases {
        for sources in by_every_route(settings) {
            assert_rejected(&sources, why);
        }
    }
}

#[test]
fn acls_are_turned_on_by_kafkas_settings_only() {
    for sources in by_every_route(&[
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:a; User:CN=b,O=c"),
        ("allow.everyone.if.no.acl.found", "false"),
        ("admin.tls", "true"),
        KEYSTORE,
    ]) {
        let security = accepted(&sources).settings.config().security;
        let settings = security.authorizer.unwrap();
        assert_eq!(Vec::from_iter(settings.super_users), ["User:CN=b,O=c", "User:a"]);
        assert!(!settings.allow_without_acl && security.http_tls.is_some());
    }
    for sources in by_every_route(&[("authorizer.class.name", "com.example.Authorizer")]) {
        assert_rejected(&sources, "the broker loads none");
    }
}

#[test]
fn what_is_open_beyond_this_machine_is_named() {
    let open = |file: &str| {
        let exposures = accepted(&sources(file, &[])).settings.exposures();
        exposures
            .into_iter()
            .map(|one| one.problem)
            .collect::<Vec<_>>()
            .join("; ")
    };
    assert_eq!(open("node.id=1"), "");
    assert_eq!(open("listeners=PLAINTEXT://:1"), "");
    assert!(open("listeners=:1").contains("delete everything"));
    assert!(open("http=:1").contains("can read all messages"));
    let plain = open("listeners=SASL_PLAINTEXT://:1\nsasl.enabled.mechanisms=PLAIN");
    assert!(
        plain.contains("passwords unencrypted") && !plain.contains("HTTP"),
        "{plain}"
    );
    let with_logins = open("listeners=SASL_PLAINTEXT://:1\nhttp=:2");
    assert!(
        with_logins.contains("unencrypted at the HTTP port") && !with_logins.contains("no login"),
        "{with_logins}"
    );
}

#[test]
fn a_security_setting_prevents_the_start_and_its_value_is_not_shown() {
    for setting in [
        ("authorizer.zookeeper.url", "hunter2"),
        ("super.users", "User:hunter2"),
        ("allow.everyone.if.no.acl.found", "false"),
        ("ssl.keystore.password", "hunter2"),
        ("ssl.client.auth", "required"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.external.plain.sasl.jaas.config", "hunter2"),
        ("listener.name.external.ssl.keystore.location", "hunter2"),
        ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
        ("inter.broker.listener.name", "SSL"),
        ("client.passwords", "hunter2"),
        ("client.passwords.file", "hunter2"),
        ("tls.type", "PEM"),
        ("listener", "SASL_SSL://:1"),
    ] {
        for sources in by_every_route(&[setting]) {
            assert_rejected(&sources, &format!("{} asks for", setting.0));
            assert!(!resolve(&sources).unwrap_err().to_string().contains("hunter2"));
        }
    }
    assert_rejected(&sources("", &["ALLOW_PLAINTEXT_LISTENER=no"]), "asks for");
}

#[test]
fn the_variables_of_a_client_are_named_and_do_not_prevent_the_start() {
    for variable in [
        "KAFKA_SASL_PASSWORD=hunter2",
        "KAFKA_SASL_JAAS_CONFIG=hunter2",
        "KAFKA_SSL_CA_LOCATION=/hunter2",
        "KAFKA_SSL_TRUSTSTORE_LOCATION=/hunter2",
        "KAFKA_SECURITY_PROTOCOL=SASL_SSL",
        "KAFKA_OPTS=-Djava.security.auth.login.config=/hunter2",
    ] {
        let warnings = accepted(&sources("", &[variable])).warnings.join("\n");
        let (name, _) = variable.split_once('=').unwrap();
        assert!(
            warnings.contains(name) && !warnings.contains("hunter2"),
            "{warnings}"
        );
    }
}

#[test]
fn what_asks_for_no_security_starts() {
    let cases: &[&[(&str, &str)]] = &[
        &[(MAP, "PLAINTEXT:PLAINTEXT,SSL:SSL,EXTERNAL:SASL_SSL")],
        &[("listeners", "A://:1"), (MAP, "PLAINTEXT:PLAINTEXT,SSL:SSL")],
        &[("listeners", "A://:1"), (MAP, "\"A:PLAINTEXT\"")],
        &[("listeners", "A://:1,CONTROLLER://:2"), (MAP, "CONTROLLER:SSL")],
        &[
            ("listeners", "BEHIND_TLS://:1,NO_SSL://:2"),
            (MAP, "BEHIND_TLS:PLAINTEXT"),
        ],
        &[
            ("authorizer.class.name", ""),
            ("allow.everyone.if.no.acl.found", "true"),
        ],
        &[
            ("ssl.client.auth", "none"),
            ("ssl.endpoint.identification.algorithm", ""),
        ],
        &[
            ("security.inter.broker.protocol", "PLAINTEXT"),
            ("zookeeper.ssl.client.enable", "true"),
        ],
    ];
    for sources in cases.iter().flat_map(|settings| by_every_route(settings)) {
        accepted(&sources);
    }
}

#[test]
fn only_a_stronger_source_withdraws_a_demand_and_only_by_name() {
    let secured = || sources("listeners=A://:1\nlistener.security.protocol.map=A:SSL", &[]);
    accepted(&with_flag(secured(), MAP, "A:PLAINTEXT"));
    assert_rejected(&with_flag(secured(), MAP, "B:PLAINTEXT"), "A has TLS");
    assert_rejected(&with_flag(secured(), "listen", "127.0.0.1:1"), "A is not opened");
    accepted(&sources(
        "authorizer.class.name=Acls",
        &["KAFKA_AUTHORIZER_CLASS_NAME="],
    ));
    let both = [
        "KAFKA_CFG_AUTHORIZER_CLASS_NAME=Acls",
        "KAFKA_AUTHORIZER_CLASS_NAME=",
    ];
    assert_rejected(&sources("", &both), "asks for ACLs");
}

#[test]
fn oauthbearer_takes_kafkas_settings_and_needs_keys_an_issuer_and_an_audience() {
    let lines = [
        "listeners=SASL_PLAINTEXT://127.0.0.1:1",
        "sasl.enabled.mechanisms=OAUTHBEARER",
        "listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer.jwks.endpoint.url=file:/keys.json",
        "listener.name.sasl_plaintext.sasl.oauthbearer.expected.issuer=issuer",
        "sasl.oauthbearer.expected.audience=a,b",
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=\
         org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
        "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=\
         org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    ];
    let without = |left_out: &str| {
        let lines = Vec::from_iter(lines.into_iter().filter(|line| *line != left_out));
        resolve(&sources(&lines.join("\n"), &[])).map_err(|errors| format!("{errors:?}"))
    };
    let config = without("").unwrap().settings.config();
    let oauth = &config.security.listeners[&0].sasl.as_ref().unwrap().oauth;
    assert_eq!(
        (oauth.issuer.as_deref(), oauth.audiences.len()),
        (Some("issuer"), 2)
    );
    for line in &lines[1..5] {
        assert!(without(line).err().unwrap().contains("OAUTHBEARER"), "{line}");
    }
}
