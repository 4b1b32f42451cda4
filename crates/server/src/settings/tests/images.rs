//! The variables of Kafka's container images, and those of Kubernetes.

use super::*;

const IN_IMAGE: &str = "ANABRANCH_IMAGE_LISTEN=0.0.0.0:9092";

#[test]
fn listeners_follow_from_the_advertised_ones() {
    let advertised = "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:29092,HOST://localhost:9092";
    assert_eq!(
        listeners(&accepted(&sources("", &[IN_IMAGE, advertised]))),
        [
            "PLAINTEXT://0.0.0.0:29092 as kafka:29092",
            "HOST://0.0.0.0:9092 as localhost:9092"
        ]
    );
    let outside = accepted(&sources("", &[advertised]));
    assert_eq!(
        listeners(&outside)[0],
        "PLAINTEXT://127.0.0.1:29092 as kafka:29092"
    );
    assert_warns(&outside, "the broker listens on 127.0.0.1 only");

    // Kafka itself and Bitnami's image keep the default listener.
    let bitnami = "KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://localhost:1";
    for sources in [
        sources("advertised.listeners=PLAINTEXT://localhost:1", &[IN_IMAGE]),
        sources("", &[IN_IMAGE, bitnami]),
    ] {
        assert_eq!(listeners(&accepted(&sources)), ["0.0.0.0:9092 as localhost:1"]);
    }
}

#[test]
fn a_listener_without_a_name_is_plaintext() {
    let advertised = "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:1";
    let resolved = accepted(&sources("", &["ANABRANCH_LISTEN=127.0.0.1:2", advertised]));
    assert_eq!(listeners(&resolved), ["127.0.0.1:2 as kafka:1"]);
    let resolved = accepted(&sources(
        "",
        &["ANABRANCH_LISTEN=127.0.0.1:2,PLAINTEXT://127.0.0.1:3", advertised],
    ));
    assert_eq!(
        listeners(&resolved),
        ["127.0.0.1:2", "PLAINTEXT://127.0.0.1:3 as kafka:1"]
    );
}

#[test]
fn the_default_of_the_image_gives_way_to_a_file() {
    let resolved = accepted(&sources("listeners=A://127.0.0.1:1", &[IN_IMAGE]));
    assert_eq!(listeners(&resolved), ["A://127.0.0.1:1"]);
}

#[test]
fn controller_listeners_are_not_opened_under_any_name() {
    let env = [
        "KAFKA_LISTENERS=A://:1,QUORUM://:2",
        "KAFKA_ADVERTISED_LISTENERS=A://a:1,QUORUM://a:2",
        "KAFKA_CONTROLLER_LISTENER_NAMES=quorum",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT,QUORUM:SSL",
    ];
    assert_eq!(listeners(&accepted(&sources("", &env))), ["A://0.0.0.0:1 as a:1"]);
}

#[test]
fn bitnamis_variables_are_read() {
    let env = [
        "KAFKA_CFG_NODE_ID=0",
        "KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093,EXTERNAL://:9094",
        "KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://:9092,EXTERNAL://localhost:9094",
        "KAFKA_LOG_RETENTION_HOURS=1",
        "KAFKA_CFG_LOG_RETENTION_HOURS=2",
        "KAFKA_ENABLE_KRAFT=yes",
        "ALLOW_PLAINTEXT_LISTENER=yes",
    ];
    let resolved = accepted(&sources("", &env));
    assert_eq!(
        listeners(&resolved),
        [
            "PLAINTEXT://0.0.0.0:9092 as c0ffee:9092",
            "EXTERNAL://0.0.0.0:9094 as localhost:9094"
        ]
    );
    assert_eq!(resolved.settings.server.node_id, 0);
    assert_eq!(value(&resolved, "log.retention.hours"), Some("1"));
    assert_warns(
        &resolved,
        "KAFKA_CFG_LOG_RETENTION_HOURS: log.retention.hours has no effect",
    );
    assert_warns(&resolved, "enable.kraft has no effect here");
}

