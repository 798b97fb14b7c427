"""Runs one call of mixed-callers.ts for each line of JSON on standard input, and prints its result or its error."""
import json
import os
import sys
import time

import redis
from keyval_redis import Cluster, LockBusy, LockLost

cluster = Cluster(os.environ["REDIS_URL"])


def increment(name, key, lease_ms, hold_ms):
    with cluster.lock(name, lease=lease_ms / 1000) as lock:
        count = int(cluster.execute("GET", key, repeatable=True) or 0) + 1
        time.sleep(hold_ms / 1000)
        lock.write(lambda block: block.set(key, count))
        return {"count": count, "token": str(lock.token)}


for line in sys.stdin:
    call, *args = json.loads(line)
    try:
        result = increment(*args) if call == "increment" else cluster.execute(call, *args)
        print(json.dumps({"result": result}, default=bytes.decode))
    except (LockBusy, LockLost, redis.RedisError) as error:
        print(json.dumps({"error": repr(error)}))
