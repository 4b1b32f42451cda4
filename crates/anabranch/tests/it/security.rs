//! A secured broker as a process: its start, SIGHUP, and that no output has a secret.

use std::io::{Read, Write};
use std::path::Path;

use tempfile::TempDir;

use crate::support::run;

const PASSWORD: &str = "correct-horse-battery";
const WRONG_PASSWORD: &str = "incorrect-donkey-staple";

/// Writes a self-signed certificate and its key. Returns a line of the key.
fn write_keystore(path: &Path) -> String {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = made.signing_key.serialize_pem();
    std::fs::write(path, made.cert.pem() + &key).unwrap();
    key.lines().nth(2).unwrap().to_owned()
}

/// Logs in by OAUTHBEARER, and waits until the broker has closed the connection.
fn present_token(address: &str, token: &str) {
    use anabranch_wire::frame::encode_request;
    use anabranch_wire::msg::{SaslAuthenticateRequest, SaslHandshakeRequest};
    let mechanism = "OAUTHBEARER".to_owned();
    let auth_bytes = format!("n,,\x01auth=Bearer {token}\x01\x01").into();
    let mut socket = std::net::TcpStream::connect(address).unwrap();
    for frame in [
        encode_request(1, None, &SaslHandshakeRequest { mechanism }, 1),
        encode_request(2, None, &SaslAuthenticateRequest { auth_bytes }, 1),
    ] {
        socket.write_all(&frame.unwrap().to_bytes()).unwrap();
    }
    let mut responses = Vec::new();
    socket.read_to_end(&mut responses).unwrap();
    assert!(String::from_utf8_lossy(&responses).contains("invalid token"));
}

fn files_below(directory: &Path, contents: &mut Vec<u8>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        match entry.unwrap().path() {
            path if path.is_dir() => files_below(&path, contents),
            // Segments are mostly preallocated space.
            path => drop(
                std::fs::File::open(path)
                    .unwrap()
                    .take(1 << 20)
                    .read_to_end(contents),
            ),
        }
    }
}

#[test]
fn no_output_and_no_stored_file_has_a_password_or_a_key() {
    let directory = TempDir::new().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let key = write_keystore(Path::new(&path("broker.pem")));
    std::fs::write(path("users"), format!("ann={PASSWORD}\n")).unwrap();
    let settings = format!(
        "listen = ['SASL_PLAINTEXT://127.0.0.1:0', 'SSL://127.0.0.1:0']\nhttp = '127.0.0.1:0'\ndata = '{}'\n\
         log.level = 'trace'\nsasl.enabled.mechanisms = 'PLAIN,OAUTHBEARER'\n\
         sasl.oauthbearer.jwks.endpoint.url = 'file:/none'\nsasl.oauthbearer.expected.issuer = 'i'\n\
         sasl.oauthbearer.expected.audience = 'a'\nsasl.initial.users.file = '{}'\n\
         ssl.keystore.location = '{}'\n\
         'listener.name.ssl.scram-sha-256.sasl.jaas.config' = 'ScramLoginModule required password=\"{PASSWORD}\";'\n",
        path("data"),
        path("users"),
        path("broker.pem")
    );
    let config = path("anabranch.toml");
    std::fs::write(&config, settings).unwrap();
    let mut command = crate::support::program();
    command.args(["serve", "--format", "json", "--config", &config]);
    let mut broker = anabranch_testkit::Process::spawn_logged("the broker", &mut command, None).unwrap();
    let started = broker.wait_for_line(anabranch_testkit::READY).unwrap();
    let started: serde_json::Value = serde_json::from_str(&started).unwrap();
    assert_eq!(started["kafka"][1]["protocol"], "SSL");
    let (kafka, http) = (
        started["kafka"][0]["address"].as_str().unwrap(),
        started["http"].as_str().unwrap(),
    );

    let mut output = String::new();
    let mut client = |args: &[&str], user: &str, password: &str| {
        let (user, password) = (
            format!("sasl.username={user}"),
            format!("sasl.password={password}"),
        );
        let login = [
            "security.protocol=SASL_PLAINTEXT",
            "sasl.mechanism=PLAIN",
            &user,
            &password,
        ];
        let login = login.iter().flat_map(|option| ["-X", *option]);
        let done = run(&args
            .iter()
            .copied()
            .chain(["-b", kafka])
            .chain(login)
            .collect::<Vec<_>>());
        output += &(done.text() + &done.err);
        done.code
    };
    assert_ne!(
        client(&["topic", "list", "--timeout", "2s"], "ann", WRONG_PASSWORD),
        0
    );
    assert_ne!(
        client(&["topic", "list", "--timeout", "2s"], PASSWORD, "swapped"),
        0
    );
    // The header is that of a JWT, so that the broker goes on to look for its key.
    let token = format!("eyJhbGciOiJFUzI1NiJ9.{WRONG_PASSWORD}.{WRONG_PASSWORD}");
    present_token(kafka, &token);
    assert_eq!(client(&["cluster", "config"], "ann", PASSWORD), 0);
    client(&["doctor", "--config", &config, "--admin", http], "ann", PASSWORD);
    let archive = path("bundle.tar.gz");
    assert_eq!(
        client(
            &["bundle", "-o", &archive, "--config", &config, "--admin", http],
            "ann",
            PASSWORD
        ),
        0
    );
    let mut bundle = Vec::new();
    let archive = std::fs::File::open(archive).unwrap();
    flate2::read::GzDecoder::new(archive)
        .read_to_end(&mut bundle)
        .unwrap();
    output += &String::from_utf8_lossy(&bundle);
    output += &run(&["config", "list", "--config", &config]).expect(0).text();

    let new_key = write_keystore(Path::new(&path("broker.pem")));
    broker.signal(anabranch_testkit::Signal::HUP).unwrap();
    broker.wait_for_line("reloaded the TLS files").unwrap();
    assert!(broker.stop().unwrap().success());
    output += &broker.output().unwrap();
    let mut stored = Vec::new();
    files_below(Path::new(&path("data")), &mut stored);
    output += &String::from_utf8_lossy(&stored);

    for expected in [
        "wrong password for the user",
        "cannot read the keys of OAUTHBEARER",
        "anabranch_login_failures_total",
        "the TLS files of SSL://",
    ] {
        assert!(output.contains(expected), "{expected}");
    }
    for secret in [PASSWORD, WRONG_PASSWORD, &key, &new_key] {
        assert!(
            !output.contains(secret),
            "{:?}",
            output.lines().find(|line| line.contains(secret))
        );
    }
}

