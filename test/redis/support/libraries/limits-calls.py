"""Calls Python's limits, with a limit of one hit per hour for each user. See caches.ts."""
import json
import sys

from limits import parse, storage, strategies

backend = storage.storage_from_string(sys.argv[1])
limiter = strategies.MovingWindowRateLimiter(backend)
methods = {"hit": lambda user: limiter.hit(parse("1/hour"), user), "reset": backend.reset}

for line in sys.stdin:
    number, method, args = json.loads(line)
    try:
        reply = {"result": methods[method](*args)}
    except Exception as error:
        reply = {"error": repr(error)}
    print(json.dumps({"id": number, **reply}), flush=True)
