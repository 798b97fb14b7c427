"""Counts with the moving window of limits. Each count is a window that admits only one client. See workload.ts."""
import select
import sys

from limits import parse, storage, strategies

url, _, tag, copy = sys.argv[1:]
backend = storage.storage_from_string(url)
limiter = strategies.MovingWindowRateLimiter(backend)
once, thrice, often = parse("1/hour"), parse("3/hour"), parse("10000/hour")

assert limiter.hit(thrice, tag, copy, cost=2)
count = rounds = 0
while not select.select([sys.stdin], [], [], 0.05)[0]:
    count += 1
    while not limiter.hit(once, tag, str(count)):
        count += 1
    rounds += 1
    assert limiter.hit(often, tag, copy)
    assert limiter.get_window_stats(often, tag, copy)[1] == often.amount - rounds
    print(count, flush=True)
assert [limiter.hit(thrice, tag, copy) for _ in range(2)] == [True, False]
limiter.clear(thrice, tag, copy)
assert limiter.hit(thrice, tag, copy)
