"""Turns a request's `security` into the options of each Python library."""

import ssl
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


def for_librdkafka(options: dict[str, Any]) -> dict[str, str]:
    """Returns librdkafka's properties."""
    return {LIBRDKAFKA_NAMES[key]: value for key, value in options.get("security", {}).items()}


def for_python(options: dict[str, Any]) -> dict[str, Any]:
    """Returns the arguments that kafka-python and aiokafka share."""
    security = options.get("security")
    if not security:
        return {}
    context = ssl.create_default_context(cafile=security["ca"])
    if "certificate" in security:
        context.load_cert_chain(security["certificate"], security["key"])
    arguments = {"security_protocol": security["protocol"], "ssl_context": context}
    if "mechanism" in security:
        arguments.update(
            sasl_mechanism=security["mechanism"],
            sasl_plain_username=security["user"],
            sasl_plain_password=security["password"],
        )
    return arguments
