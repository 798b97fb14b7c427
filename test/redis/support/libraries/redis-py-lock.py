"""Counts under redis-py's Lock. See workload.ts."""
import select
import sys

import redis

url, ca_file, tag, copy = sys.argv[1:]
client = redis.Redis.from_url(url, ssl_ca_certs=ca_file)

held_throughout = client.lock(f"{tag}:{copy}", timeout=600)
assert held_throughout.acquire(blocking=False)
while not select.select([sys.stdin], [], [], 0.02)[0]:
    with client.lock(f"{tag}:lock", timeout=600, sleep=0.02):
        count = int(client.get(f"{tag}:count") or 0) + 1
        client.set(f"{tag}:count", count)
    held_throughout.reacquire()
    print(count, flush=True)
assert not client.lock(f"{tag}:{copy}").acquire(blocking=False)
held_throughout.extend(10)
held_throughout.release()
