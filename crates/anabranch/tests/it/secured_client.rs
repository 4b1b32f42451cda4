//! The client commands against a broker with TLS, logins and ACLs.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anabranch_testkit::READY;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Process, Run, finish, program};

const PASSWORD: &str = "sésame, \"ouvre\"=toi";

/// A broker with the listeners SASL_SSL, SSL (which requires a certificate) and PLAINTEXT, and HTTPS.
struct Secured {
    directory: TempDir,
    started: Value,
    _broker: anabranch_testkit::Process,
}

fn authority(name: &str) -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// Returns a certificate for 127.0.0.1 and its key.
fn issue(ca: &CertifiedIssuer<'_, KeyPair>, name: &str) -> [String; 2] {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate().unwrap();
    [params.signed_by(&key, ca).unwrap().pem(), key.serialize_pem()]
}

impl Secured {
    fn start(more: &str) -> Secured {
        let directory = TempDir::new().unwrap();
        let (ca, other_ca) = (authority("ours"), authority("other"));
        let [certificate, key] = issue(&ca, "robot");
        let settings = format!(
            "listen = ['SASL_SSL://127.0.0.1:0', 'SSL://127.0.0.1:0', 'PLAINTEXT://127.0.0.1:0']\n\
             http = '127.0.0.1:0'\nadmin.tls = true\ndata = 'data'\nssl.keystore.location = 'broker.pem'\n\
             'listener.name.ssl.ssl.client.auth' = 'required'\n'listener.name.ssl.ssl.truststore.location' = 'ca.pem'\n\
             sasl.enabled.mechanisms = 'SCRAM-SHA-512,SCRAM-SHA-256,PLAIN'\nsasl.initial.users.file = 'users'\n\
             authorizer.class.name = 'StandardAuthorizer'\nsuper.users = 'User:admin;User:CN=robot'\n{more}"
        );
        for (name, content) in [
            ("anabranch.toml", settings),
            ("users", format!("admin={PASSWORD}\n")),
            ("ca.pem", ca.pem()),
            ("other-ca.pem", other_ca.pem()),
            ("broker.pem", issue(&ca, "broker").concat()),
            ("stranger.pem", issue(&other_ca, "robot").concat()),
            ("robot.pem", certificate),
            ("robot.key", key),
        ] {
            std::fs::write(directory.path().join(name), content).unwrap();
        }
        let mut command = program();
        command.current_dir(directory.path());
        command.args(["serve", "--format", "json", "--config", "anabranch.toml"]);
        let mut broker = anabranch_testkit::Process::spawn_logged("the broker", &mut command, None).unwrap();
        let started = serde_json::from_str(&broker.wait_for_line(READY).unwrap()).unwrap();
        let secured = Secured {
            directory,
            started,
            _broker: broker,
        };
        secured.write("admin", &secured.login("admin", PASSWORD));
        secured
    }

    fn address(&self, listener: usize) -> &str {
        self.started["kafka"][listener]["address"].as_str().unwrap()
    }

    /// Returns librdkafka's properties for a user.
    fn login(&self, user: &str, password: &str) -> String {
        let http = self.started["http"].as_str().unwrap().rsplit('/').next().unwrap();
        format!(
            "bootstrap.servers={}\nsecurity.protocol=SASL_SSL\nssl.ca.location=ca.pem\nsasl.mechanism=SCRAM-SHA-512\n\
             sasl.username={user}\nsasl.password={password}\nanabranch.admin.url=https://{http}\n",
            self.address(0)
        )
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, content: &str) {
        std::fs::write(self.path(name), content).unwrap();
    }

    fn command(&self, file: &str, line: &str) -> Command {
        let mut command = program();
        command
            .current_dir(self.directory.path())
            .env("ANABRANCH_COMMAND_CONFIG", file);
        command.args(line.split(' '));
        command
    }

    /// Runs a command with a file of properties.
    fn run(&self, file: &str, line: &str, input: &str) -> Run {
        let run = finish(&mut self.command(file, line), input.as_bytes());
        assert!(!(run.text() + &run.err).contains("ouvre"), "{line}: {}", run.err);
        run
    }

    #[track_caller]
    fn admin(&self, line: &str) -> Run {
        self.run("admin", line, "").expect(0)
    }

    #[track_caller]
    fn assert_fails(&self, file: &str, line: &str, code: i32, reason: &str) {
        let failed = self.run(file, line, "x\n").expect(code);
        assert!(failed.err.contains(reason), "{line}: {}", failed.err);
    }
}

