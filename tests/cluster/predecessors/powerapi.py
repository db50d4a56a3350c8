"""Answers as powermanapi does, for the systems b1 and up: powerapi.py PORT"""

import json
import re
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

STATES = {}
RESETS = {"On": "On", "ForceOn": "On", "ForceOff": "Off", "PowerCycle": "On", "ForceRestart": "On"}


class Handler(BaseHTTPRequestHandler):
    def answer(self, status, body):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def system(self, action):
        found = re.fullmatch(r"/power/v1/ComputerSystems/(b\d+)" + action, self.path)
        return found and found[1]

    def do_GET(self):
        if name := self.system(""):
            self.answer(200, {"id": self.path, "name": name, "powerState": STATES.get(name, "Off")})
        else:
            self.answer(404, "failed to get node status: server: no such nodes (209)")

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if body["ResetType"] not in RESETS:
            self.answer(501, "node reset failed: operation not supported")
        elif name := self.system("/Actions/ComputerSystem.Reset"):
            STATES[name] = RESETS[body["ResetType"]]
            self.answer(200, body)
        else:
            self.answer(501, "node reset failed: server: no such nodes (209)")


ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
