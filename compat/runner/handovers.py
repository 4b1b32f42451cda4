"""The rule of `elastic.handover=revoke`, checked against the members' work logs."""

import bisect
from collections.abc import Mapping, Sequence

from .errors import Failure
from .worklog import Delivery, WorkLog

Written = Mapping[tuple[int, int], tuple[str | None, int]]


def check_callbacks(written: Written, logs: Sequence[WorkLog]) -> int:
    """Checks that keys change owner only with a revocation and an assignment. Returns how often one did.

    No member may have been killed or removed from the group.
    """
    revoked = {log.member: log.given_up for log in logs}
    closed = {log.member: log.closed for log in logs}
    deliveries = sorted((one for log in logs for one in log.deliveries), key=lambda one: one.begun)
    # When a member began the first record of each of its assignments, which its revocations number.
    assigned: dict[tuple[str, int], int] = {}
    latest: dict[tuple[int, str], Delivery] = {}
    changes = 0
    for one in deliveries:
        assignment = bisect.bisect_right(revoked[one.member], one.begun)
        since = assigned.setdefault((one.member, assignment), one.begun)
        key = written[one.place][0]
        if key is None:
            continue
        before = latest.get((one.partition, key))
        latest[one.partition, key] = one
        if before is None or before.member == one.member:
            continue
        changes += 1
        has_left = closed[before.member] is not None and not _works_after(logs, before.member, one.begun)
        if not has_left and not any(before.ended <= at <= one.begun for at in revoked[before.member]):
            raise Failure(f"key {key} left a member without a revocation: {before}, then {one}")
        if since < before.ended:
            raise Failure(f"key {key} reached a member without an assignment: {before}, then {one}")
    return changes


def _works_after(logs: Sequence[WorkLog], member: str, moment: int) -> bool:
    """Returns whether a member ended a record after that moment, in microseconds since 1970."""
    return any(log.deliveries[-1].ended > moment for log in logs if log.member == member and log.deliveries)
