"""rspamd, a spam filter. It loads only modules that keep their state in the server, each with its packaged configuration."""

import itertools
import json
import os
import random
import sys
from http.client import HTTPConnection
from pathlib import Path

from steps import expect, serve, spawn
from support.server import free_port
from support.wait import wait_until

PORT = free_port()
LEARNS = 200  # of each class, before rspamd classifies
BURST = 5  # mails from one user; rspamd has no rate limit by default
MODULES = ("greylist", "history_redis", "ratelimit", "replies")
CONFIG = f"""
options {{
    filters = "";
    url_tld = "$DBDIR/domains"; # the full list of top-level domains takes many seconds to compile
    disable_hyperscan = true; # there are no rules to compile
    dns {{ nameserver = ["127.0.0.1"]; }}
}}
logging {{ type = "console"; level = "error"; }}
worker "controller" {{ bind_socket = "127.0.0.1:{PORT}"; count = 1; secure_ip = "127.0.0.1"; }}
redis {{ servers = "127.0.0.1:{sys.argv[1]}"; }}
modules {{ {" ".join(f'path = "$PLUGINSDIR/{module}.lua";' for module in MODULES)} }}
"""
INCLUDES = ("actions", "groups", "statistic", *(f"modules.d/{module}" for module in MODULES))

generator = random.Random(1)
numbers = itertools.count()
PHRASES = {kind: [" ".join("".join(generator.choices("abcdefghiklmnoprstu", k=7)) for _ in range(6)) for _ in range(40)]
           for kind in ("spam", "ham")}


def request(path, body=None, **envelope):
    connection = HTTPConnection("127.0.0.1", PORT)
    connection.request("POST" if body else "GET", path, body, envelope)
    return json.load(connection.getresponse())


def mail(kind, headers=""):
    text = "\n".join(generator.sample(PHRASES[kind], 5))
    return f"{headers}Message-ID: <{next(numbers)}@example.org>\nContent-Type: text/plain\n\n{text}\n"


def scan(text, **envelope):
    return request("/checkv2", text, **{"IP": "192.0.2.1", "From": f"{next(numbers)}@example.org", "Rcpt": "anna@example.com"} | envelope)


def features(_):
    """rspamd may write to the server after it has replied, so the checks poll."""
    sent = scan(mail("ham"), User="anna@example.com", From="anna@example.com", Rcpt="bert@example.org")["message-id"]
    wait_until(lambda: sent in [row["message-id"] for row in request("/history")["rows"]])
    wait_until(lambda: "REPLY" in scan(mail("ham", f"To: anna@example.com\nIn-Reply-To: <{sent}>\n"))["symbols"])

    expect(["no action"] * BURST, [scan(mail("ham"), User="carl")["action"] for _ in range(BURST)])
    wait_until(lambda: scan(mail("ham"), User="carl")["action"] == "soft reject")


def work(count):
    cases = ("ham", {"BAYES_HAM"}, "no action"), ("spam", {"BAYES_SPAM", "GREYLIST"}, "soft reject")
    for kind, symbols, action in itertools.islice(itertools.cycle(cases), count):
        result = scan(mail(kind))
        expect((symbols, action), (set(result["symbols"]), result["action"]))


Path("rspamd.conf").write_text(CONFIG + "".join(f'.include "/etc/rspamd/{name}.conf"\n' for name in INCLUDES), encoding="utf-8")
Path("domains").write_text("com\norg\n", encoding="utf-8")
Path("local.d").mkdir()
Path("local.d/ratelimit.conf").write_text(f'rates {{ user {{ bucket {{ burst = {BURST}; rate = "1 / 1d"; }} }} }}\n', encoding="utf-8")
# --insecure lets it run as root.
spawn("rspamd", "--no-fork", "--insecure", "--config", "rspamd.conf",
      *(f"--var={name}={os.getcwd()}" for name in ("DBDIR", "RUNDIR", "LOGDIR", "LOCAL_CONFDIR")), port=PORT)
for learned in [*PHRASES] * LEARNS:
    expect({"success": True}, request(f"/learn{learned}", mail(learned)))
serve(features=features, work=work)
