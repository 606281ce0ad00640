"""Registers two service instances with leases. The one that stops renewing disappears."""

import time

from etcd3gw.client import Etcd3Client
from etcd3gw.lease import Lease

PREFIX = "/services/web/"


def register(client: Etcd3Client, address: str) -> Lease:
    lease = client.lease(ttl=5)
    client.put(PREFIX + address, address, lease=lease)
    return lease


def list_instances(client: Etcd3Client) -> list[str]:
    return [address.decode() for address, _ in client.get_prefix(PREFIX)]


def main() -> None:
    client = Etcd3Client("localhost", 2379)
    healthy = register(client, "web-1:8080")
    register(client, "web-2:8080")  # Never renewed, as if it had crashed.
    print("instances:", *list_instances(client))

    while "web-2:8080" in list_instances(client):
        healthy.refresh()
        time.sleep(1)
    print("instances:", *list_instances(client))
    healthy.revoke()


if __name__ == "__main__":
    main()