#[test]
fn variables_without_effect_are_named() {
    let env = [
        "KAFKA_HEAP_OPTS=-Xmx1g",
        "KAFKA_JMX_PORT=9101",
        "CLUSTER_ID=x",
        "KAFKA_PORT=9092",
        "KAFKA_LOG_DIRS=",
        "KAFKA_LISTENERS=",
        "ANABRANCH_PORT=1",
    ];
    let resolved = accepted(&sources("", &env));
    for variable in env {
        assert_warns(
            &resolved,
            &format!("variable {}", variable.split_once('=').unwrap().0),
        );
    }
}

#[test]
fn the_variables_of_any_kubernetes_service_are_skipped() {
    for service in [
        "KAFKA",
        "KAFKA_UI",
        "KAFKA_SSL",
        "KAFKA_CFG",
        "ANABRANCH",
        "ANABRANCH_HTTP",
        "ANABRANCH_0_EXTERNAL",
    ] {
        let env = [
            "SERVICE_HOST=10.0.0.1",
            "SERVICE_PORT=8080",
            "SERVICE_PORT_TCP_SASL_LISTENER=8080",
            "PORT=tcp://10.0.0.1:8080",
            "PORT_8080_TCP=tcp://10.0.0.1:8080",
            "PORT_8080_TCP_PROTO=tcp",
            "PORT_8080_TCP_PORT=8080",
            "PORT_53_UDP_ADDR=10.0.0.1",
        ]
        .map(|rest| format!("{service}_{rest}"));
        let resolved = accepted(&sources("", &env.each_ref().map(String::as_str)));
        assert_eq!(resolved.warnings, [""; 0]);
        assert_eq!(resolved.set_by_someone().count(), 0);
    }
    assert_rejected(&sources("", &["ANABRANCH_HTTP_PORT=8080"]), "there is no setting");
}

#[test]
fn a_wrong_value_of_a_bitnami_variable_is_an_error() {
    for (variable, why) in [
        ("KAFKA_CFG_LOG_RETENTION_HOURS=\"8760\"", "is not a value"),
        ("KAFKA_CFG_NODE_ID=one", "KAFKA_CFG_NODE_ID"),
        (
            "KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://0.0.0.0:9092",
            "no client can connect",
        ),
    ] {
        assert_rejected(&sources("", &[variable]), why);
    }
}

#[test]
fn the_settings_of_a_cluster_or_of_a_guarding_class_prevent_the_start() {
    for (name, value, why) in [
        (
            "controller.quorum.voters",
            "1@a:9093,2@b:9093,3@c:9093",
            "names 3 controllers",
        ),
        (
            "controller.quorum.bootstrap.servers",
            "a:9093, b:9093",
            "names 2 controllers",
        ),
        (
            "initial.controllers",
            "1@a:9093:x,2@b:9093:y",
            "names 2 controllers",
        ),
        ("process.roles", "broker", "lacks the role controller"),
        ("process.roles", "controller", "lacks the role broker"),
        (
            "principal.builder.class",
            "com.example.Builder",
            "other principals",
        ),
        (
            "create.topic.policy.class.name",
            "com.example.Policy",
            "not be enforced",
        ),
        (
            "alter.config.policy.class.name",
            "com.example.Policy",
            "not be enforced",
        ),
    ] {
        let line = format!("{name}={value}");
        assert_rejected(&sources(&line, &[]), why);
        for prefix in ["KAFKA_", "KAFKA_CFG_"] {
            let variable = format!("{prefix}{}=", name.to_uppercase().replace('.', "_"));
            assert_rejected(&sources("", &[&format!("{variable}{value}")]), why);
            accepted(&sources(&line, &[&variable]));
        }
    }
    accepted(&sources(
        "process.roles=controller, broker\ncontroller.quorum.voters=1@a:9093,\n\
         principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        &[],
    ));
}

#[test]
fn a_node_leaves_the_series_of_kafkas_exporter_out_unless_it_is_asked() {
    let name = "metrics.kafka.series.enable";
    let node = with_flag(sources("", &[]), "upstream", "kafka:9092");
    assert_eq!(value(&accepted(&node), name), Some("false"));
    assert_eq!(
        value(&accepted(&with_flag(node, name, "true")), name),
        Some("true")
    );
    assert_eq!(value(&accepted(&sources("", &[])), name), None);
}
