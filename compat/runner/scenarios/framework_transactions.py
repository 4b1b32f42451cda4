"""Exactly-once applications of frameworks, judged by their committed output."""

import contextlib
from collections import Counter
from collections.abc import Callable, Iterator

from .. import frameworks
from ..application import Application
from ..clients import named
from ..context import Context, Record
from ..errors import ClientError, Failure
from ..frameworks import MEMBERS
from ..shown import Shown
from . import console
from .registry import check, scenario

RECORDS = 6_000
START_SECONDS, STEP_SECONDS = 120, 180


class Output:
    """Reads the committed records of an application's sink."""

    def __init__(self, context: Context, application: Application, sink: str) -> None:
        self._context, self._application = context, application
        driver = context.driver_of(named("librdkafka"))
        self._reader = context.reader("output", sink, driver=driver, isolation="read_committed")
        self.records: list[Record] = []

    def _take(self, wait_ms: int) -> int:
        self._application.check_alive()
        # The reader reports that the broker is down, and goes on.
        with contextlib.suppress(ClientError):
            self.records += self._reader.take(wait_ms)
        return len(self.records)

    def reach(self, count: int) -> None:
        """Reads until there are `count` records. The time limit is for each thousand."""

        def step(goal: int) -> None:
            self._context.until(STEP_SECONDS, f"{goal} records of output", lambda: self._take(100) >= goal)

        while len(self.records) < count:
            step(min(count, len(self.records) + 1_000))

    def finish(self, count: int) -> None:
        """Reads `count` records, and any that come until the group has committed all of its input."""
        self.reach(count)
        application = self._application
        self._context.until(30, "all input is committed", lambda: application.committed() == application.end)
        self._take(1_000)


@contextlib.contextmanager
def _application(context: Context, name: str) -> Iterator[tuple[Application, Output]]:
    """Makes an application with one member in each process. None runs yet."""
    sink = context.topic("sink")
    application = Application(context, frameworks.named(context.client.name), name, MEMBERS, sink)
    has_passed = False
    try:
        console.enable(context, application.group)
        yield application, Output(context, application, sink)
        has_passed = True
    except Failure:
        if context.ours and context.broker.alive():
            for decision in Shown(context, application.topic, application.group).decisions()[-12:]:
                context.log(f"{decision['kind']}: {decision['text']} ({decision['result']})")
        raise
    finally:
        application.close(keep_files=not has_passed)


def _check_numbers(found: list[tuple[str, int]], expected: Counter[str], first: int) -> None:
    """Checks that each key has its expected count of numbers, and that they rise by one from `first`."""
    seen: Counter[str] = Counter()
    for key, number in found:
        check(number == first + seen[key], f"{key} has {number} where {first + seen[key]} belongs")
        seen[key] += 1
    check(seen == expected, f"missing: {expected - seen}; too many: {seen - expected}")


@scenario("framework-transactions", who=("spring-3", "spring-4"), short=False, others=("librdkafka",))
def transactions(context: Context) -> None:
    """A transactional listener copies each record once, in key order, while members join, abort and die."""
    with _application(context, "transactions") as (application, output):

        def await_slices(members: int) -> None:
            if context.ours:
                what = f"{members} members work on slices"
                context.until(STEP_SECONDS, what, lambda: application.members_with_slices() >= members)

        application.write(RECORDS)
        # At this pace the backlog outlasts the starts of the processes.
        application.start(50_000, processes=2)
        output.reach(20)
        await_slices(2)
        application.launch(2)
        context.until(START_SECONDS, f"the group has {MEMBERS} members", application.is_formed)
        await_slices(MEMBERS)
        application.set_pace(4_000)
        output.reach(len(output.records) + RECORDS // 10)
        check(len(output.records) < RECORDS * 3 // 4, "too little was left for the kill")
        application.kill(0)
        application.launch(0)
        output.finish(RECORDS)
        heads = (record.value.decode().partition("|")[0].split(":") for record in output.records)
        written = Counter(key for key, _ in application.written.values())
        _check_numbers([(key, int(number)) for key, number in heads], written, 0)
        application.done()
        deliveries = sum(len(log.deliveries) for log in application.logs)
        check(deliveries > RECORDS, "no transaction was aborted")


@scenario("framework-word-count", who=("streams",), short=False, own_broker=True, others=("librdkafka",))
def word_count(context: Context) -> None:
    """Kafka Streams with exactly_once_v2 emits each count once, while an instance and the broker die."""
    _count_words(context, "word-count", Application.is_formed)


@scenario(
    "upstream-word-count-kip1071", who=("streams",), short=False, own_broker=True, others=("librdkafka",)
)
def word_count_kip1071(context: Context) -> None:
    """The word count is exact with group.protocol=streams too, which the node forwards to Kafka."""

    def is_formed(application: Application) -> bool:
        application.check_alive()
        with contextlib.suppress(KeyError):
            return bool(context.broker.metric("anabranch_group_members") == MEMBERS)
        return False

    _count_words(context, "word-count-kip1071", is_formed)


def _count_words(context: Context, name: str, is_formed: Callable[[Application], bool]) -> None:
    with _application(context, name) as (application, output):
        application.start(3_000)
        context.until(START_SECONDS, f"the group has {MEMBERS} members", lambda: is_formed(application))
        application.write(RECORDS)
        output.reach(RECORDS // 3)
        # The instance loses its state directory too, so its counts come back from the changelog.
        application.kill(0)
        application.launch(0)
        output.reach(2 * RECORDS)
        application.write(RECORDS)
        output.reach(2 * RECORDS + RECORDS // 3)
        context.broker.kill()
        context.broker.start()
        application.reconnect()
        output.finish(4 * RECORDS)
        words = Counter(word for key, number in application.written.values() for word in (key, str(number)))
        _check_numbers([(record.key.decode(), int(record.value)) for record in output.records], words, 1)
        if context.ours:
            decisions = Shown(context, application.topic, application.group).decisions(done=True)
            check(not decisions, f"the group was split: {decisions}")
