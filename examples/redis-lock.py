"""
keyval's own locks for Python, with renewal, a deadline, fenced writes and failover among the nodes.
Copy this file into your project as keyval_redis.py, as docs/guide/mixed-applications.md shows.
It needs Python 3 and redis-py 4.3 or later.

As a program, it writes a report under a lock. REDIS_URL has the URLs of one or more nodes, separated by commas.

    python3 examples/redis-lock.py
"""
import contextlib
import functools
import logging
import math
import os
import re
import socket
import sys
import threading
import time
from typing import Any, Callable, Iterator

import redis
from redis.backoff import NoBackoff
from redis.client import Pipeline
from redis.exceptions import ClusterDownError
from redis.retry import Retry

# All durations are in seconds. A node retries a command through a failover, so its reply can take long.
REPLY_TIMEOUT = 30
# A renewal must give up on a frozen node while there is still time to try another.
QUICK_TIMEOUT = 2
RETRY_PAUSE = 0.1
MAX_WAIT = 3600


class LockBusy(Exception):
    """Another client held the lock for the entire wait."""


class LockLost(Exception):
    """Another client may hold the lock now, so the work must stop."""


class Cluster:
    """Sends commands to one node, and moves to the next when that node fails. Threads may share it."""

    def __init__(self, urls: str) -> None:
        self._urls = re.split(r",\s*(?=rediss?://)", urls)

    def execute(self, *command: Any, repeatable: bool = False) -> Any:
        """Sends one command, such as execute("GET", key), and returns its reply. See call()."""
        return self.call(lambda node: node.execute_command(*command), repeatable=repeatable)

    def call(
        self, request: Callable[[redis.Redis], Any], repeatable: bool = False, timeout: int = REPLY_TIMEOUT
    ) -> Any:
        """
        Returns the result of request(node), which sends one command or one transaction. Tries each node at most once.
        A request that may have taken effect raises its redis.RedisError, unless it is `repeatable`, as a read is.
        """
        urls = self._urls
        for index, url in enumerate(urls, 1):
            is_last, is_sent = index == len(urls), False
            try:
                if not is_last and timeout > QUICK_TIMEOUT:
                    _client(url, QUICK_TIMEOUT).ping()  # Finds a dead node while the request can still go to another.
                is_sent = True
                return request(_client(url, timeout))
            except redis.RedisError as error:
                is_unknown = is_outcome_unknown(error)
                if not (is_unknown or isinstance(error, ClusterDownError) or _has_code(error, "CLUSTERDOWN")):
                    raise
                self._urls = urls[index:] + urls[:index]
                if is_last or (is_sent and is_unknown and not repeatable):
                    raise

    @contextlib.contextmanager
    def lock(self, name: str, wait: float = 10, lease: float = 10) -> Iterator["Lock"]:
        """
        Holds the lock during a `with` block, and renews it from a thread.
        Raises LockBusy after `wait` seconds, and LockLost at the end of the block if the lock was found to be lost.
        """
        if wait is None or not 0 <= wait <= MAX_WAIT:
            raise ValueError(f"wait must be from 0 to {MAX_WAIT} seconds, got {wait}")
        wait_end = time.monotonic() + wait
        options = ("LEASE", round(lease * 1000), "LABEL", f"{socket.gethostname()}:{os.getpid()}")

        def acquire(node: redis.Redis) -> Lock:
            sent = time.monotonic()
            wait_ms = max(0, round((wait_end - sent) * 1000))
            grant = node.execute_command("KV.LOCK", name, *options, "WAIT", wait_ms)
            if grant is None:
                raise LockBusy(f"the lock {name} is busy")
            token, handle, lease_ms, waited_ms = grant
            return Lock(self, name, int(token), handle, lease_ms / 1000, sent + waited_ms / 1000)

        # If a reply is lost, the lock that it granted expires with its lease.
        lock = self.call(acquire, repeatable=True, timeout=math.ceil(wait) + REPLY_TIMEOUT)
        try:
            if lock.seconds_left() < lease / 2:  # After a long wait, the reply understates the time that is left.
                lock._renew()
            lock.check()
            threading.Thread(target=lock._keep_renewing, daemon=True).start()
            yield lock
            lock.check()
        finally:
            lock._release()


