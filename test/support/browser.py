"""Drives one tab of headless Chromium through the DevTools protocol, on a pipe."""

import base64
import itertools
import json
import os
import select
import socket
import subprocess
import tempfile
from pathlib import Path

REPLY_SECONDS_MAX = 120
FLAGS = ["--headless", "--remote-debugging-pipe", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--hide-scrollbars", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]


class Browser:
    """A context manager. `errors` collects the page's exceptions and violations of its security policy."""

    def __init__(self, program="chromium"):
        self.profile = tempfile.TemporaryDirectory(prefix="chromium-", ignore_cleanup_errors=True)
        self.pipe, theirs = socket.socketpair()
        flags = [*FLAGS, f"--user-data-dir={self.profile.name}", *(["--no-sandbox"] if os.geteuid() == 0 else [])]
        with theirs:  # Chromium reads descriptor 3 and writes 4
            self.process = subprocess.Popen(["sh", "-c", 'exec "$@" 3<&0 4<&0 </dev/null', "sh", program, *flags], stdin=theirs, stderr=subprocess.DEVNULL)
        self.ids, self.unread, self.errors, self.session = itertools.count(1), b"", [], {}
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        self.call("Runtime.enable")
        self.call("Log.enable")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.pipe.close()  # ends Chromium
        try:
            self.process.wait(REPLY_SECONDS_MAX)
        finally:
            self.process.kill()
            self.profile.cleanup()

    def receive(self):
        while b"\0" not in self.unread:
            data = select.select([self.pipe], [], [], REPLY_SECONDS_MAX)[0] and self.pipe.recv(1 << 20)
            assert data, "Chromium does not answer"
            self.unread += data
        message, self.unread = self.unread.split(b"\0", 1)
        return json.loads(message)

    def call(self, method, **params):
        number = next(self.ids)
        self.pipe.sendall(json.dumps({"id": number, "method": method, "params": params, **self.session}).encode() + b"\0")
        while (message := self.receive()).get("id") != number:
            if message.get("method") == "Runtime.exceptionThrown" or message.get("params", {}).get("entry", {}).get("source") == "security":
                self.errors.append(message["params"])
        assert "result" in message, message
        return message["result"]

    def resize(self, width, height=800):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def open(self, url):
        self.call("Page.navigate", url=url)

    def evaluate(self, expression):
        """Returns its value, after waiting for it if it is a promise."""
        reply = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in reply, reply
        return reply["result"].get("value")

    def text(self, selector):
        """The text of the first matching element; empty if there is none, or it is hidden."""
        return self.evaluate(f"(node => node?.checkVisibility() ? node.innerText : '')(document.querySelector({json.dumps(selector)}))").replace("\xa0", " ")

    def screenshot(self, path):
        """Saves the whole page as PNG."""
        width, height = self.evaluate("[innerWidth, Math.ceil(document.body.getBoundingClientRect().bottom)]")
        self.resize(width, height)
        self.evaluate("new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))")
        Path(path).write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))
