"""The grpcio client of run.sh, which describes the arguments and the steps."""

import os
import sys
import time
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path
from queue import Queue
from threading import Thread

import grpc

# run.sh generates these modules.
rpc = import_module("rpc_pb2")
rpc_stubs = import_module("rpc_pb2_grpc")
auth = import_module("auth_service_pb2")
auth_stubs = import_module("auth_service_pb2_grpc")

LEASE_SECONDS = 90


class Trial:
    def __init__(self, channel: grpc.Channel, key: bytes) -> None:
        self.channel = channel
        self.key = key
        self.values: Queue[bytes] = Queue()
        self.next_revision = 1
        login = auth.AuthenticateRequest(name="root", password="secret")
        token = auth_stubs.AuthStub(channel).Authenticate(login).token
        self.options = {"metadata": [("token", token)], "wait_for_ready": True}
        self.leases = rpc_stubs.LeaseStub(channel)
        grant = rpc.LeaseGrantRequest(TTL=LEASE_SECONDS)
        self.lease = self.leases.LeaseGrant(grant, **self.options).ID

    def keep_alive(self) -> None:
        def renewals() -> Iterator[object]:
            while True:
                yield rpc.LeaseKeepAliveRequest(ID=self.lease)
                time.sleep(LEASE_SECONDS / 6)

        for response in self.leases.LeaseKeepAlive(renewals(), **self.options):
            if response.TTL <= 0:
                raise RuntimeError("the lease expired")

    def watch(self) -> None:
        create = rpc.WatchCreateRequest(key=self.key, start_revision=self.next_revision)
        requests = iter([rpc.WatchRequest(create_request=create)])
        stub = rpc_stubs.WatchStub(self.channel)
        for response in stub.Watch(requests, **self.options):
            if response.canceled:
                raise RuntimeError(f"the watch ended: {response.cancel_reason}")
            for event in response.events:
                self.next_revision = event.kv.mod_revision + 1
                self.values.put(event.kv.value)

    def put_and_watch(self, value: bytes) -> None:
        put = rpc.PutRequest(key=self.key, value=value, lease=self.lease)
        rpc_stubs.KVStub(self.channel).Put(put, **self.options)
        print(self.values.get(timeout=60).decode(), flush=True)


def resume(stream: Callable[[], None]) -> None:
    """Reopens a stream whose member has stopped, which grpcio leaves to its caller."""
    while True:
        try:
            stream()
        except grpc.RpcError as error:
            is_unavailable = error.code() == grpc.StatusCode.UNAVAILABLE
            if not (is_unavailable or os.getenv("REOPEN_AFTER_ANY_ERROR")):
                raise
        time.sleep(0.5)


def main(key: str, target: str, ca_file: str) -> None:
    if ca_file:
        credentials = grpc.ssl_channel_credentials(Path(ca_file).read_bytes())
        channel = grpc.secure_channel(target, credentials)
    else:
        channel = grpc.insecure_channel(target)
    trial = Trial(channel, key.encode())
    for stream in (trial.keep_alive, trial.watch):
        Thread(target=resume, args=[stream], daemon=True).start()
    trial.put_and_watch(b"before")
    while not Path("restarted").exists():
        time.sleep(1)
    trial.put_and_watch(b"after")


if __name__ == "__main__":
    main(*sys.argv[1:])