class Lock:
    """A lock that Cluster.lock has acquired. Send its fencing `token` with each write to another database."""

    def __init__(self, cluster: Cluster, name: str, token: int, handle: bytes, lease: float, start: float) -> None:
        self.name = name
        self.token = token
        self._cluster = cluster
        self._handle = handle
        self._lease = lease
        self._deadline = start + lease
        self._ended = threading.Event()

    def seconds_left(self) -> float:
        """Returns the time until the lease ends unless it is renewed, or 0 if the lock is lost."""
        return 0 if self._ended.is_set() else max(0, self._deadline - time.monotonic())

    def check(self) -> None:
        """Raises LockLost if the lock is lost or its deadline has passed. Call it before each step of the work."""
        if self.seconds_left() == 0:
            raise LockLost(f"lost the lock {self.name}")

    def write(self, queue: Callable[[Pipeline], Any]) -> list:
        """
        Runs the commands that queue(block) adds as one fenced transaction, and returns their replies.
        Raises LockLost if the lock is lost, and then writes nothing. For other errors, see is_outcome_unknown().
        """

        def send(node: redis.Redis) -> list:
            with node.pipeline(transaction=True) as block:
                block.execute_command("KV.FENCE", self.name, self.token)
                queue(block)
                return block.execute()[1:]

        self.check()
        try:
            return self._cluster.call(send)
        except redis.ResponseError as error:
            if not _has_code(error, "FENCED"):
                raise
            self._ended.set()
            raise LockLost(f"lost the lock {self.name}: {error}") from error

    def _renew(self) -> None:
        def send(node: redis.Redis) -> None:
            sent = time.monotonic()  # The lease counts from the request, because the reply can be late.
            if node.execute_command("KV.RENEW", self.name, self._handle):
                self._deadline = sent + self._lease
            else:
                self._ended.set()

        self._cluster.call(send, repeatable=True, timeout=QUICK_TIMEOUT)

    def _keep_renewing(self) -> None:
        while not self._ended.wait(max(RETRY_PAUSE, self.seconds_left() - self._lease * 2 / 3)):
            with contextlib.suppress(redis.RedisError):  # If the failures last, the deadline stops the work.
                self._renew()

    def _release(self) -> None:
        self._ended.set()
        try:
            self._cluster.execute("KV.UNLOCK", self.name, self._handle, repeatable=True)
        except redis.RedisError as error:
            logging.getLogger(__name__).warning("the lock %s may stay held until its lease ends: %s", self.name, error)


def is_outcome_unknown(error: Exception) -> bool:
    """Returns whether a command that failed with this error may have taken effect."""
    return isinstance(error, (redis.ConnectionError, redis.TimeoutError)) or _has_code(error, "AMBIGUOUS")


@functools.lru_cache(maxsize=64)
def _client(url: str, timeout: int) -> redis.Redis:
    # redis-py must not resend a command by itself, because the command could run twice.
    return redis.Redis.from_url(url, socket_timeout=timeout, retry=Retry(NoBackoff(), 0))


def _has_code(error: Exception, code: str) -> bool:
    return str(error).startswith(f"{code} ")


def main() -> None:
    # In a numbered database, such as /1, a lock can fence any key. To share a lock with a Node.js service under the same
    # name, use database 0, and give the lock and its keys the same {tag}.
    cluster = Cluster(os.environ.get("REDIS_URL", "redis://127.0.0.1:6234/1"))
    try:
        with cluster.lock("report", wait=2, lease=5) as lock:
            for page in (1, 2, 3):
                lock.write(lambda block: block.set(f"report:page:{page}", f"text of page {page}"))
                print(f"wrote page {page}")
    except LockBusy as error:
        sys.exit(str(error))
    except (LockLost, redis.RedisError) as error:
        sys.exit(f"stopped: {error}")


if __name__ == "__main__":
    main()
