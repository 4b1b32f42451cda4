//! Files, HTTP, programs and hashes for `reqsign`, which searches for AWS credentials.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{CommandExecute, CommandOutput, Context, Env, Error, FileRead, HttpSend, Result};
use ring::{digest, hmac};
use ureq::http::{Request, Response};

use super::{RESPONSE_BYTES_MAX, TIMEOUT, command, http_config, is_busy, lock};
use crate::config::read_file;
use crate::error::reason;
use crate::tls::TlsSettings;

/// The platform's endpoints are on the machine or its link, and speak plain HTTP. Outside AWS nothing responds there.
const PLATFORM_TIMEOUT: Duration = Duration::from_secs(2);

/// The reads, requests and programs that have failed.
#[derive(Debug, Default)]
pub(super) struct Failures {
    pub(super) causes: Vec<String>,
    /// Whether an endpoint has responded with a status that calls for a retry.
    pub(super) is_busy: bool,
}

/// This machine.
#[derive(Clone, Debug, Default)]
pub(super) struct Host {
    /// `reqsign` passes over a file that it cannot read, and its errors lack their causes.
    failures: Arc<Mutex<Failures>>,
}

impl Host {
    pub(super) fn context(&self, environment: impl Env) -> Context {
        Context::new()
            .with_env(environment)
            .with_file_read(self.clone())
            .with_http_send(self.clone())
            .with_command_execute(self.clone())
            .with_crypto(self.clone())
    }

    /// Returns the failures since the last call.
    pub(super) fn take_failures(&self) -> Failures {
        std::mem::take(&mut lock(&self.failures))
    }

    fn failed(&self, why: String) -> Error {
        lock(&self.failures).causes.push(why.clone());
        Error::unexpected(why)
    }
}

impl FileRead for Host {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        read_file(path.as_ref()).map_err(|why| self.failed(why))
    }
}

impl HttpSend for Host {
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        // The query may have a token.
        let host = request
            .uri()
            .authority()
            .map(ToString::to_string)
            .unwrap_or_default();
        let failed = |error: ureq::Error| self.failed(format!("{host}: {}", reason(&error.into_io())));
        let agent: ureq::Agent = match request.uri().scheme_str() {
            Some("http") => http_config(PLATFORM_TIMEOUT).into(),
            _ => {
                let tls = TlsSettings::default().load().map_err(|why| self.failed(why))?;
                anabranch_tls::https_agent(http_config(TIMEOUT), tls.rustls())
            }
        };
        let response = if request.method() == "GET" {
            agent.run(request.map(drop))
        } else {
            agent.run(request.map(Vec::from))
        };
        let (head, mut body) = response.map_err(failed)?.into_parts();
        if !head.status.is_success() {
            let mut failures = lock(&self.failures);
            failures.is_busy |= is_busy(head.status);
            failures
                .causes
                .push(format!("{host} responded with {}", head.status));
        }
        let body = body
            .with_config()
            .limit(RESPONSE_BYTES_MAX)
            .read_to_vec()
            .map_err(failed)?;
        Ok(Response::from_parts(head, body.into()))
    }
}

impl CommandExecute for Host {
    async fn command_execute<'a>(&'a self, program: &'a str, args: &'a [&'a str]) -> Result<CommandOutput> {
        let output = command::run(std::process::Command::new(program).args(args), TIMEOUT);
        Ok(CommandOutput {
            status: 0,
            stdout: output.map_err(|why| self.failed(format!("credential_process {why}")))?,
            stderr: Vec::new(),
        })
    }
}

fn sized<const N: usize>(hash: impl AsRef<[u8]>) -> Result<[u8; N]> {
    hash.as_ref()
        .try_into()
        .map_err(|_| Error::unexpected("a hash has the wrong length"))
}

impl CryptoProvider for Host {
    fn sha1(&self, input: &[u8]) -> Result<[u8; 20]> {
        sized(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input))
    }

    fn sha256(&self, input: &[u8]) -> Result<[u8; 32]> {
        sized(digest::digest(&digest::SHA256, input))
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> Result<[u8; 20]> {
        sized(hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key),
            input,
        ))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Result<[u8; 32]> {
        sized(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input))
    }
}
