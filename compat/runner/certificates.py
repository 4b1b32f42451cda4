"""A CA with certificates for a broker and a client, made by the `openssl` program."""

import os
import secrets
import subprocess

SECONDS = 30


class Certificates:
    """PEM files: `ca.crt`; `NAME.crt`, `NAME.key` and `NAME.pem` (both) for `broker` and `client`."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._request(
            "ca", "-addext", "keyUsage=critical,keyCertSign", "-addext", "basicConstraints=critical,CA:TRUE"
        )
        self.issue("broker")
        self.issue("client")

    def path(self, name: str) -> str:
        """Returns the path of a file."""
        return os.path.join(self._directory, name)

    def read(self, name: str) -> str:
        """Returns the text of a file."""
        with open(self.path(name), encoding="ascii") as text:
            return text.read()

    def issue(self, name: str) -> None:
        """Makes a new key and a certificate for this machine. `NAME.pem` is replaced atomically."""
        signer = ["-CA", "ca.crt", "-CAkey", "ca.key", "-set_serial", str(secrets.randbits(60) + 1)]
        extensions = [
            "-addext",
            "basicConstraints=CA:FALSE",
            "-addext",
            "subjectAltName=DNS:localhost,IP:127.0.0.1",
        ]
        self._request(name, *signer, *extensions)
        with open(self.path("new.pem"), "w", encoding="ascii") as out:
            out.write(self.read(f"{name}.key") + self.read(f"{name}.crt"))
        os.replace(self.path("new.pem"), self.path(f"{name}.pem"))

    def _request(self, name: str, *more: str) -> None:
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key"]
        command = [
            "openssl",
            "req",
            "-config",
            os.devnull,
            "-x509",
            *key,
            "-subj",
            f"/CN={name}",
            "-days",
            "2",
        ]
        subprocess.run(
            [*command, "-out", f"{name}.crt", *more],
            cwd=self._directory,
            check=True,
            capture_output=True,
            timeout=SECONDS,
        )
