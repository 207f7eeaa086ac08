"""A Django site whose cache and sessions are in the cluster. It needs no database."""

import os
import time

from django.conf import settings
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import path

settings.configure(
    SECRET_KEY=os.environ["SECRET_KEY"],
    ALLOWED_HOSTS=["127.0.0.1", "localhost"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    CACHES={"default": {"BACKEND": "repram.django_cache.RepramCache", "LOCATION": os.environ["REPRAM_URL"]}},
    SESSION_ENGINE="repram.django_sessions",
)


def login(request, name):
    """A real site would check a password."""
    request.session.cycle_key()
    request.session["user"] = name
    return JsonResponse({"user": name})


def home(request):
    user = request.session.get("user")
    report = cache.get_or_set("report", lambda: f"made at {time.time()}", timeout=600)
    cache.add("views", 0, timeout=None)
    return JsonResponse({"user": user, "report": report, "views": cache.incr("views")})


urlpatterns = [path("", home), path("login/<name>", login)]
application = get_wsgi_application()
