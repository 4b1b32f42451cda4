"""A group that is not enabled."""

from ..context import Context
from ..workers import BATCH, Workers
from .elastic import PLAIN, RECORDS, _family
from .registry import check, scenario

# At the slow pace these take 6 s, which is longer than an enabled group waits for its split.
WATCHED_RECORDS = 30 * BATCH


@scenario("elastic-not-enabled", needs=("shares",), short=("librdkafka",), beyond_kafka=PLAIN)
def not_enabled(context: Context) -> None:
    """A group that lags beside an idle member gets no slice offset and no revocation, and stays Kafka's."""
    crew = Workers(context, enabled=False, **_family(context, ""))
    crew.write(RECORDS)
    crew.gather("first", "second")

    def would_gain() -> bool:
        shown = crew.shown()
        idle_members = shown["elastic"].get("gain", {}).get("idle_members")
        return bool(shown["state"] == "Stable" and len(shown["members"]) == 2 and idle_members)

    def revocations() -> int:
        crew.read()
        return sum(len(log.given_up) for log in crew.logs)

    crew.feed_until("the broker shows what a split would gain", would_gain)
    joined = revocations()
    goal = len(crew.done()) + WATCHED_RECORDS
    crew.feed_until("the owner works on", lambda: len(crew.done()) >= goal)
    if not context.our_log:
        listed = set(context.broker.cluster.members(crew.group))
        real = {member["member"] for member in crew.shown()["members"]}
        check(listed == real and len(real) == 2, f"Kafka lists the members {listed}, and the node {real}")
    crew.drain()
    crew.check()
    check(revocations() == joined, lambda: f"{revocations() - joined} revocations: {crew.story()}")
    check(not any(log.first_in_slice for log in crew.logs), lambda: f"slice offsets: {crew.story()}")
    check(not crew.moves(), lambda: f"it was split: {crew.story()}")