#[test]
fn records_go_in_and_out_with_each_kind_of_login_in_both_dialects() {
    let broker = Secured::start("");
    broker.admin("topic create t");
    let librdkafka = broker.login("admin", PASSWORD);
    let inline = |name: &str| {
        std::fs::read_to_string(broker.path(name))
            .unwrap()
            .trim()
            .replace('\n', " \\\n  ")
    };
    let java = format!(
        "ssl.truststore.type=PEM\nssl.truststore.certificates={}\n",
        inline("ca.pem")
    );
    let files = [
        librdkafka.clone(),
        librdkafka.replace("SCRAM-SHA-512", "PLAIN"),
        format!(
            "{java}bootstrap.servers={}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\n\
             sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\\n  \
             username=\"admin\" password=\"s\\u00e9same, \\\\\"ouvre\\\\\"=toi\";",
            broker.address(0)
        ),
        format!(
            "bootstrap.servers={}\nsecurity.protocol=ssl\nssl.ca.location=ca.pem\nssl.certificate.location=robot.pem\n\
             ssl.key.location=robot.key",
            broker.address(1)
        ),
        format!(
            "{java}bootstrap.servers={}\nsecurity.protocol=SSL\nssl.enabled.protocols=TLSv1.2\nssl.keystore.type=PEM\n\
             ssl.keystore.certificate.chain={}\nssl.keystore.key={}",
            broker.address(1),
            inline("robot.pem"),
            inline("robot.key")
        ),
    ];
    for (number, file) in files.iter().enumerate() {
        broker.write("file", file);
        // Larger than the tunnel's buffers.
        let record = number.to_string().repeat(300_000) + "\n";
        broker.run("file", "produce t", &record).expect(0);
        let read = broker.run("file", "consume t -g g -n 1", "").expect(0);
        assert!(
            read.text() == record && read.err.is_empty(),
            "{number}: {}",
            read.err
        );
    }
    broker
        .run("admin", "produce t --transactional-id tx", "x\n")
        .expect(0);
    assert_eq!(
        broker.admin("txn describe tx --format json").json()["state"],
        "CompleteCommit"
    );
    assert_eq!(broker.admin("group list --format json").json()[0]["group"], "g");
}

#[test]
fn records_without_acknowledgement_are_not_left_in_the_tunnel() {
    let broker = Secured::start("");
    broker.admin("topic create t");
    let records = ("x".repeat(99) + "\n").repeat(20_000);
    broker
        .run("admin", "produce t --acks 0 --timeout 60s", &records)
        .expect(0);
    broker.run("admin", "produce t", "last\n").expect(0);
    assert_eq!(
        broker.admin("consume t -e").out.len(),
        records.len() + "last\n".len()
    );
}

#[test]
fn a_consumer_outlives_its_session_in_depth() {
    let broker = Secured::start("connections.max.reauth.ms = 10000");
    broker.admin("topic create t");
    let start = |line| {
        let mut command = broker.command("admin", line);
        Process::start(
            command
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .stderr(Stdio::piped()),
        )
    };
    let (mut producer, mut consumer) = (start("produce t"), start("consume t -n 2"));
    let mut input = producer.stdin.take().unwrap();
    let mut output = consumer.lines();
    writeln!(input, "early").unwrap();
    assert_eq!(output.next().unwrap().unwrap(), "early");
    std::thread::sleep(std::time::Duration::from_millis(10_500));
    writeln!(input, "late").unwrap();
    drop(input);
    assert_eq!(output.next().unwrap().unwrap(), "late");
    for process in [producer, consumer] {
        let (status, err) = process.end();
        assert!(status.success(), "{err}");
    }
}

