"""EndTxn and InitProducerId in each state of a transactional id, by raw requests."""

import itertools

from ..context import Context
from ..wire import In, Out, Wire
from .registry import check, scenario

FIND_COORDINATOR, INIT_PRODUCER_ID, ADD_OFFSETS_TO_TXN, END_TXN, DESCRIBE_TRANSACTIONS = 10, 22, 25, 26, 65
# The coordinator is loading, absent or elsewhere, or it still writes markers.
PASSING = (14, 15, 16, 51)
ERRORS = {48: "invalid", 49: "unmapped", 90: "fenced"}

# A request with the current epoch, and then with the one before.
COLUMNS = list(itertools.product(("abort", "commit", "init"), (0, 1)))
# By the version of EndTxn and the state: the error, or by how much the broker's epoch rises.
TABLE = {
    (3, "empty"): "invalid fenced invalid fenced +1 fenced",
    (3, "raised"): "invalid fenced invalid fenced +1 +0",
    (3, "open"): "+0 fenced +0 fenced +1 fenced",
    (3, "aborted"): "+0 fenced invalid fenced +1 fenced",
    (3, "committed"): "invalid fenced +0 fenced +1 fenced",
    (3, "timed-out"): "+0 fenced invalid fenced +1 +0",
    (5, "empty"): "+1 fenced invalid fenced +1 fenced",
    (5, "raised"): "+1 fenced invalid fenced +1 +0",
    (5, "open"): "+1 fenced +1 fenced +1 fenced",
    (5, "aborted"): "+1 +0 invalid invalid +1 +0",
    (5, "committed"): "+1 invalid invalid +0 +1 +0",
    (5, "timed-out"): "+1 +0 invalid fenced +1 +0",
}
# Kafka 4.3 calls a commit after the timeout invalid, which is fatal to clients (KAFKA-20785).
ON_KAFKA = {(5, "timed-out"): "+1 +0 invalid invalid +1 +0"}


def _compact(text: str) -> bytes:
    """Encodes a string of less than 127 bytes as flexible versions do."""
    return bytes([len(text) + 1]) + text.encode()


class Id:
    """A transactional id, with the producer id and epoch that the broker last showed."""

    def __init__(self, context: Context, wire: Wire, name: str, version: int) -> None:
        self._context, self._wire, self._name, self._version = context, wire, name, version
        self._producer = self.epoch = -1
        self._timeout_ms = 600_000

    def _flexible(self, key: int, version: int, body: bytes) -> In:
        """Sends a request without tagged fields, and reads its response up to the throttle time."""
        response = self._wire.call(key, version, b"\0" + body + b"\0")
        response.unpack("bi")
        return response

    def _accepted(self, key: int, version: int, rest: Out) -> int:
        """Sends a request that begins with the id until its error does not pass. Returns that error."""

        def attempt() -> list[int]:
            error = self._flexible(key, version, _compact(self._name) + rest.data()).unpack("h")
            return [] if error in PASSING else [error]

        return int(self._context.until(30, f"a final response for {self._name}", attempt)[0])

    def request(self, verb: str, back: int = 0) -> int:
        """Sends a request with the epoch that is `back` before the current one. Returns the error."""
        pair = (self._producer, self.epoch - back)
        if verb == "init":
            return self._accepted(INIT_PRODUCER_ID, 4, Out().pack("iqh", self._timeout_ms, *pair))
        if verb == "add":
            return self._accepted(ADD_OFFSETS_TO_TXN, 3, Out().pack("qh", *pair).raw(_compact("unused")))
        return self._accepted(END_TXN, self._version, Out().pack("qh?", *pair, verb == "commit"))

    def settle(self, *states: str) -> None:
        """Waits until the id has a state that begins as one of these, and takes over its pair."""

        def look() -> bool:
            response = self._flexible(DESCRIBE_TRANSACTIONS, 0, b"\2" + _compact(self._name))
            response.unpack("bh")
            _, state = (response.raw(response.unpack("b") - 1).decode() for _ in range(2))
            *_, self._producer, self.epoch = response.unpack("iqqh")
            return bool(state.startswith(states))

        self._context.until(60, f"{self._name} is in one of {states}", look)

    def bring_to(self, state: str) -> None:
        """Creates the id and sends the requests that lead to a state of the table."""
        self._timeout_ms = 1_000 if state == "timed-out" else self._timeout_ms
        self._wire.call(FIND_COORDINATOR, 1, Out().text(self._name).pack("b", 1).data())
        # Two producers start, so that there is an epoch before the current one.
        for _ in range(2):
            check(self.request("init") == 0, f"{self._name} cannot be created")
        self.settle("Empty")
        steps = {"empty": [], "raised": ["init"], "aborted": ["add", "abort"], "committed": ["add", "commit"]}
        for verb in steps.get(state, ["add"]):
            check(self.request(verb) == 0, f"{self._name}: {verb} has failed")

    def cell(self, state: str, verb: str, back: int) -> str:
        """Returns what a request leads to, in the words of the table."""
        self.settle(*(("Ongoing",) if state == "open" else ("Empty", "Complete")))
        before, error = self.epoch, self.request(verb, back)
        self.settle("Empty", "Ongoing", "Complete")
        return ERRORS.get(error, str(error)) if error else f"+{self.epoch - before}"


@scenario("transactions-table", who=("raw",))
def table(context: Context) -> None:
    """Each request gets its response in each state, with the current epoch and with the one before."""
    wire, expected = context.wire(), TABLE if context.our_log else TABLE | ON_KAFKA
    ids: dict[tuple[int, str, tuple[str, int]], Id] = {}
    for (version, state), column in itertools.product(TABLE, COLUMNS):
        one = ids[version, state, column] = Id(context, wire, context.name(f"id-{len(ids)}"), version)
        one.bring_to(state)
    found = {row: " ".join(ids[(*row, column)].cell(row[1], *column) for column in COLUMNS) for row in TABLE}
    wrong = [f"{row}: {found[row]}, not {cells}" for row, cells in expected.items() if found[row] != cells]
    check(not wrong, "\n".join(wrong))
