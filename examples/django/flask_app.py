"""A Flask app whose rate limit is in the cluster."""

import repram.limits  # noqa: F401 (registers repram://)
from flask import Flask
from flask_limiter import Limiter
from flask_limiter.util import get_remote_address

app = Flask(__name__)
limiter = Limiter(get_remote_address, app=app, storage_uri="repram://")


@app.get("/")
@limiter.limit("20/hour")
def home():
    return {"report": "ready"}
