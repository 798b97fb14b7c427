"""
Takes one of keyval's own locks through redis-py, renews it, and writes only while it holds the lock.
See docs/guide/redis.md. Needs Python 3 and redis-py. It connects to the node in REDIS_URL, or to the local node.

    python3 examples/redis-lock.py
"""
import os
import sys

import redis

LOCK = "report"
PAGES = 3

# In a numbered database, such as /1, a lock can fence any key.
# The timeout must be longer than WAIT, and longer than a failover.
client = redis.Redis.from_url(os.environ.get("REDIS_URL", "redis://127.0.0.1:6234/1"), socket_timeout=30)


def write_report(token, handle):
    for page in range(1, PAGES + 1):
        # Each step must take less time than the lease. For longer steps, renew from a thread.
        if not client.execute_command("KV.RENEW", LOCK, handle):
            sys.exit(f"lost the lock {LOCK} before page {page}")
        # The lock can be lost even right after a renewal. EXEC then fails with FENCED and writes nothing.
        with client.pipeline(transaction=True) as block:
            block.execute_command("KV.FENCE", LOCK, token)
            block.set(f"{LOCK}:page:{page}", f"text of page {page}")
            block.execute()
        print(f"wrote page {page}")


try:
    grant = client.execute_command("KV.LOCK", LOCK, "LEASE", 5000, "WAIT", 2000)
    if grant is None:
        sys.exit(f"the lock {LOCK} is busy")
    token, handle, _lease_ms, _waited_ms = grant
    try:
        write_report(token, handle)
    finally:
        client.execute_command("KV.UNLOCK", LOCK, handle)
except redis.RedisError as error:
    sys.exit(f"stopped: {error}")
