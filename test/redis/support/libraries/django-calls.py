"""Calls the methods of Django's cache, which is configured as in the guide of django-redis. See caches.ts."""
import json
import sys
import threading

from django.conf import settings
from django.core.cache import cache

options = {"CLIENT_CLASS": "django_redis.client.DefaultClient"}
settings.configure(
    CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": sys.argv[1], "OPTIONS": options}}
)
output = threading.Lock()


def call(number, method, args):
    try:
        reply = json.dumps({"id": number, "result": getattr(cache, method)(*args)}, default=list)
    except Exception as error:
        reply = json.dumps({"id": number, "error": repr(error)})
    with output:
        print(reply, flush=True)


for line in sys.stdin:
    threading.Thread(target=call, args=json.loads(line)).start()
