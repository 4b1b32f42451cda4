//! The messages that a client sends in a SASL exchange: PLAIN (RFC 4616), SCRAM (RFC 5802) and OAUTHBEARER (RFC 7628).
//!
//! Parsing only; the server does the cryptography. No error and no `Debug` output contains a part of a message.

/// Why a message was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    /// The message does not have the mechanism's syntax.
    #[error("the SASL message is malformed")]
    Malformed,
    /// The client wants to act as another user than the one that it authenticates as.
    #[error("the authorization id differs from the user name")]
    AuthorizationId,
    /// The client requires channel binding, a mandatory extension or a delegation token.
    #[error("channel binding, mandatory extensions and delegation tokens are not supported")]
    Unsupported,
}

/// The only message of PLAIN.
pub struct Plain<'a> {
    /// The user name; not empty.
    pub user: &'a str,
    /// The password; not empty.
    pub password: &'a str,
}

impl<'a> Plain<'a> {
    /// Parses `[authorization id] NUL user NUL password`.
    ///
    /// # Errors
    /// [`SaslError`]
    pub fn parse(message: &'a [u8]) -> Result<Self, SaslError> {
        let mut parts = text(message)?.split('\0');
        let (Some(acts_as), Some(user), Some(password), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(SaslError::Malformed);
        };
        if user.is_empty() || password.is_empty() {
            return Err(SaslError::Malformed);
        }
        if !acts_as.is_empty() && acts_as != user {
            return Err(SaslError::AuthorizationId);
        }
        Ok(Self { user, password })
    }
}

/// SCRAM's `client-first-message`.
pub struct ClientFirst<'a> {
    /// The user name, unescaped; not empty.
    pub user: String,
    /// The client's nonce: printable ASCII without a comma; not empty.
    pub nonce: &'a str,
    /// The GS2 header, with its last comma.
    pub header: &'a str,
    /// The message after the header, which both sides sign.
    pub bare: &'a str,
}

impl<'a> ClientFirst<'a> {
    /// Parses the message.
    ///
    /// # Errors
    /// [`SaslError`]
    pub fn parse(message: &'a [u8]) -> Result<Self, SaslError> {
        let message = text(message)?;
        let (binding, rest) = message.split_once(',').ok_or(SaslError::Malformed)?;
        let (acts_as, bare) = rest.split_once(',').ok_or(SaslError::Malformed)?;
        if binding.starts_with("p=") || bare.starts_with("m=") {
            return Err(SaslError::Unsupported);
        }
        if !matches!(binding, "n" | "y") {
            return Err(SaslError::Malformed);
        }
        let mut attributes = bare.split(',');
        let name = value(attributes.next(), "n=")?;
        let nonce = nonce(attributes.next())?;
        if !acts_as.is_empty() && value(Some(acts_as), "a=")? != name {
            return Err(SaslError::AuthorizationId);
        }
        check_extensions(attributes)?;
        Ok(Self {
            user: unescape(name)?,
            nonce,
            header: message.strip_suffix(bare).unwrap_or_default(),
            bare,
        })
    }
}

/// SCRAM's `client-final-message`.
pub struct ClientFinal<'a> {
    /// The GS2 header again, in Base64.
    pub binding: &'a str,
    /// The nonce of both sides.
    pub nonce: &'a str,
    /// The proof, in Base64.
    pub proof: &'a str,
    /// The message before the proof, which both sides sign.
    pub without_proof: &'a str,
}

impl<'a> ClientFinal<'a> {
    /// Parses the message.
    ///
    /// # Errors
    /// [`SaslError`]
    pub fn parse(message: &'a [u8]) -> Result<Self, SaslError> {
        let (without_proof, proof) = text(message)?.rsplit_once(',').ok_or(SaslError::Malformed)?;
        let mut attributes = without_proof.split(',');
        let binding = value(attributes.next(), "c=")?;
        let nonce = nonce(attributes.next())?;
        check_extensions(attributes)?;
        Ok(Self {
            binding,
            nonce,
            proof: value(Some(proof), "p=")?,
            without_proof,
        })
    }
}

/// The first message of OAUTHBEARER.
pub struct Bearer<'a> {
    /// The user that the client wants to act as, unescaped, if it names one.
    pub acts_as: Option<String>,
    /// The token: printable ASCII without spaces; not empty.
    pub token: &'a str,
}

impl<'a> Bearer<'a> {
    /// Parses the message. Extensions are ignored, as Kafka does without a handler for them.
    ///
    /// # Errors
    /// [`SaslError`]
    pub fn parse(message: &'a [u8]) -> Result<Self, SaslError> {
        let body = text(message)?.strip_suffix("\x01\x01");
        let (header, pairs) = body
            .and_then(|body| body.split_once(",\x01"))
            .ok_or(SaslError::Malformed)?;
        let acts_as = match header.split_once(',') {
            // Some clients send an empty name.
            Some(("n" | "y", "" | "a=")) => None,
            Some(("n" | "y", name)) if !name.contains(',') => Some(unescape(value(Some(name), "a=")?)?),
            Some((binding, _)) if binding.starts_with("p=") => return Err(SaslError::Unsupported),
            _ => return Err(SaslError::Malformed),
        };
        let mut credentials = pairs.split('\x01').filter_map(|pair| pair.strip_prefix("auth="));
        let (Some(given), None) = (credentials.next(), credentials.next()) else {
            return Err(SaslError::Malformed);
        };
        let (scheme, token) = given.split_once(' ').ok_or(SaslError::Malformed)?;
        let token = token.trim_start_matches(' ');
        let is_token = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
        match is_token && scheme.eq_ignore_ascii_case("bearer") {
            true => Ok(Self { acts_as, token }),
            false => Err(SaslError::Malformed),
        }
    }
}

