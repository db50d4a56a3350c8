"""moto's EC2 on loopback, with small pages, throttling and late listings: ec2.py PORT.

moto ignores client tokens, so every request to create an instance that gets through makes one.
"""

import base64
import itertools
import json
import logging
import os
import re
import sys
import time

os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
os.environ["MOTO_EC2_LOAD_DEFAULT_AMIS"] = "false"

from moto.ec2.models import ec2_backends
from moto.server import create_backend_app
from werkzeug import Request, Response, run_simple

LATE_SECONDS = 4
THROTTLED = "<Response><Errors><Error><Code>RequestLimitExceeded</Code></Error></Errors></Response>"
moto = create_backend_app("ec2").test_client()
backend = ec2_backends["123456789012"]["us-east-1"]
requests = itertools.count()
hidden = []
stats = {"created": 0, "throttled": 0, "pages": 0, "userData": "", "market": "", "impaired": ""}


@Request.application
def serve(request: Request) -> Response:
    while hidden and hidden[0][0] < time.monotonic():
        backend.reservations.update([hidden.pop(0)[1]])
    if "terminate" in request.args:
        backend.terminate_instances([request.args["terminate"]])
    stats["impaired"] = request.args.get("impair", stats["impaired"])
    if request.method == "GET":
        running = [it for it in backend.all_instances() if "terminated" not in str(it.state)]
        return Response(json.dumps({**stats, "running": len(running)}))
    if next(requests) % 7 == 3:
        stats["throttled"] += 1
        return Response(THROTTLED, 503)
    form = request.form.to_dict()
    if "MaxResults" in form:
        form["MaxResults"] = "2"
        stats["pages"] += "NextToken" in form
    response = moto.post(
        "/", data=form, headers={"Authorization": request.headers["Authorization"]}
    )
    if form["Action"] == "RunInstances" and response.status_code == 200:
        stats["created"] += 1
        stats["market"] = form.get("InstanceMarketOptions.MarketType", "")
        stats["userData"] = base64.b64decode(form.get("UserData", "")).decode()
        hidden.append((time.monotonic() + LATE_SECONDS, backend.reservations.popitem()))
    if form["Action"] == "DescribeInstanceStatus" and stats["impaired"]:
        first = f"({stats['impaired']}</instanceId>.*?<status>)ok"
        return Response(re.sub(first, r"\1impaired", response.text, count=1, flags=re.DOTALL))
    return Response(response.data, response.status_code)


logging.getLogger("werkzeug").setLevel(logging.ERROR)
run_simple("127.0.0.1", int(sys.argv[1]), serve)
