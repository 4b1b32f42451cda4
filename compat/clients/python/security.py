"""Turns a request's `security` into the options of each Python library."""

import ssl
import time
from collections.abc import Callable
from typing import Any

LIBRDKAFKA_NAMES = {
    "protocol": "security.protocol",
    "ca": "ssl.ca.location",
    "certificate": "ssl.certificate.location",
    "key": "ssl.key.location",
    "mechanism": "sasl.mechanism",
    "user": "sasl.username",
    "password": "sasl.password",
}


def for_librdkafka(options: dict[str, Any]) -> dict[str, Any]:
    """Returns librdkafka's properties."""
    security = dict(options.get("security", {}))
    token = security.pop("token", None)
    properties = {LIBRDKAFKA_NAMES[key]: value for key, value in security.items()}
    if token:
        properties["oauth_cb"] = lambda _: (token, time.time() + 3600)
    return properties


def for_python(options: dict[str, Any], token_provider: Callable[[str], object]) -> dict[str, Any]:
    """Returns the arguments that kafka-python and aiokafka share. Each has its own kind of token provider."""
    security = options.get("security")
    if not security:
        return {}
    context = ssl.create_default_context(cafile=security["ca"])
    if "certificate" in security:
        context.load_cert_chain(security["certificate"], security["key"])
    arguments = {"security_protocol": security["protocol"], "ssl_context": context}
    if "token" in security:
        arguments.update(
            sasl_mechanism="OAUTHBEARER", sasl_oauth_token_provider=token_provider(security["token"])
        )
    elif "mechanism" in security:
        arguments.update(
            sasl_mechanism=security["mechanism"],
            sasl_plain_username=security["user"],
            sasl_plain_password=security["password"],
        )
    return arguments
