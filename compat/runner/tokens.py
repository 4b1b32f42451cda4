"""A key set for the broker and signed tokens for clients, made by the `openssl` program."""

import base64
import json
import os
import subprocess
import time

ISSUER = "https://id.example"
AUDIENCE = "kafka"
LIFETIME_SECONDS = 3600
SECONDS = 30


def _text(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def _openssl(*arguments: str, data: bytes = b"") -> bytes:
    return subprocess.run(
        ["openssl", *arguments], input=data, check=True, capture_output=True, timeout=SECONDS
    ).stdout


class Tokens:
    """Writes `jwks.json`, with one RSA key."""

    def __init__(self, directory: str) -> None:
        self._key = os.path.join(directory, "tokens.key")
        _openssl("genrsa", "-out", self._key, "2048")
        modulus = _openssl("rsa", "-in", self._key, "-noout", "-modulus").decode().split("=")[1]
        key = {"kty": "RSA", "kid": "1", "alg": "RS256", "n": _text(bytes.fromhex(modulus)), "e": "AQAB"}
        with open(os.path.join(directory, "jwks.json"), "w", encoding="ascii") as out:
            json.dump({"keys": [key]}, out)

    def issue(self, subject: str) -> str:
        """Returns a JWT for a user."""
        claims = {"sub": subject, "iss": ISSUER, "aud": AUDIENCE, "exp": int(time.time()) + LIFETIME_SECONDS}
        signed = ".".join(_text(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
        return f"{signed}.{_text(_openssl('dgst', '-sha256', '-sign', self._key, data=signed.encode()))}"
