"""Anabranch with a listener for each way to connect securely, beside the runner's plaintext one."""

import json
import signal
import socket
import ssl
from typing import Any

from . import tokens
from .certificates import Certificates
from .target import Anabranch

USER = "ann"
PASSWORD = "correct-horse-battery"
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
# In the order in which they follow the plaintext listener.
LISTENERS = ("SSL", "CERTIFICATE", "SASL_SSL")


class Secured(Anabranch):
    """The broker of a scenario whose settings have `secured`: true, or "tokens" for OAUTHBEARER alone."""

    def __init__(self, folder: str, port: int, binary: str, settings: dict[str, Any]) -> None:
        files = {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CERTIFICATE:SSL,SASL_SSL:SASL_SSL",
            "ssl.keystore.location": f"{folder}/broker.pem",
            "listener.name.certificate.ssl.client.auth": "required",
            "listener.name.certificate.ssl.truststore.location": f"{folder}/ca.crt",
            "sasl.enabled.mechanisms": ",".join(MECHANISMS),
            "sasl.initial.users.file": f"{folder}/users",
        }
        has_tokens = settings.get("secured") == "tokens"
        if has_tokens:
            files |= {
                "sasl.enabled.mechanisms": "OAUTHBEARER",
                "sasl.oauthbearer.jwks.endpoint.url": f"file://{folder}/jwks.json",
                "sasl.oauthbearer.expected.issuer": tokens.ISSUER,
                "sasl.oauthbearer.expected.audience": tokens.AUDIENCE,
            }
        super().__init__(
            folder,
            port,
            binary,
            {**files, **{key: value for key, value in settings.items() if key != "secured"}},
        )
        self.certificates = Certificates(folder)
        if has_tokens:
            self._tokens = tokens.Tokens(folder)
        with open(f"{folder}/users", "w", encoding="utf-8") as out:
            out.write(f"{USER}={PASSWORD}\n")

    def _command(self) -> list[str]:
        listeners = [part for name in LISTENERS for part in ("--listen", f"{name}://{self.host}:0")]
        return [*super()._command(), *listeners, "--format", "json"]

    def _answers(self) -> bool:
        return bool(self._ports()) and super()._answers()

    def _ports(self) -> dict[str, int]:
        """Reads the ports of the secured listeners from the line that the broker prints when it is ready."""
        with open(self.log_path, encoding="utf-8", errors="replace") as log:
            for line in log:
                if line.startswith("{") and line.endswith("\n") and '"kafka":[' in line:
                    ports = [int(row["address"].rsplit(":", 1)[1]) for row in json.loads(line)["kafka"]]
                    return dict(zip(LISTENERS, ports[1:], strict=True))
        return {}

    def options(self, way: str) -> dict[str, Any]:
        """Returns a driver's `bootstrap` and `security` for `SSL`, `CERTIFICATE` or a SASL mechanism."""
        path = self.certificates.path
        security = {"protocol": "SSL", "ca": path("ca.crt")}
        if way == "CERTIFICATE":
            security.update(certificate=path("client.crt"), key=path("client.key"))
        elif way == "OAUTHBEARER":
            security.update(protocol="SASL_SSL", mechanism=way, token=self._tokens.issue(USER))
        elif way != "SSL":
            security.update(protocol="SASL_SSL", mechanism=way, user=USER, password=PASSWORD)
        return {
            "bootstrap": f"localhost:{self._ports()[way if way in LISTENERS else 'SASL_SSL']}",
            "security": security,
        }

    def renew_certificate(self) -> None:
        """Gives the broker a new key and certificate, and tells it to read them."""
        self.certificates.issue("broker")
        assert self._process is not None
        self._process.send_signal(signal.SIGHUP)

    def serves_latest_certificate(self) -> bool:
        """Returns whether a new connection gets the certificate that was issued last."""
        trust = ssl.create_default_context(cafile=self.certificates.path("ca.crt"))
        with socket.create_connection((self.host, self._ports()["SASL_SSL"]), timeout=10) as plain:
            with trust.wrap_socket(plain, server_hostname="localhost") as stream:
                return stream.getpeercert(binary_form=True) == ssl.PEM_cert_to_DER_cert(
                    self.certificates.read("broker.crt")
                )
