"""
Uses Django's cache through django-redis, and from Django 4 on also through Django's own backend. With the argument
`clear`, each round also clears the cache. See workload.ts.
"""
import itertools
import select
import sys

import django
from django.conf import settings
from django.core.cache import caches

url, ca_file, tag, copy, *flags = sys.argv[1:]
location = f"{url}?ssl_ca_certs={ca_file}"
backends = ["django_redis.cache.RedisCache"]
if django.VERSION >= (4,):
    backends.append("django.core.cache.backends.redis.RedisCache")
settings.configure(CACHES={backend: {"BACKEND": backend, "LOCATION": location} for backend in backends})

for number in itertools.count(1):
    if select.select([sys.stdin], [], [], 0.02)[0]:
        break
    cache = caches[backends[number % len(backends)]]
    # Most of these keys have no hash tag, as in a real application, so they are in different slots.
    pages = {f"page:{copy}:{name}": {"round": number} for name in [tag, *range(8)]}
    first, second, *others = pages
    cache.set_many(pages, 600)
    assert cache.get_many(pages) == pages
    assert cache.touch(first, 900) and cache.touch(second, None) and not cache.touch("missing", 900)
    assert not cache.add(first, "other")
    cache.delete_many(others)
    assert list(cache.get_many(pages)) == [first, second]
    if "clear" in flags:
        cache.clear()
        assert cache.get_many(pages) == {}
        print(number, flush=True)
    else:
        cache.add(f"{tag}:count", 0, 600)
        print(cache.incr(f"{tag}:count"), flush=True)
