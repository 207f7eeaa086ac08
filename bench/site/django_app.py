"""The site that django.ts measures. `STORE_URL` names our nodes or a Redis."""

import os
import time

import repram.limits  # noqa: F401 (registers repram://)
from django.conf import settings
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, JsonResponse
from django.urls import path
from limits import parse
from limits.storage import storage_from_string
from limits.strategies import FixedWindowRateLimiter

URL = os.environ["STORE_URL"]
VALUE = "x" * 1024
LIMIT = parse("1000000/minute")
BATCH = {f"batch/{number}": "x" * 100 for number in range(100)}

if URL.startswith("redis://"):
    CACHE = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": URL}
    SESSION_ENGINE = "django.contrib.sessions.backends.cache"
else:
    CACHE = {"BACKEND": "repram.django_cache.RepramCache", "LOCATION": URL.removeprefix("repram://")}
    SESSION_ENGINE = "repram.django_sessions"

settings.configure(
    SECRET_KEY="bench",
    ALLOWED_HOSTS=["127.0.0.1"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    CACHES={"default": CACHE},
    SESSION_ENGINE=SESSION_ENGINE,
)
limiter = FixedWindowRateLimiter(storage_from_string(URL))


def login(request):
    request.session["user"] = "ada"
    cache.set("report", VALUE, timeout=3600)
    return HttpResponse()


def page(request):
    allowed = limiter.hit(LIMIT, request.session["user"])
    report = cache.get("report")
    return HttpResponse(report, status=200 if allowed and report == VALUE else 500)


def batch(request):
    """Returns the milliseconds of each call."""
    began = time.perf_counter()
    failed = cache.set_many(BATCH)
    written = time.perf_counter()
    cache.delete_many(list(BATCH))
    times = {"setMany": 1000 * (written - began), "deleteMany": 1000 * (time.perf_counter() - written)}
    return JsonResponse(times, status=500 if failed else 200)


urlpatterns = [path("login", login), path("page", page), path("batch", batch)]
application = get_wsgi_application()
