"""Installs what the clients need into the cache folder, from the ordinary package clients.

Each part has a stamp: the hash of the files that describe it. A part whose stamp is right is not touched again. A runtime
that is missing is an error that names it, never a reason to leave a client out.
"""

import contextlib
import hashlib
import os
import shutil
import subprocess
import sys
import threading
import time

from . import guide, oldest

HERE = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
CLIENTS = os.path.join(HERE, "clients")
FRAMEWORKS_DIRECTORY = os.path.join(HERE, "frameworks")
# Spring Kafka, by major version. The asynchronous acknowledgements of 3.3.4 wait for consecutive offsets.
SPRING_VERSIONS = {3: "3.3.4", 4: "4.2.1"}
# The release that Kafka's own tools, and the real Kafka of `--target kafka`, come from.
KAFKA_VERSION = "4.4.0"
JAVA_CLIENT_VERSIONS = ("4.4.0", "3.9.1", "2.8.2")
# What the driver is compiled against: the oldest that has all of its calls. An older one is not asked for those that it lacks.
JAVA_DRIVER_VERSION = "3.9.1"
# One whose versions of requests are served, and one that is too old; the driver needs newer ones, these have a small program.
JAVA_OLD_VERSIONS = ("1.0.2", "0.10.1.1")
# A cold fetch of all Java archives on a slow line.
STEP_SECONDS = 900
# Maven before 3.9 does not lock its local repository: two that fetch the same file take each other's half of it away.
_MAVEN = threading.Lock()
# Two Go builds at once would both compile the standard library and franz-go; in turn, the second finds them cached.
_GO = threading.Lock()


class SetupError(Exception):
    """A runtime or package could not be had."""


class Environment:
    """Where things lie: the cache, the logs, the broker binary."""

    def __init__(self, cache, binary, logs="logs"):
        self.cache, self.binary = cache, binary
        self.logs = os.path.join(cache, logs)
        os.makedirs(self.logs, exist_ok=True)

    def path(self, *names):
        """A path in the cache."""
        return os.path.join(self.cache, *names)


def _need(program, advice):
    if not shutil.which(program):
        raise SetupError(f"{program} is not installed: {advice}")