/// Starts a broker or a node with these settings, and returns it with the address of its listener.
fn serve(config: &Path, settings: &str) -> (anabranch_testkit::Process, String) {
    let data = config.with_extension("data");
    let settings = format!("http = '127.0.0.1:0'\ndata = '{}'\n{settings}", data.display());
    std::fs::write(config, settings).unwrap();
    let mut command = crate::support::program();
    command
        .args(["serve", "--format", "json", "--config"])
        .arg(config);
    let mut process = anabranch_testkit::Process::spawn_logged("the broker", &mut command, None).unwrap();
    let started = process.wait_for_line(anabranch_testkit::READY).unwrap();
    let started: serde_json::Value = serde_json::from_str(&started).unwrap();
    let address = started["kafka"][0]["address"].as_str().unwrap().to_owned();
    (process, address)
}

#[test]
fn a_node_without_a_tls_listener_reloads_its_client_certificate_on_sighup() {
    let directory = TempDir::new().unwrap();
    let path = |name: &str| directory.path().join(name);
    write_keystore(&path("kafka.pem"));
    write_keystore(&path("node.pem"));
    let settings = format!(
        "listen = 'SSL://127.0.0.1:0'\nelastic.mode = 'off'\nssl.keystore.location = '{}'",
        path("kafka.pem").display()
    );
    let (_kafka, address) = serve(&path("kafka.toml"), &settings);
    let account = "security.protocol=SSL\nssl.ca.location=kafka.pem\nssl.keystore.location=node.pem\n\
                   ssl.endpoint.identification.algorithm=none";
    std::fs::write(path("account"), account).unwrap();
    let settings = format!(
        "listen = 'PLAINTEXT://127.0.0.1:0'\nupstream = '{address}'\n'upstream.cache.disk.bytes' = 0\n'upstream.config' = '{}'",
        path("account").display()
    );
    let (node, _) = serve(&path("node.toml"), &settings);
    let mut node = node.timeout(anabranch_testkit::SHORT_TIMEOUT);

    write_keystore(&path("node.pem"));
    node.signal(anabranch_testkit::Signal::HUP).unwrap();
    node.wait_for_line("reloaded the TLS files").unwrap();
}

#[test]
fn a_node_without_tls_files_does_not_catch_sighup() {
    let directory = TempDir::new().unwrap();
    let path = |name: &str| directory.path().join(name);
    let (_kafka, address) = serve(
        &path("kafka.toml"),
        "listen = '127.0.0.1:0'\nelastic.mode = 'off'",
    );
    std::fs::write(path("account"), "security.protocol=PLAINTEXT").unwrap();
    let settings = format!(
        "listen = '127.0.0.1:0'\nupstream = '{address}'\n'upstream.cache.disk.bytes' = 0\n'upstream.config' = '{}'",
        path("account").display()
    );
    let (node, _) = serve(&path("node.toml"), &settings);

    // Sending it would show nothing under nohup.
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id())).unwrap();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = u64::from_str_radix(mask.unwrap().trim(), 16).unwrap();
    let is_caught = |signal: anabranch_testkit::Signal| caught & (1 << (signal.as_raw() - 1)) != 0;
    assert!(is_caught(anabranch_testkit::Signal::TERM));
    assert!(!is_caught(anabranch_testkit::Signal::HUP));
}