#[test]
fn each_mistake_in_the_properties_is_named() {
    let broker = Secured::start("");
    let by_name = broker.address(0).replace("127.0.0.1", "localhost");
    let with_certificate = format!("bootstrap.servers={}\nsecurity.protocol=SSL", broker.address(1));
    for (change, code, reason) in [
        (
            "sasl.password=wrong".to_owned(),
            4,
            "the login by SCRAM-SHA-512 failed",
        ),
        ("sasl.password=".to_owned(), 2, "has a user name and no password"),
        (
            "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token=x".to_owned(),
            4,
            "the listener offers only",
        ),
        (
            "ssl.ca.location=other-ca.pem".to_owned(),
            4,
            "no trusted CA has signed",
        ),
        (
            "ssl.ca.location=users".to_owned(),
            2,
            "ssl.ca.location: users has no certificate",
        ),
        (
            format!("bootstrap.servers={by_name}"),
            4,
            "not valid for name \"localhost\"",
        ),
        (
            "security.protocol=PLAINTEXT".to_owned(),
            4,
            "the listener there speaks TLS",
        ),
        (
            "security.protocol=SSL".to_owned(),
            4,
            "requires a login, by SCRAM",
        ),
        (
            format!("bootstrap.servers={}", broker.address(2)),
            4,
            "the listener there speaks no TLS",
        ),
        (
            format!(
                "bootstrap.servers={}\nsecurity.protocol=SASL_PLAINTEXT",
                broker.address(2)
            ),
            4,
            "takes no logins",
        ),
        (with_certificate.clone(), 4, "requires a client certificate"),
        (
            format!("{with_certificate}\nssl.keystore.location=stranger.pem"),
            4,
            "rejects the client's certificate",
        ),
        (
            "ssl.keystore.location=stranger.pem\nssl.key.location=robot.key".to_owned(),
            2,
            "does not belong to the key",
        ),
        (
            format!("sasl.passwort={PASSWORD}"),
            2,
            "file:8: sasl.passwort: No such configuration property",
        ),
        (
            "sasl.username=\"admin\"".to_owned(),
            4,
            "file:8: the quotes are taken as part",
        ),
        (PASSWORD.to_owned(), 2, "file:8: expected NAME=VALUE"),
    ] {
        broker.write("file", &(broker.login("admin", PASSWORD) + &change));
        for line in ["topic list", "produce t", "consume t"] {
            broker.assert_fails("file", line, code, reason);
        }
    }
    broker.admin(&format!(
        "topic list -b {by_name} -X ssl.endpoint.identification.algorithm=none"
    ));
    let noted = broker.admin("topic list -X linger.ms=5").err;
    assert_eq!(noted, "note: without effect on this command: linger.ms\n");
    let own = "specific.avro.reader=true\nbilling.currency=EUR";
    broker.write("file", &(broker.login("admin", PASSWORD) + own));
    assert_eq!(
        broker.run("file", "topic list", "").expect(0).err,
        "note: without effect on this command: specific.avro.reader, billing.currency\n"
    );
}

#[test]
fn a_profile_works_from_any_directory_with_the_password_of_the_environment() {
    let broker = Secured::start("");
    std::fs::create_dir_all(broker.path("anabranch/profiles")).unwrap();
    let login = broker.login("admin", "").replace("=ca.pem", "=../../ca.pem");
    broker.write("anabranch/profiles/prod.properties", &login);
    let run = |line: &str| {
        let mut command = program();
        command
            .env("XDG_CONFIG_HOME", broker.directory.path())
            .env("ANABRANCH_PASSWORD", PASSWORD);
        finish(command.args(line.split(' ')), b"")
    };
    run("--profile prod topic create t").expect(0);
    run("decisions --profile prod").expect(0);
    assert!(
        run("topic list --profile test")
            .expect(2)
            .err
            .contains("use one of [\"prod\"]")
    );
    assert!(
        run("cluster --profile prod --command-config x")
            .expect(2)
            .err
            .contains("use one")
    );
}

#[test]
fn the_http_commands_log_in_over_tls() {
    let broker = Secured::start("");
    broker.admin("topic create t");
    broker.run("admin", "produce t", "x\n").expect(0);
    broker.admin("consume t -g g -e");
    for line in [
        "group pause g",
        "group explain g",
        "top --once",
        "decisions",
        "health",
    ] {
        broker.admin(line);
    }
    broker.write("wrong", &broker.login("admin", "wrong"));
    broker.assert_fails("wrong", "decisions", 1, "anabranch help security");
    broker.run("wrong", "health", "").expect(0);
    broker.write(
        "wrong",
        &(broker.login("admin", PASSWORD) + "ssl.ca.location=other-ca.pem"),
    );
    broker.assert_fails("wrong", "decisions", 4, "no trusted CA has signed");
    broker.write("wrong", "bootstrap.servers=broker.example:9092");
    broker.assert_fails("wrong", "top --once", 4, "but not its HTTP listener");
}

