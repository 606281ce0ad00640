"""Elects a leader, then fails over to a standby."""

import time
from concurrent.futures import ThreadPoolExecutor

from etcd3gw.client import Etcd3Client
from etcd3gw.lease import Lease

KEY = "/elections/scheduler"


def campaign(name: str) -> Lease:
    """Blocks until the candidate creates the key. It leads until its lease ends."""
    client = Etcd3Client("localhost", 2379)
    lease = client.lease(ttl=30)
    while not client.create(KEY, name, lease=lease):
        time.sleep(1)
        lease.refresh()
    return lease


def main() -> None:
    client = Etcd3Client("localhost", 2379)
    active = campaign("node-a")
    with ThreadPoolExecutor() as pool:
        elected = pool.submit(campaign, "node-b")
        print("leader:", client.get(KEY)[0].decode())

        active.revoke()
        standby = elected.result()
        print("leader:", client.get(KEY)[0].decode())
        standby.revoke()


if __name__ == "__main__":
    main()