#[test]
fn init_writes_private_files_from_which_a_broker_with_acls_starts() {
    use std::os::unix::fs::PermissionsExt;
    let parent = TempDir::new().unwrap();
    let directory = parent.path().join("sécure files");
    let init = [
        "init",
        "--secure",
        directory.to_str().unwrap(),
        "--host",
        "localhost",
    ];
    let said = run(&init).expect(0).text();
    for entry in std::fs::read_dir(&directory).unwrap() {
        assert_eq!(
            entry.unwrap().metadata().unwrap().permissions().mode() & 0o777,
            0o600
        );
    }
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
    let users = read("users");
    let password = users.trim().strip_prefix("admin=").unwrap();
    assert!(!said.contains(password) && !read("anabranch.toml").contains(password));
    assert!(read("client.properties").contains(password) && read("librdkafka.properties").contains(password));
    assert!(read("client.properties").contains("s\\u00e9cure files/ca.pem"));
    assert!(run(&init).expect(1).err.contains("nothing is overwritten"));

    let mut command = crate::support::program();
    command.args([
        "serve",
        "--format",
        "json",
        "--listen",
        "SASL_SSL://127.0.0.1:0",
        "--http",
        "127.0.0.1:0",
        "--log-level",
        "error",
    ]);
    command.arg("--config").arg(directory.join("anabranch.toml"));
    let mut broker = anabranch_testkit::Process::spawn_logged("the broker", &mut command, None).unwrap();
    let started = broker.wait_for_line(anabranch_testkit::READY).unwrap();
    let started: serde_json::Value = serde_json::from_str(&started).unwrap();
    assert_eq!(started["kafka"][0]["protocol"], "SASL_SSL");
    let decisions = ["decisions", "--admin", started["http"].as_str().unwrap()];
    assert!(run(&decisions).expect(1).err.contains("ANABRANCH_ADMIN_LOGIN"));
    let mut command = crate::support::program();
    command
        .args(decisions)
        .env("ANABRANCH_ADMIN_LOGIN", format!("admin:{password}"));
    crate::support::finish(&mut command, b"").expect(0);
    // This address reaches the broker too, and the command takes it for another machine.
    let distant = decisions[2].replace("127.0.0.1", "0.0.0.0");
    for (login, code) in [("", 1), ("properties", 0)] {
        let mut command = crate::support::program();
        command.args(["decisions", "--admin", &distant, "--command-config"]);
        command.arg(directory.join("client.properties"));
        command.env("ANABRANCH_ADMIN_LOGIN", login);
        crate::support::finish(&mut command, b"").expect(code);
    }

    // The audit log is written at every level, and has no password, wrong or right, and no cookie.
    let agent = ureq::Agent::new_with_config(ureq::Agent::config_builder().proxy(None).build());
    let url = format!(
        "http://{}/console/login",
        started["http"].as_str().unwrap().trim_start_matches("http://")
    );
    let log_in = |password: &str| {
        agent
            .post(&url)
            .send(format!(r#"{{"user":"admin","password":"{password}"}}"#))
    };
    assert!(log_in(WRONG_PASSWORD).is_err());
    let response = log_in(password).unwrap();
    let cookie = response.headers()["set-cookie"]
        .to_str()
        .unwrap()
        .split(['=', ';'])
        .nth(1)
        .unwrap();
    assert!(broker.stop().unwrap().success());
    let output = broker.output().unwrap();
    for expected in [
        "audit: an HTTP login failed",
        "audit: logged in to the console principal=User:admin",
    ] {
        assert!(output.contains(expected), "{output}");
    }
    assert!(
        [password, WRONG_PASSWORD, cookie]
            .iter()
            .all(|secret| !output.contains(secret))
    );
}

#[test]
fn neither_serve_nor_the_demo_lends_a_service_account_unasked() {
    let directory = TempDir::new().unwrap();
    let (_kafka, address) = serve(&directory.path().join("kafka.toml"), "listen = '127.0.0.1:0'");
    let account = directory.path().join("account").display().to_string();
    let login =
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=sesame";
    std::fs::write(&account, login).unwrap();
    let setting = format!("upstream.config={account}");
    let node = [
        "serve",
        "--upstream",
        &address,
        "--listen",
        "127.0.0.1:0",
        "--http",
        "none",
        "--data",
        directory.path().to_str().unwrap(),
        "--set",
        &setting,
    ];
    let refused = run(&node).expect(1).err;
    assert!(refused.contains("--listen PLAINTEXT://127.0.0.1:"), "{refused}");
    let refused = run(&["demo", "--upstream", &address, "--upstream-config", &account])
        .expect(2)
        .err;
    assert!(refused.contains("--lend-account"), "{refused}");
}
