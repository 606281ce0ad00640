"""Reads a setting and watches it for changes."""

from etcd3gw.client import Etcd3Client

KEY = "/config/log-level"


def main() -> None:
    client = Etcd3Client("localhost", 2379)
    client.put(KEY, "info")

    # The watch starts before the read, so it misses no change.
    changes, cancel = client.watch(KEY)
    try:
        print("log level:", client.get(KEY)[0].decode())
        client.put(KEY, "debug")
        print("log level:", next(changes)["kv"]["value"].decode())
    finally:
        cancel()


if __name__ == "__main__":
    main()
