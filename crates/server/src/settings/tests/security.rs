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

#[test]
fn a_secured_listener_prevents_the_start() {
    let external = ("listeners", "EXTERNAL://:1");
    let cases: &[&[(&str, &str)]] = &[
        &[("listeners", "SSL://:1")],
        &[("listeners", "PLAINTEXT://:1,sasl_plaintext://:2")],
        &[("advertised.listeners", "SASL_SSL://a:1")],
        &[("listeners", "EXTERNAL_SSL://:1")],
        &[external, (MAP, "EXTERNAL:SASL_SSL")],
        &[external, (MAP, "A:PLAINTEXT, external : ssl")],
        &[external, (MAP, "EXTERNAL:SASL_PLAINTEXT")],
        &[external, (MAP, "EXTERNAL:SSL,EXTERNAL:PLAINTEXT")],
        &[external, (MAP, "EXTERNL:SSL")],
        &[external, (MAP, "EXTERNAL=SSL")],
        &[external, (MAP, "A:PLAINTEXT;EXTERNAL:SSL")],
        &[(MAP, "PLAINTEXT:SSL")],
        &[
            ("advertised.listeners", "EXTERNAL://a:1"),
            (MAP, "EXTERNAL:SSL,PLAINTEXT:PLAINTEXT"),
        ],
        &[
            ("listeners", "Q://:1"),
            ("controller.listener.names", "Q"),
            (MAP, "Q:SSL"),
        ],
    ];
    for sources in cases.iter().flat_map(|settings| by_every_route(settings)) {
        assert_rejected(&sources, "no TLS and no SASL");
    }
}

#[test]
fn a_security_setting_prevents_the_start_and_its_value_is_not_shown() {
    for setting in [
        ("authorizer.class.name", "hunter2"),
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
    assert_rejected(&with_flag(secured(), MAP, "B:PLAINTEXT"), "A is mapped to SSL");
    assert_rejected(
        &with_flag(secured(), "listen", "127.0.0.1:1"),
        "A is mapped to SSL",
    );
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