#[test]
fn a_user_is_created_given_rights_and_deleted() {
    let broker = Secured::start("");
    broker.admin("topic create orders");
    let password = broker.admin("user set shop --generate").text();
    broker.write("shop", &broker.login("shop", password.trim()));
    let credentials = json!([
        {"mechanism": "SCRAM-SHA-256", "iterations": 4096},
        {"mechanism": "SCRAM-SHA-512", "iterations": 4096},
    ]);
    let users = broker.admin("user list --format json").json();
    assert_eq!(users[1], json!({"user": "shop", "credentials": credentials}));
    for line in [
        "produce orders",
        "consume orders",
        "user list",
        "acl list",
        "user set admin --generate",
    ] {
        broker.assert_fails("shop", line, 1, "uthori");
    }

    broker.admin("acl add --user shop --producer --prefixed --topic ord");
    broker.run("shop", "produce orders", "x\n").expect(0);
    broker.admin("acl add --user shop --consumer --topic orders --group g");
    assert!(
        !broker
            .run("shop", "consume orders -e", "")
            .expect(0)
            .out
            .is_empty()
    );
    let without_url = std::fs::read_to_string(broker.path("shop"))
        .unwrap()
        .replace("anabranch.admin", "#");
    broker.write("without-url", &without_url);
    assert_eq!(broker.run("without-url", "health", "").expect(0).err, "");
    assert_eq!(
        broker.run("shop", "consume orders -g g -e", "").expect(0).text(),
        "x\n"
    );
    let count = |line: &str| {
        broker
            .admin(&format!("{line} --format json"))
            .json()
            .as_array()
            .unwrap()
            .len()
    };
    let counts = [
        "acl list",
        "acl list --topic orders",
        "acl list --prefixed",
        "acl list --user other",
    ]
    .map(count);
    assert_eq!(counts, [6, 5, 3, 0]);
    let denial = "--user shop --deny --operation write --topic orders --host 127.0.0.1";
    let rule = json!({"principal": "User:shop", "permission": "Deny", "operation": "Write", "resource_type": "Topic",
        "name": "orders", "pattern_type": "Literal", "host": "127.0.0.1"});
    assert_eq!(
        broker.admin(&format!("acl add {denial} --format json")).json(),
        json!([rule])
    );
    broker.assert_fails("shop", "produce orders", 1, "uthori");
    assert_eq!(count(&format!("acl delete {denial}")), 1);
    broker.assert_fails("admin", &format!("acl delete {denial}"), 3, "no such rule");
    assert_eq!(
        count("acl delete --topic orders --all"),
        2,
        "the rules for its prefix stay"
    );
    assert_eq!(count("acl delete --user shop --all"), 4);

    broker
        .admin("quota set --user other --default-client-id producer_byte_rate=1024 request_percentage=12.5");
    broker.admin("quota delete --user other --default-client-id producer_byte_rate");
    let quotas = broker.admin("quota list --user other --format json").json();
    assert_eq!(quotas[0]["quotas"], json!({"request_percentage": 12.5}));

    broker
        .run("admin", "user set shop --password-file -", "new password\r\n")
        .expect(0);
    broker.assert_fails(
        "shop",
        "cluster -X sasl.mechanism=SCRAM-SHA-256",
        4,
        "the login by",
    );
    broker.write("shop", &broker.login("shop", "new password"));
    broker.run("shop", "topic list", "").expect(0);
    let one = broker.admin("user set shop --generate --mechanism scram-sha-256");
    assert!(one.err.contains("earlier password still works"), "{}", one.err);
    broker.admin("user delete shop");
    broker.assert_fails("shop", "topic list", 4, "the login by");
    for (line, code, reason) in [
        ("user delete shop", 3, "there is no user \"shop\""),
        ("user set shop", 2, "no password was given"),
        (
            "user set shop --password-file anabranch.toml",
            2,
            "must be one line",
        ),
        ("acl add --user shop --topic orders", 2, "no operation is named"),
        ("acl add --user shop --producer --topic ord*", 2, "not a wildcard"),
        ("acl add --operation read --topic orders", 2, "needs a user"),
        ("acl delete --all", 2, "needs a user or a resource"),
        ("quota set producer_byte_rate=1", 2, "needs a user"),
        (
            "quota set --user shop producer_byte_rate=1MB",
            2,
            "without a unit",
        ),
        ("quota delete --user shop", 3, "user=shop has no quota"),
    ] {
        broker.assert_fails("admin", line, code, reason);
    }
}
