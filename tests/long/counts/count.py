#!/usr/bin/python3
"""Counts the instructions and allocated bytes of five requests, and compares them with the committed figures.

Usage: count.py SERVER. KVORUM_UPDATE=1 writes the figures instead. docs/develop/counts.md describes the method.
"""

import contextlib
import os
import platform
import random
import re
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from itertools import pairwise
from pathlib import Path

import grpc

HERE = Path(__file__).resolve().parent
FIGURES = HERE / f"figures-{platform.machine()}.txt"
TIMEOUT_SECONDS = 120
TOLERANCE = 0.05
# The bytes of a small put vary by over 2 kB between runs.
TOLERANCE_MIN = 4096
PODS = 500
BATCHES = 11
SERVER_FLAGS = [
    "--data-dir=data",
    "--log-level=error",
    "--unsafe-no-fsync",
    "--heartbeat-interval=1000",
    "--election-timeout=10000",
    # Under valgrind 3.19, the server crashes when its memory accounting asks for the page size.
    "--kvorum-memory-limit-bytes=-1",
]


def varint(number: int) -> bytes:
    return (
        bytes([number])
        if number < 128
        else bytes([number & 127 | 128]) + varint(number >> 7)
    )


def field(tag: int, value: int | bytes) -> bytes:
    """Encodes a protobuf field that holds an integer or bytes."""
    if isinstance(value, int):
        return varint(tag << 3) + varint(value)
    return varint(tag << 3 | 2) + varint(len(value)) + value


def text(seed: int, length: int) -> bytes:
    """Returns a value of settings, which compresses like a Kubernetes object."""
    numbers = random.Random(seed)
    line = b'{"name":"SETTING_%03d","value":"%032x"},'
    return b"".join(
        line % (index, numbers.getrandbits(128)) for index in range(length // 60 + 1)
    )[:length]


def pod(number: int, version: int) -> tuple[bytes, bytes]:
    """Returns the key and the value of a Pod. Versions differ in their last 300 bytes."""
    return b"/pods/%03d" % number, text(number, 14_000) + text(PODS + version, 300)


class Client:
    def __init__(self, channel: grpc.Channel) -> None:
        self.channel = channel

    def call(self, method: str, request: bytes) -> bytes:
        send: Callable[..., bytes] = self.channel.unary_unary(
            f"/etcdserverpb.KV/{method}"
        )
        return bytes(send(request, timeout=TIMEOUT_SECONDS, wait_for_ready=True))

    def put(self, key: bytes, value: bytes) -> None:
        self.call("Put", field(1, key) + field(2, value))

    def put_small(self, number: int) -> None:
        self.put(b"/small", text(number, 256))

    def put_large(self, number: int) -> None:
        self.put(b"/large/%03d" % number, text(number, 200_000))

    def get(self, _: int) -> None:
        assert len(self.call("Range", field(1, b"/small"))) > 256, "the key is missing"

    def update_pod(self, number: int) -> None:
        key, value = pod(number, 1)
        # The Pods are the first writes, so their revisions start at 2.
        unchanged = field(2, 2) + field(3, key) + field(6, number + 2)
        put = field(2, field(1, key) + field(2, value))
        get = field(1, field(1, key))
        response = self.call("Txn", field(1, unchanged) + field(2, put) + field(3, get))
        assert len(response) < len(value), "the update conflicted"

    def list_page(self, _: int) -> None:
        page = self.call(
            "Range", field(1, b"/pods/") + field(2, b"/pods0") + field(3, PODS)
        )
        assert len(page) > PODS * 14_000, "Pods are missing"


# The name of each request, how to send it, and the size of a batch.
REQUESTS: list[tuple[str, Callable[[Client, int], None], int]] = [
    ("small-put", Client.put_small, 10),
    ("get", Client.get, 10),
    ("large-put", Client.put_large, 1),
    ("pod-update", Client.update_pod, 2),
    ("list-page", Client.list_page, 1),
]


class Instructions:
    name = "instructions"
    command = (
        "valgrind",
        "--quiet",
        "--tool=callgrind",
        "--instr-atstart=no",
        "--vgdb-prefix=vgdb",
    )

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.ask("instrumentation", "on")

    def ask(self, *words: str) -> str:
        command = [
            "vgdb",
            "--vgdb-prefix=vgdb",
            "--max-invoke-ms=1",
            f"--pid={self.pid}",
            *words,
        ]
        return subprocess.check_output(
            command, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT_SECONDS
        )

    def read(self) -> int:
        return sum(
            map(
                int,
                re.findall(
                    r"^events-\d+: (\d+)", self.ask("status", "internal"), re.MULTILINE
                ),
            )
        )


class AllocatedBytes:
    name = "bytes"
    command = (
        "gdb",
        "--batch",
        "--nx",
        "--readnever",
        f"--command={HERE}/allocations.py",
        "--args",
    )

    def __init__(self, pid: int) -> None:
        os.kill(
            int(subprocess.check_output(["pgrep", "--parent", str(pid)])),
            signal.SIGUSR1,
        )

    def read(self) -> int:
        return int.from_bytes(Path("allocated").read_bytes(), sys.byteorder)


@contextlib.contextmanager
def start_member(command: list[str]) -> Iterator[tuple[int, Client]]:
    """Runs one member in the current directory. Yields the process ID of `command`, and a client."""
    with (
        socket.create_server(("127.0.0.1", 0)) as first,
        socket.create_server(("127.0.0.1", 0)) as second,
    ):
        address = f"127.0.0.1:{first.getsockname()[1]}"
        peer = f"http://127.0.0.1:{second.getsockname()[1]}"
    flags = [
        f"--{kind}-client-urls=http://{address}" for kind in ["listen", "advertise"]
    ]
    flags += [f"--{kind}-peer-urls={peer}" for kind in ["listen", "initial-advertise"]]
    flags += [f"--initial-cluster=default={peer}", *SERVER_FLAGS]
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": os.getcwd(),
        "KVORUM_API_THREADS": "1",
    }
    options = {
        "grpc.enable_http_proxy": 0,
        "grpc.max_receive_message_length": -1,
        "grpc.max_reconnect_backoff_ms": 500,
        # A fixed, large window keeps pings and flow control out of the counts.
        "grpc.http2.bdp_probe": 0,
        "grpc.http2.lookahead_bytes": 16 << 20,
    }
    process = subprocess.Popen(
        command + flags,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
    )
    try:
        with grpc.insecure_channel(address, list(options.items())) as channel:
            yield process.pid, Client(channel)
    finally:
        # The kernel kills the server together with gdb.
        process.kill()
        process.wait()


