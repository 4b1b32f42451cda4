//! The client's side of SASL.

use anabranch_core::security::ScramMechanism;
use anabranch_server::security::salted_password;
use anabranch_wire::msg::*;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::{digest, hmac};

use crate::common::Client;

pub(super) async fn handshake(client: &mut Client, version: i16, mechanism: &str) -> SaslHandshakeResponse {
    let mechanism = mechanism.to_owned();
    client.call(version, &SaslHandshakeRequest { mechanism }).await
}

pub(super) async fn send_token(client: &mut Client, token: &str) -> SaslAuthenticateResponse {
    let auth_bytes = token.to_owned().into();
    client.call(2, &SaslAuthenticateRequest { auth_bytes }).await
}

/// Logs in, and returns the broker's last response.
pub(super) async fn log_in(
    client: &mut Client,
    mechanism: &str,
    user: &str,
    password: &str,
) -> SaslAuthenticateResponse {
    assert_eq!(handshake(client, 1, mechanism).await.error_code, 0);
    let Some(mechanism) = ScramMechanism::ALL
        .into_iter()
        .find(|one| one.name() == mechanism)
    else {
        return send_token(client, &format!("\0{user}\0{password}")).await;
    };
    let challenge = send_token(client, &scram_first(user)).await;
    if challenge.error_code != 0 {
        return challenge;
    }
    let (last, signature) = scram_final(mechanism, user, password, &challenge.auth_bytes);
    let response = send_token(client, &last).await;
    assert!(response.error_code != 0 || response.auth_bytes == signature);
    response
}

pub(super) fn scram_first(user: &str) -> String {
    format!("n,,n={user},r=nonce")
}

/// Returns the client's final message, and the response that it expects.
pub(super) fn scram_final(
    mechanism: ScramMechanism,
    user: &str,
    password: &str,
    challenge: &[u8],
) -> (String, String) {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => hmac::HMAC_SHA512,
    };
    let sign = |key: &[u8], data: &str| hmac::sign(&hmac::Key::new(algorithm, key), data.as_bytes());
    let challenge = std::str::from_utf8(challenge).unwrap();
    let values: Vec<&str> = challenge.split(',').map(|attribute| &attribute[2..]).collect();
    let salted = salted_password(
        mechanism,
        password,
        &BASE64.decode(values[1]).unwrap(),
        values[2].parse().unwrap(),
    );
    let without_proof = format!("c=biws,r={}", values[0]);
    let signed = format!("n={user},r=nonce,{challenge},{without_proof}");
    let client_key = sign(&salted, "Client Key");
    let stored_key = digest::digest(algorithm.digest_algorithm(), client_key.as_ref());
    let signature = sign(stored_key.as_ref(), &signed);
    let proof: Vec<u8> = client_key
        .as_ref()
        .iter()
        .zip(signature.as_ref())
        .map(|(a, b)| a ^ b)
        .collect();
    let expected = sign(sign(&salted, "Server Key").as_ref(), &signed);
    (
        format!("{without_proof},p={}", BASE64.encode(proof)),
        format!("v={}", BASE64.encode(expected)),
    )
}

/// Returns a request that sets the SCRAM-SHA-256 password of `user`, or deletes it.
pub(super) fn alter_user(user: &str, password: Option<&str>) -> AlterUserScramCredentialsRequest {
    use alter_user_scram_credentials::{ScramCredentialDeletion, ScramCredentialUpsertion};
    let mut request = AlterUserScramCredentialsRequest::default();
    let name = user.to_owned();
    match password {
        None => request
            .deletions
            .push(ScramCredentialDeletion { name, mechanism: 1 }),
        Some(password) => request.upsertions.push(ScramCredentialUpsertion {
            name,
            mechanism: 1,
            iterations: 4_096,
            salt: "salt".into(),
            salted_password: salted_password(ScramMechanism::Sha256, password, b"salt", 4_096).into(),
        }),
    }
    request
}