fn text(message: &[u8]) -> Result<&str, SaslError> {
    std::str::from_utf8(message).map_err(|_| SaslError::Malformed)
}

fn value<'a>(attribute: Option<&'a str>, key: &str) -> Result<&'a str, SaslError> {
    let value = attribute.and_then(|attribute| attribute.strip_prefix(key));
    value
        .filter(|value| !value.is_empty() && !value.contains('\0'))
        .ok_or(SaslError::Malformed)
}

fn nonce(attribute: Option<&str>) -> Result<&str, SaslError> {
    let nonce = value(attribute, "r=")?;
    let is_printable = nonce.bytes().all(|byte| byte.is_ascii_graphic());
    is_printable.then_some(nonce).ok_or(SaslError::Malformed)
}

/// Checks the syntax of optional extensions, which are then ignored.
fn check_extensions<'a>(attributes: impl Iterator<Item = &'a str>) -> Result<(), SaslError> {
    for attribute in attributes {
        let (key, value) = attribute.split_once('=').ok_or(SaslError::Malformed)?;
        if key == "tokenauth" && value.eq_ignore_ascii_case("true") {
            return Err(SaslError::Unsupported);
        }
    }
    Ok(())
}

/// Replaces `=2C` by a comma and `=3D` by an equals sign.
fn unescape(name: &str) -> Result<String, SaslError> {
    let mut parts = name.split('=');
    let mut user = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (character, rest) = match part.split_at_checked(2) {
            Some(("2C", rest)) => (',', rest),
            Some(("3D", rest)) => ('=', rest),
            _ => return Err(SaslError::Malformed),
        };
        user.push(character);
        user.push_str(rest);
    }
    Ok(user)
}

#[cfg(test)]
mod tests {
    use super::SaslError::{AuthorizationId, Malformed, Unsupported};
    use super::*;

    #[test]
    fn a_bearer_message_has_one_token() {
        let parse = |message: &str| {
            let message = message.replace('|', "\x01");
            Bearer::parse(message.as_bytes()).map(|m| format!("{:?} {}", m.acts_as, m.token))
        };
        assert_eq!(parse("n,,|auth=Bearer a.b.c||").as_deref(), Ok("None a.b.c"));
        assert_eq!(
            parse("n,a=x=2C,|host=h|auth=bearer  t|k=v||").as_deref(),
            Ok("Some(\"x,\") t")
        );
        assert_eq!(parse("p=x,,|auth=Bearer t||"), Err(Unsupported));
        for wrong in [
            "|",
            "n,,|auth=Bearer t|",
            "n,,|auth=Basic t||",
            "n,,|auth=Bearer ||",
            "n,,|auth=Bearer t|auth=Bearer u||",
        ] {
            assert_eq!(parse(wrong), Err(Malformed), "{wrong}");
        }
    }

    #[test]
    fn plain_has_three_parts_and_one_user() {
        let parse = |message: &'static str| Plain::parse(message.as_bytes()).map(|m| (m.user, m.password));
        assert_eq!(parse("\0ann\0pä ss"), Ok(("ann", "pä ss")));
        assert_eq!(parse("ann\0ann\0x"), Ok(("ann", "x")));
        assert_eq!(parse("admin\0ann\0x"), Err(AuthorizationId));
        for bad in ["", "ann\0x", "\0\0x", "\0ann\0", "\0ann\0x\0y"] {
            assert_eq!(parse(bad), Err(Malformed), "{bad:?}");
        }
    }

    #[test]
    fn the_first_message_of_scram_names_one_user() {
        let first = ClientFirst::parse(b"n,a=a=2Cb=3D,n=a=2Cb=3D,r=abc,x=y").unwrap();
        assert_eq!(
            (first.user.as_str(), first.nonce, first.header, first.bare),
            ("a,b=", "abc", "n,a=a=2Cb=3D,", "n=a=2Cb=3D,r=abc,x=y")
        );
        for (message, error) in [
            ("n,a=admin,n=ann,r=abc", AuthorizationId),
            ("p=tls-unique,,n=ann,r=abc", Unsupported),
            ("n,,m=x,n=ann,r=abc", Unsupported),
            ("n,,n=ann,r=abc,tokenauth=true", Unsupported),
            ("n,,n=a=b,r=abc", Malformed),
            ("n,,n=a=2ä,r=abc", Malformed),
            ("n,,n=,r=abc", Malformed),
            ("n,,n=ann,r=a c", Malformed),
            ("n,,n=ann", Malformed),
            ("x,,n=ann,r=abc", Malformed),
        ] {
            assert_eq!(
                ClientFirst::parse(message.as_bytes()).err(),
                Some(error),
                "{message}"
            );
        }
    }

    #[test]
    fn the_final_message_of_scram_ends_with_the_proof() {
        let last = ClientFinal::parse(b"c=biws,r=abc,x=y,p=AA==").unwrap();
        assert_eq!(
            (last.binding, last.nonce, last.proof, last.without_proof),
            ("biws", "abc", "AA==", "c=biws,r=abc,x=y")
        );
        for bad in ["", "c=biws,r=abc", "c=biws,p=AA==", "c=biws,r=abc,p=AA==,x=y"] {
            assert_eq!(ClientFinal::parse(bad.as_bytes()).err(), Some(Malformed), "{bad}");
        }
    }
}
