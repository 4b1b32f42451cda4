//! Gets bearer tokens from the output of a shell command.

use std::io::Read;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::{Demand, Issuer, RESPONSE_BYTES_MAX, TIMEOUT, TokenEndpoint, lifetime};
use crate::Secret;
use crate::error::reason;

/// The property that has the command.
pub(crate) const PROPERTY: &str = "sasl.oauthbearer.token.command";

struct TokenCommand {
    line: Secret,
    directory: PathBuf,
}

/// Returns an issuer that has `sh` run `line` in `directory`. Runs nothing yet.
pub(crate) fn issuer(line: Secret, directory: PathBuf) -> TokenEndpoint {
    TokenEndpoint::new(TokenCommand { line, directory })
}

impl Issuer for TokenCommand {
    fn issue(&self, _: &Demand<'_>) -> Result<(Secret, Duration), String> {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &self.line.0])
            .current_dir(PathBuf::from(".").join(&self.directory));
        let output = run(&mut shell, TIMEOUT).map_err(|why| format!("{PROPERTY} {why}"))?;
        let text = String::from_utf8_lossy(&output);
        if !text.trim_start().starts_with('{') {
            return Ok((
                Secret(text.trim().to_owned()),
                lifetime(&Value::Null, text.trim()),
            ));
        }
        let response: Value = serde_json::from_str(&text).unwrap_or_default();
        let token = response["access_token"]
            .as_str()
            .ok_or(format!("{PROPERTY} printed JSON without access_token"))?;
        Ok((Secret(token.to_owned()), lifetime(&response["expires_in"], token)))
    }
}

/// Runs a program, and returns its standard output. An error is a clause to follow the program's name.
pub(super) fn run(command: &mut Command, timeout: Duration) -> Result<Vec<u8>, String> {
    let deadline = Instant::now() + timeout;
    let failed = |error| format!("cannot be run: {}", reason(&error));
    let too_slow = || format!("has not ended within {} s", timeout.as_secs_f32());
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let stdout = child.stdout.take();
    let (sender, receiver) = mpsc::channel();
    let read = move || {
        let mut output = Vec::new();
        let read = stdout.map(|stdout| stdout.take(RESPONSE_BYTES_MAX + 1).read_to_end(&mut output));
        let _ = sender.send(read.transpose().map(|_| output));
    };
    let finish = || {
        std::thread::Builder::new().spawn(read).map_err(failed)?;
        let output = receiver
            .recv_timeout(timeout)
            .map_err(|_| too_slow())?
            .map_err(failed)?;
        if output.len() as u64 > RESPONSE_BYTES_MAX {
            return Err(format!("printed more than {RESPONSE_BYTES_MAX} bytes"));
        }
        while Instant::now() < deadline {
            match child.try_wait().map_err(failed)? {
                Some(status) if status.success() => return Ok(output),
                Some(status) => return Err(format!("ended with {status}")),
                None => std::thread::sleep(Duration::from_millis(2)),
            }
        }
        Err(too_slow())
    };
    let result = finish();
    let _ = child.kill().and_then(|()| child.wait());
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_hangs_is_ended() {
        let ended = run(Command::new("sleep").arg("600"), Duration::from_millis(50));
        assert_eq!(ended.unwrap_err(), "has not ended within 0.05 s");
    }
}
