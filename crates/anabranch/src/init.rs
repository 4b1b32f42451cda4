//! `anabranch init --secure`: writes everything that a broker with SASL_SSL and ACLs and its first client need.

use std::fs::{DirBuilder, OpenOptions};
use std::io::Write;
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anabranch_server::settings::HostPort;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose,
};
use serde_json::json;

use crate::client::is_loopback;
use crate::failure::{Failure, Outcome, reason};
use crate::output::{self, Format};

const EXAMPLES: &str = "\
Examples:
  anabranch init --secure secure --host localhost
  anabranch init --secure /etc/anabranch --host broker.example --host 192.0.2.7

Then: anabranch serve --config DIR/anabranch.toml";

const ADMIN: &str = "admin";
const DAY: Duration = Duration::from_secs(86_400);
const VALID_DAYS: u32 = 3_650;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// A new or empty directory for the files, and for the broker's data.
    #[arg(long, value_name = "DIR")]
    secure: PathBuf,
    /// A name or address at which clients reach the broker; may be given several times.
    #[arg(long, value_name = "NAME", required = true, value_parser = host)]
    host: Vec<String>,
    /// The port for Kafka clients.
    #[arg(long, default_value_t = 9092, value_parser = port)]
    port: u16,
}

fn host(text: &str) -> Result<String, String> {
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    match text.parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => Err("no client can connect to it; name a host".to_owned()),
        Err(_) if !text.split('.').all(is_label) => {
            Err("expected a host name or an IP address, without a port".to_owned())
        }
        _ => Ok(text.to_ascii_lowercase()),
    }
}

fn port(text: &str) -> Result<u16, &'static str> {
    text.parse()
        .ok()
        .filter(|port| *port > 0)
        .ok_or("expected a port from 1 to 65535")
}

pub(crate) fn run(args: &Args, format: Format) -> Outcome {
    let failed = |path: &Path, error: std::io::Error| {
        Failure::failed(format!("cannot write {}: {}", path.display(), reason(&error)))
    };
    let directory = std::path::absolute(&args.secure).map_err(|error| failed(&args.secure, error))?;
    let Some(name) = directory.to_str().filter(|name| !name.contains(char::is_control)) else {
        return Err(Failure::usage(
            "the path of the directory must be UTF-8 without control characters",
        ));
    };
    if std::fs::read_dir(&directory).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(
            Failure::failed(format!("{name} is not empty, and nothing is overwritten"))
                .hint("name a new directory"),
        );
    }
    let files = files(args, name.trim_end_matches('/'))?;
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
    created.map_err(|error| failed(&directory, error))?;
    for (name, content) in &files {
        let path = directory.join(name);
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path);
        let written =
            file.and_then(|mut file| file.write_all(content.as_bytes()).and_then(|()| file.sync_all()));
        written.map_err(|error| failed(&path, error))?;
    }
    match format {
        Format::Json => output::print_json(&json!({
            "directory": name,
            "files": Vec::from_iter(files.iter().map(|(name, _)| name)),
            "bootstrap": bootstrap(args),
            "user": ADMIN,
        })),
        Format::Text => output::print(&format!(
            "wrote {name}, readable by you alone:
  anabranch.toml          SASL_SSL at {}, with ACLs
  broker.pem              the broker's certificate and key, valid for ten years
  ca.pem                  the CA that clients must trust
  ca-key.pem              its key; the broker does not need it, so move it to a safe place
  users                   the super user {ADMIN} and its password, read at the first start
  client.properties       logs in as {ADMIN}: for Java and Kafka's tools (--command-config)
  librdkafka.properties   the same for librdkafka (kcat -F)
start the broker with `anabranch serve --config` and that anabranch.toml\n",
            bootstrap(args)
        )),
    }
}

fn bootstrap(args: &Args) -> String {
    let host = args.host.first().cloned().unwrap_or_default();
    HostPort {
        host,
        port: args.port,
    }
    .to_string()
}

/// Returns the name and content of each file.
fn files(args: &Args, directory: &str) -> Outcome<Vec<(&'static str, String)>> {
    let mut random = [0; 16];
    getrandom::fill(&mut random)
        .map_err(|error| Failure::failed(format!("no random bytes for the password: {error}")))?;
    let password = format!("{:032x}", u128::from_be_bytes(random));
    let mut files = certificates(&args.host)
        .map_err(|error| Failure::failed(format!("cannot make the certificates: {error}")))?;
    // A JSON string is a TOML string.
    let path = |name: &str| json!(format!("{directory}/{name}"));
    let interface = match (
        args.host.iter().all(|host| is_loopback(host)),
        args.host.iter().any(|host| host.contains(':')),
    ) {
        (true, false) => args
            .host
            .iter()
            .find(|host| *host != "localhost")
            .map_or("127.0.0.1", String::as_str),
        (true, true) => "[::1]",
        (false, false) => "0.0.0.0",
        (false, true) => "[::]",
    };
    let settings = format!(
        "data = {}\nlisten = \"SASL_SSL://{interface}:{}\"\nssl.keystore.location = {}\n\
         sasl.enabled.mechanisms = \"SCRAM-SHA-512,SCRAM-SHA-256,PLAIN\"\nsasl.initial.users.file = {}\n\
         authorizer.class.name = \"StandardAuthorizer\"\nsuper.users = \"User:{ADMIN}\"\n",
        path("data"),
        args.port,
        path("broker.pem"),
        path("users")
    );
    let client = format!(
        "bootstrap.servers={}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n",
        bootstrap(args)
    );
    let java = format!(
        "{client}ssl.truststore.type=PEM\nssl.truststore.location={}/ca.pem\nsasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{ADMIN}\" password=\"{password}\";\n",
        java_escaped(directory)
    );
    let librdkafka = format!(
        "{client}ssl.ca.location={directory}/ca.pem\nsasl.username={ADMIN}\nsasl.password={password}\n"
    );
    files.extend([
        ("users", format!("{ADMIN}={password}\n")),
        ("client.properties", java),
        ("librdkafka.properties", librdkafka),
        ("anabranch.toml", settings),
    ]);
    Ok(files)
}

/// Escapes a value for a properties file, which Java reads as ISO 8859-1.
fn java_escaped(text: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() && byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(escape).collect()
}

/// Makes a CA, and a certificate for `hosts` and this machine.
fn certificates(hosts: &[String]) -> Result<Vec<(&'static str, String)>, rcgen::Error> {
    let now =
        rcgen::date_time_ymd(1970, 1, 1) + SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let params = |name: &str, hosts: Vec<String>| {
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name.push(DnType::CommonName, name);
        // A day early, for clients whose clock is slow.
        (params.not_before, params.not_after) = (now - DAY, now + DAY * VALID_DAYS);
        Ok::<_, rcgen::Error>(params)
    };
    let mut ca = params("Anabranch CA", Vec::new())?;
    ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate()?)?;

    let local = ["localhost", "127.0.0.1"].map(str::to_owned).into_iter();
    let names = hosts
        .iter()
        .cloned()
        .chain(local.filter(|name| !hosts.contains(name)));
    let mut broker = params("Anabranch broker", names.collect())?;
    broker.use_authority_key_identifier_extension = true;
    broker.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    broker.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let key = KeyPair::generate()?;
    Ok(vec![
        (
            "broker.pem",
            broker.signed_by(&key, &ca)?.pem() + &key.serialize_pem(),
        ),
        ("ca.pem", ca.pem()),
        ("ca-key.pem", ca.key().serialize_pem()),
    ])
}
