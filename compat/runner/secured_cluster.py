"""A Kafka with SASL_SSL and ACLs, a node that relays logins to it, and a raw client that logs in."""

import base64
import hashlib
import hmac
import os
import secrets
import shutil
import ssl
from collections.abc import Mapping
from typing import Any

from .certificates import Certificates
from .cluster import HOST, Cluster, Listener
from .errors import Failure
from .node import Node
from .wire import Out, Wire

MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
SERVICE = "service"
USERS = (SERVICE, "reader", "writer", "describer", "groupless", "stranger")
SASL_HANDSHAKE, CREATE_ACLS, DELETE_ACLS, SASL_AUTHENTICATE = 17, 30, 31, 36
RESOURCES = {"topic": 2, "group": 3}
OPERATIONS = {"Read": 3, "Write": 4, "Create": 5, "Delete": 6, "Describe": 8, "DescribeConfigs": 10}
LITERAL, PREFIXED, ALLOW = 3, 4, 3


def password(user: str) -> str:
    """Returns a user's password."""
    return f"secret-of-{user}"


class SecuredCluster(Cluster):
    """One broker. `secure` is the listener for users. The plaintext one is the runner's, a super user."""

    def __init__(self, directory: str, jars: str, port: int, secure_port: int) -> None:
        shutil.rmtree(directory, ignore_errors=True)
        os.makedirs(directory)
        self.certificates = Certificates(directory)
        self.secure = Listener("USERS", "SASL_SSL", [secure_port], [secure_port])
        modules, prefix = "org.apache.kafka.common.security", "listener.name.users"
        plain = " ".join(f'user_{user}="{password(user)}"' for user in USERS)
        settings = {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.certificates.path("broker.pem"),
            "sasl.enabled.mechanisms": ",".join(MECHANISMS),
            f"{prefix}.plain.sasl.jaas.config": f"{modules}.plain.PlainLoginModule required {plain};",
        }
        credentials = []
        for mechanism in MECHANISMS[1:]:
            module = f"{modules}.scram.ScramLoginModule required;"
            settings[f"{prefix}.{mechanism.lower()}.sasl.jaas.config"] = module
            for user in USERS:
                credentials += ["--add-scram", f"{mechanism}=[name={user},password={password(user)}]"]
        super().__init__(directory, jars, [port], [self.secure], settings, credentials)

    def start(self) -> None:
        """Starts the broker, and gives the service account the documented rights and no others."""
        super().start()
        self.allow(SERVICE, "topic", "compat-", "Read", "DescribeConfigs", pattern=PREFIXED)
        self.allow(SERVICE, "group", "compat-", "Read", "DescribeConfigs", pattern=PREFIXED)
        state = ("Create", "Read", "Write", "Delete", "DescribeConfigs")
        self.allow(SERVICE, "topic", "_anabranch.", *state, pattern=PREFIXED)
        self.allow(SERVICE, "group", "_anabranch.", "Read", pattern=PREFIXED)

    def allow(self, user: str, resource: str, name: str, *operations: str, pattern: int = LITERAL) -> None:
        """Grants operations on a topic or a group."""
        for operation in operations:
            self._change(CREATE_ACLS, user, resource, name, operation, pattern)

    def revoke(self, user: str, resource: str, name: str, operation: str) -> None:
        """Takes back what `allow` has granted."""
        self._change(DELETE_ACLS, user, resource, name, operation, LITERAL)

    def _change(self, api: int, user: str, resource: str, name: str, operation: str, pattern: int) -> None:
        rule = Out().pack("ib", 1, RESOURCES[resource]).text(name).pack("b", pattern)
        rule.text(f"User:{user}").text("*").pack("bb", OPERATIONS[operation], ALLOW)
        with Wire(HOST, self.port) as wire:
            _, _, error = wire.call(api, 1, rule.data()).unpack("iih")
        if error:
            raise Failure(f"changing {operation} of {user} on {name}: error {error}")


class RelayNode(Node):
    """A node whose SASL_SSL listener relays logins to a `SecuredCluster`."""

    def __init__(
        self,
        directory: str,
        port: int,
        binary: str,
        settings: Mapping[str, Any],
        cluster: SecuredCluster,
        secure_port: int,
    ) -> None:
        account = os.path.join(directory, "service.properties")
        own = {
            "upstream.config": account,
            "ssl.keystore.location": cluster.certificates.path("broker.pem"),
            "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        }
        super().__init__(directory, port, binary, {**settings, **own}, cluster, cluster.secure.bootstrap)
        self.secure_port, self._ca = secure_port, cluster.certificates.path("ca.crt")
        properties = {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self._ca,
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": SERVICE,
            "sasl.password": password(SERVICE),
        }
        with open(os.open(account, os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="utf-8") as out:
            out.writelines(f"{key}={value}\n" for key, value in properties.items())

    def _command(self) -> list[str]:
        # The runner's own listener acts as the service account, which the protocol's name confirms.
        own = f"{self.host}:{self.port}"
        words = [f"PLAINTEXT://{word}" if word == own else word for word in super()._command()]
        return [*words, "--listen", f"SASL_SSL://{self.host}:{self.secure_port}"]

    def options(self, user: str, mechanism: str) -> dict[str, Any]:
        """Returns a driver's `bootstrap` and `security`."""
        login = {"mechanism": mechanism, "user": user, "password": password(user)}
        return {
            "bootstrap": f"localhost:{self.secure_port}",
            "security": {"protocol": "SASL_SSL", "ca": self._ca, **login},
        }


class LoginRefused(Failure):
    """A step of a login was answered with an error."""

    def __init__(self, code: int, text: str | None) -> None:
        super().__init__(f"the login was refused with error {code}: {text}")
        self.code = code


class SecureWire(Wire):
    """A raw connection over TLS."""

    def __init__(self, port: int, ca: str) -> None:
        super().__init__(HOST, port)
        trust = ssl.create_default_context(cafile=ca)
        self._socket = trust.wrap_socket(self._socket, server_hostname="localhost")

    def log_in(self, mechanism: str, user: str, secret: str) -> None:
        """Logs in by PLAIN or SCRAM. Fails with `LoginRefused`."""
        if error := self.call(SASL_HANDSHAKE, 1, Out().text(mechanism).data()).unpack("h"):
            raise LoginRefused(error, mechanism)
        if mechanism == "PLAIN":
            self._step(f"\0{user}\0{secret}")
            return
        digest = f"sha{mechanism.rsplit('-', 1)[1]}"
        first = f"n={user},r={secrets.token_hex(12)}"
        challenge = self._step(f"n,,{first}")
        fields = dict(field.split("=", 1) for field in challenge.split(","))
        salted = hashlib.pbkdf2_hmac(digest, secret.encode(), base64.b64decode(fields["s"]), int(fields["i"]))
        key, final = hmac.digest(salted, b"Client Key", digest), f"c=biws,r={fields['r']}"
        signed = f"{first},{challenge},{final}".encode()
        signature = hmac.digest(hashlib.new(digest, key).digest(), signed, digest)
        proof = bytes(one ^ other for one, other in zip(key, signature, strict=True))
        self._step(f"{final},p={base64.b64encode(proof).decode()}")

    def _step(self, message: str) -> str:
        answer = self.call(SASL_AUTHENTICATE, 0, Out().blob(message.encode()).data())
        error, text = answer.unpack("h"), answer.text()
        if error:
            raise LoginRefused(error, text)
        return answer.blob().decode()
