"""The table of frameworks: how each application is started, and what the broker must do with its group."""

import os
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from .setup import FRAMEWORKS_DIRECTORY, SPRING_VERSIONS, Environment

# The members of each group, on one partition.
MEMBERS = 3
SCENARIO_PREFIX = "framework-"


@dataclass(frozen=True)
class Framework:
    """A framework with its application in compat/frameworks. `name` is its name as a client."""

    name: str
    title: str
    version: str
    # The part of `setup.py` that installs it.
    part: str
    command: Callable[[Environment], list[str]]
    # Spring runs all members in one process.
    processes: int = MEMBERS
    # What the framework puts before and after the group id.
    group_prefix: str = ""
    group_suffix: str = ""


@dataclass(frozen=True)
class Row:
    """An application of a framework, and the outcome without which its scenario fails."""

    framework: str
    application: str
    # Whether members must work on slices. If `None`, either is right: the broker can only stop a split once
    # the application has shown its habit.
    splits: bool | None
    # Words of the reason that the broker must give for not splitting the group, or for ending the split.
    reason: str = ""
    # Whether the group is enabled before its members start.
    is_enabled: bool = True
    # The cell of the column "split?", after "yes" or "no".
    remark: str = ""
    # The known cause of repeats that Kafka does not have. The row is then shown as not right.
    repeats_because: str = ""
    # Whether that cause accounts for only one record at each revocation.
    repeats_once: bool = False
    # How long the last commit may take.
    commit_seconds: int = 30

    @property
    def scenario(self) -> str:
        """Returns the name of the row's scenario."""
        return SCENARIO_PREFIX + self.application


def _pinned(path: str, before: str) -> str:
    """Returns the version that follows the text `before` in a file of compat/frameworks."""
    with open(os.path.join(FRAMEWORKS_DIRECTORY, path), encoding="utf-8") as text:
        found = re.search(re.escape(before) + r"(\d[\d.]*)", text.read())
    if found is None:
        raise ValueError(f"compat/frameworks/{path} has no version after {before!r}")
    return found.group(1)


def _java(part: str, title: str, version: str, processes: int) -> Framework:
    def command(environment: Environment) -> list[str]:
        quick = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
        classpath = f"{environment.path(part, 'classes')}:{environment.path(part, 'jars', '*')}"
        return ["java", *quick, "-cp", classpath, "Application"]

    return Framework(part, title, version, part, command, processes)


def _python(name: str, title: str, package: str, *arguments: str) -> Framework:
    def command(environment: Environment) -> list[str]:
        script = os.path.join(FRAMEWORKS_DIRECTORY, name, f"{name}_app.py")
        return [environment.path(name, "bin", "python"), script, *arguments]

    return Framework(name, title, _pinned(f"{name}/requirements.txt", f"{package}=="), name, command)


def _watermill(name: str, module_file: str) -> Framework:
    path = f"watermill/{module_file}"
    version = f"{_pinned(path, 'watermill-kafka/v3 v')} with sarama {_pinned(path, 'IBM/sarama v')}"
    return Framework(name, "Watermill", version, name, lambda environment: [environment.path(name, "app")])


