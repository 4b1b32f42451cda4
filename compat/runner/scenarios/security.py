"""TLS, client certificates and SASL with each library; a split that outlasts a certificate and its logins."""

import urllib.request
from typing import Any

from ..context import Context, Record
from ..secured import MECHANISMS
from ..workers import SOON_SECONDS, Workers
from . import kcat
from .registry import check, scenario

NO_TLS = "the runner gives a real Kafka no certificates"
WAYS = {
    "tls": "SSL",
    "certificate": "CERTIFICATE",
    **{mechanism.lower(): mechanism for mechanism in MECHANISMS},
}
LIBRDKAFKA_NAMES = {
    "protocol": "security.protocol",
    "ca": "ssl.ca.location",
    "certificate": "ssl.certificate.location",
    "key": "ssl.key.location",
    "mechanism": "sasl.mechanisms",
    "user": "sasl.username",
    "password": "sasl.password",
}
SESSION_MS = 3000
RECORDS = 30_000


def _declare(name: str, way: str, secured: bool | str = True, needs: tuple[str, ...] = ()) -> None:
    def round_trip(context: Context) -> None:
        options, topic = context.broker.options(way), context.topic()
        # Each is longer than a TLS record.
        values = [bytes([number]) * 20_000 for number in range(20)]
        context.produce(topic, [Record(value, b"key", partition=0) for value in values], **options)
        got = context.consumer(group=context.name("group"), topics=[topic], **options).take_exactly(
            len(values)
        )
        check([record.value for record in got] == values, "what was read differs from what was written")

    how = {"SSL": "TLS", "CERTIFICATE": "TLS with a client certificate"}.get(
        way, f"TLS with a login by {way}"
    )
    round_trip.__doc__ = f"A producer and a member of a group, over {how}."
    scenario(f"security-{name}", needs=needs, settings={"secured": secured}, beyond_kafka=NO_TLS)(round_trip)


for _name, _way in WAYS.items():
    _declare(_name, _way, needs=() if _way in ("SSL", "CERTIFICATE") else ("sasl",))
_declare("oauthbearer", "OAUTHBEARER", "tokens", ("sasl", "oauthbearer"))


@scenario("kcat-security", who=("kcat",), settings={"secured": True}, beyond_kafka=NO_TLS)
def with_kcat(context: Context) -> None:
    """A line in and out over TLS, with a client certificate, and with each kind of password."""
    for name, way in WAYS.items():
        options, topic = context.broker.options(way), context.topic(name)
        properties = [
            part
            for key, value in options["security"].items()
            for part in ("-X", f"{LIBRDKAFKA_NAMES[key]}={value}")
        ]
        arguments = ["-b", options["bootstrap"], *properties, "-t", topic]
        kcat.run(context, "-P", *arguments, data=b"line\n")
        check(
            kcat.run(context, "-C", *arguments, "-c", "1", "-q") == b"line\n", f"{way}: another line was read"
        )


def _counters(context: Context) -> tuple[float, float]:
    """Returns how many logins have succeeded, and how many connections were accepted."""
    with urllib.request.urlopen(
        f"http://{context.broker.host}:{context.broker.port + 1}/metrics", timeout=10
    ) as page:
        rows = dict(
            line.rsplit(" ", 1) for line in page.read().decode().splitlines() if not line.startswith("#")
        )
    return float(rows["anabranch_logins_total"]), float(rows["anabranch_connections_accepted_total"])


@scenario(
    "security-split",
    needs=("shares",),
    short=False,
    settings={"secured": True, "connections.max.reauth.ms": SESSION_MS},
    beyond_kafka="a real Kafka does not divide a partition",
)
def split(context: Context) -> None:
    """A split goes on while the certificate is replaced and the members log in again; then a third joins."""
    broker = context.broker
    options: dict[str, Any] = broker.options("SCRAM-SHA-512")
    if context.client.eager:
        options["assignor"] = context.client.eager
    crew = Workers(context, **options)
    crew.write(RECORDS)
    crew.gather("first", "second")
    crew.until_shared("second")
    members = set(crew.shares())

    broker.renew_certificate()
    crew.until(SOON_SECONDS, "the new certificate is served", broker.serves_latest_certificate)
    logins, connections = _counters(context)

    # Other libraries lose their connections at the end of each session, and may join the group again.
    stays_connected = context.client.can("reauthentication")

    def logged_in_again() -> bool:
        now = _counters(context)
        return (now[0] - logins) - (now[1] - connections if stays_connected else 0) >= 4

    crew.until(
        SOON_SECONDS, "four more logins, on open connections if the library can do that", logged_in_again
    )
    check(
        not stays_connected or set(crew.shares()) == members,
        lambda: f"the members have changed: {crew.story()}",
    )

    crew.join("third")
    crew.until_begun("third")
    crew.drain()
    crew.check()
    check(crew.decisions("split", done=True), "no split in the log of decisions")