def _run(environment, part, command, cwd=None, env=None):
    log = os.path.join(environment.logs, f"setup-{part}.log")
    words = " ".join(command).split()
    turn = _MAVEN if "mvn" in words else _GO if "go" in words else contextlib.nullcontext()
    with turn, open(log, "ab") as out:
        out.write(f"$ {' '.join(command)}\n".encode())
        out.flush()
        try:
            done = subprocess.run(
                command,
                cwd=cwd,
                env={**os.environ, **(env or {})},
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
                timeout=STEP_SECONDS,
                check=False,
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise SetupError(f"{part}: {' '.join(command[:3])}: {error}; its log: {log}") from error
    if done.returncode:
        with open(log, encoding="utf-8", errors="replace") as text:
            tail = "".join(text.readlines()[-15:])
        raise SetupError(f"{part}: {' '.join(command[:4])} ended with {done.returncode}; its log: {log}\n{tail}")


def _hash(*paths):
    digest = hashlib.sha256()
    for path in sorted(paths):
        with open(path, "rb") as data:
            digest.update(os.path.basename(path).encode() + b"\0" + data.read() + b"\0")
    return digest.hexdigest()


def _sources(folder, *endings):
    found = []
    for base, _, names in os.walk(os.path.join(CLIENTS, folder)):
        found += [os.path.join(base, name) for name in names if name.endswith(endings)]
    return found


def _python_39():
    """Python 3.9, for which confluent-kafka 1.8 has wheels; the runner's own if there is none."""
    command = ["python3.9", "-c", "import ensurepip, sys; print(sys.executable)"]
    try:
        # pyenv starts only a version that is asked for.
        env = {**os.environ, "PYENV_VERSION": "3.9"}
        return subprocess.run(command, env=env, capture_output=True, text=True, timeout=60, check=True).stdout.strip()
    except (OSError, subprocess.SubprocessError):
        return sys.executable


def _python(requirements, folder=os.path.join(CLIENTS, "python"), interpreter=lambda: sys.executable):
    listed = os.path.join(folder, requirements)

    def install(environment, part):
        home = environment.path(part)
        shutil.rmtree(home, ignore_errors=True)
        _run(environment, part, [interpreter(), "-m", "venv", home])
        quiet = ["--quiet", "--disable-pip-version-check", "--no-deps"]
        _run(environment, part, [os.path.join(home, "bin", "pip"), "install", *quiet, "-r", listed])

    return install, lambda: [listed]


def _node(environment, part):
    _need("npm", "Node 26 or newer is needed for the Node clients")
    home = environment.path(part)
    os.makedirs(home, exist_ok=True)
    for path in _sources("node", ".json", ".npmrc", "js"):
        if "node_modules" not in path:
            shutil.copy(path, home)
    _run(environment, part, ["npm", "ci", "--no-audit", "--no-fund"], cwd=home)


def _go(environment, part):
    _need("go", "Go 1.27 or newer is needed for the Go clients")
    os.makedirs(environment.path(part), exist_ok=True)
    output = environment.path(part, "driver")
    _run(environment, part, ["go", "build", "-mod=readonly", "-o", output, "."], cwd=os.path.join(CLIENTS, "go"))


def _go_oldest(environment, part):
    _need("go", "Go 1.27 or newer is needed for the Go clients")
    os.makedirs(environment.path(part), exist_ok=True)
    command = ["go", "build", "-mod=readonly", "-modfile=oldest.mod", "-o", environment.path(part, "driver"), *oldest.GO_SOURCES]
    _run(environment, part, command, cwd=os.path.join(CLIENTS, "go"))


def _maven(environment, part, pom, folder, version):
    _need("java", "Java 25 or newer is needed for the Java clients and Kafka's tools")
    _need("mvn", "Maven is needed for the Java clients and Kafka's tools")
    # Maven writes beside the file it is given, so it is given a copy.
    work = environment.path(part, "pom-" + os.path.basename(folder))
    os.makedirs(work, exist_ok=True)
    shutil.copy(os.path.join(CLIENTS, "java", pom), os.path.join(work, "pom.xml"))
    shutil.rmtree(folder, ignore_errors=True)
    _run(
        environment,
        part,
        ["mvn", "-q", "-B", "dependency:copy-dependencies", f"-Dkafka.version={version}", f"-DoutputDirectory={folder}"],
        cwd=work,
    )


def _tools(environment, part):
    _maven(environment, part, "tools-pom.xml", environment.path(part, "jars"), KAFKA_VERSION)


def _jdbc(environment: Environment, part: str) -> None:
    _maven(environment, part, "jdbc-pom.xml", environment.path(part, "jars"), KAFKA_VERSION)


def _old_kafka(environment, part):
    _maven(environment, part, "tools-pom.xml", environment.path(part, "jars"), "3.9.1")


def _java(environment, part, versions=JAVA_CLIENT_VERSIONS):
    _need("javac", "a Java development kit is needed for the Java driver")
    for version in versions:
        _maven(environment, part, "driver-pom.xml", environment.path(part, f"jars-{version}"), version)
    _compile(environment, part, JAVA_DRIVER_VERSION, _sources("java", ".java"))


def _java_oldest(environment, part):
    _java(environment, part, (*oldest.JAVA_VERSIONS, JAVA_DRIVER_VERSION))


def _java_old(environment, part):
    _need("javac", "a Java development kit is needed for the old Java clients' program")
    for version in JAVA_OLD_VERSIONS:
        _maven(environment, part, "driver-pom.xml", environment.path(part, f"jars-{version}"), version)
    _compile(environment, part, JAVA_OLD_VERSIONS[-1], _sources("java-old", ".java"))


def _compile(environment, part, version, sources):
    """Compiled once against one version, run with each."""
    classes = environment.path(part, "classes")
    shutil.rmtree(classes, ignore_errors=True)
    libraries = os.path.join(environment.path(part, f"jars-{version}"), "*")
    _run(environment, part, ["javac", "-nowarn", "-d", classes, "-cp", libraries, *sources])


def _kcat(environment, part):
    if shutil.which("kcat"):
        return
    if os.geteuid() != 0 or not shutil.which("apt-get"):
        raise SetupError("kcat is not installed: install the Debian package kcat")
    _run(environment, part, ["apt-get", "update", "-q"])
    _run(environment, part, ["apt-get", "install", "-q", "-y", "--no-install-recommends", "kcat"])


def _nothing():
    return []


def _guide(language):
    """The program of a chapter of docs/standalone/first-split.md: in a copy of its folder, by the page's own commands."""

    def chapter():
        return guide.page()[0][language]

    def install(environment, part):
        home = environment.path(part)
        shutil.rmtree(home, ignore_errors=True)
        for path in chapter().files():
            copy = os.path.join(home, os.path.relpath(path, chapter().folder))
            os.makedirs(os.path.dirname(copy), exist_ok=True)
            shutil.copy(path, copy)
        for line in chapter().prepare:
            program = line.split()[0]
            if "/" not in program:
                _need(program, f"the {chapter().name} program of docs/standalone/first-split.md needs it")
            _run(environment, part, ["bash", "-euc", line], cwd=home)

    return install, lambda: [guide.PAGE, *chapter().files()]


def _framework_files(name):
    folder = os.path.join(FRAMEWORKS_DIRECTORY, name)
    return [entry.path for entry in os.scandir(folder) if entry.is_file()]


def _fresh_copy(environment, part, name):
    """Copies a framework's application into the cache, in the place of an earlier installation."""
    home = environment.path(part)
    shutil.rmtree(home, ignore_errors=True)
    os.makedirs(home)
    for path in _framework_files(name):
        shutil.copy(path, home)
    return home


def _maven_application(name, *properties):
    def install(environment, part):
        _need("javac", "a Java development kit is needed for Java frameworks")
        _need("mvn", "Maven is needed for Java frameworks")
        home = _fresh_copy(environment, part, name)
        arguments = [*properties, "-DoutputDirectory=jars"]
        _run(environment, part, ["mvn", "-q", "-B", "dependency:copy-dependencies", *arguments], cwd=home)
        sources = [name for name in os.listdir(home) if name.endswith(".java")]
        _run(environment, part, ["javac", "-nowarn", "-proc:none", "-d", "classes", "-cp", "jars/*", *sources], cwd=home)

    # This file has Spring's version.
    return install, lambda: [*_framework_files(name), os.path.abspath(__file__)]


def _nestjs(environment, part):
    _need("npm", "Node 26 or newer is needed for the NestJS application")
    _run(environment, part, ["npm", "ci"], cwd=_fresh_copy(environment, part, "nestjs"))


def _go_application(name, module_file="go.mod"):
    def install(environment, part):
        _need("go", "Go 1.27 or newer is needed for the Go applications")
        command = ["go", "build", "-mod=readonly", "-buildvcs=false", f"-modfile={module_file}", "-o", "app", "."]
        _run(environment, part, command, cwd=_fresh_copy(environment, part, name))

    return install, lambda: _framework_files(name)


# part -> (install, the files that it depends on)
PARTS = {
    "python": _python("requirements.txt"),
    "python-old": _python("requirements-old.txt"),
    "python-oldest": _python("requirements-oldest.txt"),
    "python-oldest-classic": _python("requirements-oldest-classic.txt", interpreter=_python_39),
    "node": (_node, lambda: [path for path in _sources("node", ".json", ".npmrc", "js") if "node_modules" not in path]),
    "go": (_go, lambda: _sources("go", ".go", ".mod", ".sum")),
    "go-oldest": (_go_oldest, lambda: [*_sources("go", ".go", ".mod", ".sum"), oldest.__file__]),
    "java-oldest": (_java_oldest, lambda: [*_sources("java", ".java", "driver-pom.xml"), oldest.__file__]),
    "java": (_java, lambda: _sources("java", ".java", "driver-pom.xml")),
    "java-old": (_java_old, lambda: [*_sources("java-old", ".java"), *_sources("java", "driver-pom.xml")]),
    "kafka-3.9": (_old_kafka, lambda: _sources("java", "tools-pom.xml")),
    "tools": (_tools, lambda: _sources("java", "tools-pom.xml")),
    "jdbc": (_jdbc, lambda: _sources("java", "jdbc-pom.xml")),
    "kcat": (_kcat, _nothing),
    "guide-java": _guide("java"),
    "guide-python": _guide("python"),
    "guide-go": _guide("go"),
    "guide-node": _guide("node"),
    **{f"spring-{major}": _maven_application("spring", f"-Dspring-kafka.version={version}") for major, version in SPRING_VERSIONS.items()},
    "spring-share": _maven_application("spring-share"),
    "connect": _maven_application("connect"),
    "streams": _maven_application("streams"),
    **{name: _python("requirements.txt", os.path.join(FRAMEWORKS_DIRECTORY, name)) for name in ("quix", "faststream", "faust")},
    "nestjs": (_nestjs, lambda: _framework_files("nestjs")),
    "watermill": _go_application("watermill"),
    "watermill-new": _go_application("watermill", "upgraded.mod"),
    "confluent-go": _go_application("confluent-go"),
    "parallel-consumer": _maven_application("parallel-consumer"),
}


def _ensure(environment, part):
    install, files = PARTS[part]
    wanted = _hash(*files())
    stamp = environment.path(f"{part}.stamp")
    # kcat is the system's, and may have gone since.
    if part != "kcat" and os.path.exists(stamp):
        with open(stamp, encoding="utf-8") as text:
            if text.read() == wanted:
                return
    begun = time.monotonic()
    install(environment, part)
    with open(stamp, "w", encoding="utf-8") as out:
        out.write(wanted)
    if time.monotonic() - begun > 1:
        print(f"set up {part} in {time.monotonic() - begun:.0f} s", flush=True)


def ensure(environment, parts):
    """Installs the parts, side by side; raises SetupError with every failure."""
    errors = []

    def work(part):
        try:
            _ensure(environment, part)
        except (SetupError, OSError) as error:
            errors.append(f"{part}: {error}")

    threads = [threading.Thread(target=work, args=(part,)) for part in sorted(parts)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if errors:
        raise SetupError("\n".join(errors))