FRAMEWORKS = (
    *(_java(f"spring-{major}", "Spring Kafka", version, 1) for major, version in SPRING_VERSIONS.items()),
    _java(
        "spring-share",
        "Spring Kafka's share consumer",
        _pinned("spring-share/pom.xml", "spring-kafka</artifactId><version>"),
        1,
    ),
    _java("streams", "Kafka Streams", _pinned("streams/pom.xml", "streams</artifactId><version>"), MEMBERS),
    replace(
        _java("connect", "Kafka Connect", _pinned("connect/pom.xml", "runtime</artifactId><version>"), 1),
        group_prefix="connect-",
    ),
    _python("quix", "Quix Streams", "quixstreams"),
    _python("faststream", "FastStream on aiokafka", "faststream"),
    _python("faust", "Faust", "faust-streaming", "worker", "--without-web"),
    Framework(
        "nestjs",
        "NestJS",
        _pinned("nestjs/package.json", '"@nestjs/microservices": "'),
        "nestjs",
        lambda environment: ["node", environment.path("nestjs", "app.mjs")],
        group_suffix="-server",
    ),
    _watermill("watermill", "go.mod"),
    _watermill("watermill-new", "upgraded.mod"),
    Framework(
        "confluent-go",
        "confluent-kafka-go",
        _pinned("confluent-go/go.mod", "confluent-kafka-go/v2 v"),
        "confluent-go",
        lambda environment: [environment.path("confluent-go", "app")],
    ),
    _java(
        "parallel-consumer",
        "Confluent's Parallel Consumer",
        _pinned("parallel-consumer/pom.xml", "core</artifactId><version>"),
        MEMBERS,
    ),
)

ROWS = (
    Row("spring-3", "listener", splits=True),
    Row(
        "spring-3",
        "async-acks",
        splits=False,
        is_enabled=False,
        remark="it must not be enabled: it never commits beyond a slice's gaps",
    ),
    Row("spring-3", "transactions", splits=True, remark="exactly once"),
    Row("spring-4", "listener", splits=True),
    Row(
        "spring-4",
        "stored-offsets",
        splits=None,
        reason="its own position",
        remark="its seek ends the first split",
    ),
    Row("spring-4", "seek-to-end", splits=True),
    Row("spring-4", "transactions", splits=True, remark="exactly once"),
    Row("spring-4", "failing-record", splits=True, remark="a failing key steps aside"),
    Row("spring-4", "failing-batch", splits=True, remark="a failing key steps aside"),
    Row("spring-4", "failing-paused", splits=False, remark="it retries while it is paused"),
    Row("streams", "word-count", splits=False, remark="it keeps state by partition"),
    Row(
        "connect",
        "sink",
        splits=True,
        is_enabled=False,
        remark="once it is enabled by its connector",
        commit_seconds=90,
    ),
    Row("quix", "listener", splits=True),
    Row("quix", "state", splits=False, reason="changelog", remark="it keeps state by partition"),
    Row("faststream", "listener", splits=True),
    Row("faust", "listener", splits=False, reason="Faust", remark="it commits by consecutive offsets"),
    Row("nestjs", "listener", splits=True),
    Row("watermill", "listener", splits=False, reason="go get", remark="it takes sarama 1.47 or newer"),
    Row(
        "watermill-new",
        "listener",
        splits=True,
        repeats_because="it does not commit the record that it is working on at a revocation",
        repeats_once=True,
    ),
    Row("confluent-go", "listener", splits=True),
    Row(
        "parallel-consumer",
        "listener",
        splits=False,
        reason="Parallel Consumer",
        remark="a split would repeat what it has finished beyond its commit",
    ),
)


def named(name: str) -> Framework:
    """Returns the framework that has this name as a client."""
    return next(framework for framework in FRAMEWORKS if framework.name == name)


def page(verdicts: Mapping[tuple[str, str], str], can_split: bool) -> list[str]:
    """Returns the section of a page of results. `verdicts` has the cell "right?", by client and scenario."""
    lines = []
    for row in ROWS:
        outcome = verdicts.get((row.framework, row.scenario))
        if outcome is None:
            continue
        split = ", ".join(filter(None, ["yes" if row.splits else "no", row.remark])) if can_split else "no"
        cells = [outcome, "" if outcome == "FAILED" else split]
        framework = named(row.framework)
        lines.append(f"| {' | '.join([framework.title, framework.version, row.application, *cells])} |")
    head = [
        "",
        "## Frameworks",
        "",
        "| framework | version | application | right? | split? |",
        "|---" * 5 + "|",
    ]
    return [*head, *lines] if lines else []
