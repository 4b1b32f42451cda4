"""Networks that can be cut or are slow: TCP forwarders on loopback."""

import contextlib
import queue
import socket
import struct
import threading
import time
from collections.abc import Sequence

from .cluster import HOST


class Link:
    """Forwards each of `ports` to its `targets`.

    While it is cut, nothing passes and nothing is closed. What was sent meanwhile arrives afterwards, as
    TCP's retransmissions do, so Kafka gets the late writes of a former owner.
    """

    def __init__(self, ports: Sequence[int], targets: Sequence[int]) -> None:
        self.connections: set[socket.socket] = set()
        self._is_open = threading.Event()
        self._is_open.set()
        self._listeners = [socket.create_server((HOST, port)) for port in ports]
        for listener, target in zip(self._listeners, targets, strict=True):
            threading.Thread(target=self._accept, args=(listener, target), daemon=True).start()

    def cut(self) -> None:
        """Holds back all bytes, in both directions."""
        self._is_open.clear()

    def mend(self) -> None:
        """Lets them pass."""
        self._is_open.set()

    def close(self) -> None:
        """Stops listening. A connection ends with either of its sides."""
        self.mend()
        for listener in self._listeners:
            # Wakes the thread in `accept`.
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, listener: socket.socket, target: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(listener.accept()[0], target), daemon=True).start()

    def _serve(self, near: socket.socket, target: int) -> None:
        self._is_open.wait()
        with contextlib.suppress(OSError), near, socket.create_connection((HOST, target)) as far:
            back = threading.Thread(target=self._copy, args=(far, near), daemon=True)
            back.start()
            self.connections.add(near)
            self._copy(near, far)
            self.connections.discard(near)
            back.join()

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 18):
                self._is_open.wait()
                sink.sendall(data)
        self._is_open.wait()
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_WR)


class DroppingLink(Link):
    """Forwards a free port to a broker. It resets the connections that bring the next requests of one API."""

    def __init__(self, target: int) -> None:
        self.dropped, self._api_key, self._dropped_max, self._lock = 0, -1, 0, threading.Lock()
        super().__init__([0], [target])
        self.address = f"{HOST}:{self._listeners[0].getsockname()[1]}"

    def drop(self, api_key: int, count: int) -> None:
        """Lets the next `count` requests of an API get lost, each with its connection."""
        with self._lock:
            self._api_key, self._dropped_max = api_key, self.dropped + count

    def _is_dropped(self, request: bytes) -> bool:
        with self._lock:
            is_dropped = int.from_bytes(request[:2]) == self._api_key and self.dropped < self._dropped_max
            self.dropped += is_dropped
            return is_dropped

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        if source not in self.connections:
            super()._copy(source, sink)
            return
        with contextlib.suppress(OSError), source.makefile("rb") as requests:
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while length := requests.read(4):
                request = requests.read(int.from_bytes(length))
                if self._is_dropped(request):
                    source.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    break
                sink.sendall(length + request)
        source.close()
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class DelayingLink(Link):
    """Delays all bytes by half of `round_trip` seconds each way, and counts them. It cannot be cut."""

    def __init__(self, ports: Sequence[int], targets: Sequence[int], round_trip: float) -> None:
        self.carried_bytes, self._delay, self._lock = 0, round_trip / 2, threading.Lock()
        super().__init__(ports, targets)

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        # The time at which each piece is due. An empty piece is the end.
        pieces: queue.Queue[tuple[float, bytes]] = queue.Queue(256)

        def deliver() -> None:
            while (piece := pieces.get())[1]:
                if (left := piece[0] - time.monotonic()) > 0:
                    time.sleep(left)
                with contextlib.suppress(OSError):
                    sink.sendall(piece[1])
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_WR)

        thread = threading.Thread(target=deliver, daemon=True)
        thread.start()
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 18):
                with self._lock:
                    self.carried_bytes += len(data)
                pieces.put((time.monotonic() + self._delay, data))
        pieces.put((0, b""))
        thread.join()