def measure(
    server: str, meter_type: type[Instructions | AllocatedBytes]
) -> Iterator[tuple[str, int]]:
    """Yields each request's name and its count in the cheapest batch, because timers only ever add to a batch."""
    with tempfile.TemporaryDirectory(prefix="kvorum-counts-") as directory:
        os.chdir(directory)
        Path("allocated").write_bytes(bytes(8))
        with start_member([*meter_type.command, server]) as (pid, client):
            for number in range(PODS):
                client.put(*pod(number, 0))
            meter = meter_type(pid)
            for name, send, size in REQUESTS:
                readings = []
                # The first batch warms up, and is not counted.
                for batch in range(BATCHES + 1):
                    for index in range(size):
                        send(client, batch * size + index)
                    readings.append(meter.read())
                counts = [
                    (after - before) // size for before, after in pairwise(readings)
                ]
                assert min(counts) > 0, f"{meter.command[0]} counted nothing for {name}"
                yield name, min(counts)


def main() -> None:
    if len(sys.argv) != 2 or not os.access(sys.argv[1], os.X_OK):
        sys.exit(
            "usage: count.py SERVER (the path of a release build of kvorum, with its symbols)"
        )
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("count.py: interrupted"))
    server = os.path.abspath(sys.argv[1])
    updates = os.environ.get("KVORUM_UPDATE") == "1"
    if not updates and not FIGURES.exists():
        sys.exit(f"count.py: {FIGURES} is missing; run `make update-counts`")
    committed = (
        {}
        if updates
        else dict(line.rsplit(" ", 1) for line in FIGURES.read_text().splitlines())
    )
    lines = []
    has_changed = False
    for meter_type in (Instructions, AllocatedBytes):
        for request, count in measure(server, meter_type):
            name = f"{request} {meter_type.name}"
            figure = count if updates else int(committed[name])
            change = count / figure - 1
            is_close = abs(count - figure) <= max(figure * TOLERANCE, TOLERANCE_MIN)
            verdict = "ok" if is_close else "ROSE" if change > 0 else "FELL"
            print(f"{verdict:4} {name:24} {count:12,} {change:+7.1%}", flush=True)
            has_changed |= verdict != "ok"
            lines.append(f"{name} {count}\n")
    if updates:
        FIGURES.write_text("".join(lines))
    if has_changed:
        sys.exit(
            "count.py: the cost of a request has changed. If that is intended, run `make update-counts`"
        )


if __name__ == "__main__":
    main()
