#!/usr/bin/env python3
"""Runs Apache Kafka on loopback until Ctrl-C, to try `anabranch serve --upstream`. Its data is temporary."""

import argparse
import signal
import socket
import sys
import tempfile
import time
from pathlib import Path

from runner import setup
from runner.cluster import HOST, Cluster, Listener
from runner.errors import Failure

CACHE = Path(__file__).resolve().parent.parent / ".cache" / "compat"

# The plaintext listener is then the administrator's, who adds users and ACLs.
SECURED = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    "listener.name.users.scram-sha-512.sasl.jaas.config": (
        "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    ),
}


def arguments() -> argparse.Namespace:
    """Reads the command line."""
    parser = argparse.ArgumentParser(prog="cargo xtask kafka", description=__doc__)
    parser.add_argument("--brokers", type=int, choices=range(1, 10), default=1, metavar="N", help="default 1")
    parser.add_argument(
        "--port", type=int, default=19092, metavar="P", help="the first of 2 ports a broker (default 19092)"
    )
    parser.add_argument(
        "--sasl-port", type=int, metavar="P", help="turn ACLs on, and take SCRAM-SHA-512 from this port on"
    )
    parser.add_argument("--cache", default=str(CACHE), help="where Kafka is installed")
    options = parser.parse_args()
    if not 0 < options.port <= 65536 - 2 * options.brokers:
        parser.error(f"--port must be from 1 to {65536 - 2 * options.brokers}")
    if options.sasl_port is not None and not 0 < options.sasl_port <= 65536 - options.brokers:
        parser.error(f"--sasl-port must be from 1 to {65536 - options.brokers}")
    return options


def check_free(ports: range) -> None:
    """Fails if Kafka could not listen on one of the ports."""
    for port in ports:
        try:
            socket.create_server((HOST, port)).close()
        except OSError as error:
            raise Failure(f"cannot listen on port {port}: {error.strerror}; choose another --port") from error


def serve(cluster: Cluster) -> None:
    """Runs the cluster as long as one of its brokers lives. The others may be killed, to see what happens."""
    try:
        cluster.start()
        for number, server in enumerate(cluster.servers, 1):
            print(f"broker {number}: {server.bootstrap}, process {server.pid}, log {server.log_path}")
        print(f"\nKafka is ready at {cluster.bootstrap}. Put Anabranch in front of it:\n")
        print(f"    anabranch serve --upstream {cluster.bootstrap}\n")
        print("Ctrl-C stops Kafka and deletes its data.", flush=True)
        while any(server.alive() for server in cluster.servers):
            time.sleep(0.5)
        raise Failure("every broker has ended")
    except Failure as error:
        # The logs go with the directory.
        lines = Path(cluster.servers[0].log_path).read_text(errors="replace").splitlines()
        raise Failure("\n".join([f"{error}; the end of broker 1's log:", *lines[-15:]])) from error
    finally:
        cluster.close()


def main() -> None:
    """Installs Kafka if need be, and runs it."""
    options = arguments()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    ports = range(options.port, options.port + 2 * options.brokers)
    sasl_ports = (
        range(options.sasl_port, options.sasl_port + options.brokers) if options.sasl_port else range(0)
    )
    listeners = [Listener("USERS", "SASL_PLAINTEXT", sasl_ports, sasl_ports)] if sasl_ports else []
    environment = setup.Environment(options.cache, "")
    try:
        check_free(ports)
        check_free(sasl_ports)
        setup.ensure(environment, {"tools"})
        print(f"Starting Apache Kafka {setup.KAFKA_VERSION} ...", flush=True)
        with tempfile.TemporaryDirectory(prefix="kafka-", dir=options.cache) as directory:
            jars = environment.path("tools", "jars")
            serve(Cluster(directory, jars, ports[::2], listeners, SECURED if listeners else None))
    except (Failure, setup.SetupError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        print("Kafka has stopped.")


if __name__ == "__main__":
    main()
