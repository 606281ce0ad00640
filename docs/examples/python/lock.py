"""Protects a counter with a distributed lock."""

import time
from concurrent.futures import ThreadPoolExecutor

from etcd3gw.client import Etcd3Client


def increment() -> None:
    client = Etcd3Client("localhost", 2379)
    lock = client.lock("counter", ttl=30)
    # acquire() does not wait, and `with lock` would ignore its result.
    while not lock.acquire():
        time.sleep(0.1)
    try:
        client.put("/counter", str(int(client.get("/counter")[0]) + 1))
    finally:
        lock.release()


def main() -> None:
    client = Etcd3Client("localhost", 2379)
    client.put("/counter", "0")
    with ThreadPoolExecutor() as pool:
        for worker in [pool.submit(increment) for _ in range(5)]:
            worker.result()
    print("counter:", client.get("/counter")[0].decode())


if __name__ == "__main__":
    main()
