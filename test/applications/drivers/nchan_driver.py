"""Nchan, the publish/subscribe module of nginx. Messages are posted to one nginx, and the subscribers are on another."""

import json
import os
from http.client import HTTPConnection
from pathlib import Path

from steps import expect, serve, spawn
from support.resp import WAIT_SECONDS_MAX
from support.server import free_port
from support.wait import wait_until

CHANNELS, SUBSCRIBERS = 8, 3
BUFFERED = 10  # Nchan's default number of messages that a channel keeps
CONFIG = """
load_module /usr/lib/nginx/modules/ngx_nchan_module.so;
daemon off;
pid %(port)d.pid;
events {}
http {
    access_log off;
    client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
    upstream store { nchan_redis_server %(url)s; }
    server {
        listen 127.0.0.1:%(port)d;
        location = /status { nchan_stub_status; }
        location ~ ^/publish/(.+) { nchan_publisher; nchan_channel_id $1; nchan_redis_pass store; }
        location ~ ^/subscribe/(.+) { nchan_subscriber; nchan_channel_id $1; nchan_redis_pass store; }
    }
}
"""


def request(method, channel, body=None):
    publisher.request(method, f"/publish/{channel}", body, {"Accept": "text/json"})
    response = publisher.getresponse()
    return response.status, response.read()


def start_nginx():
    port = free_port()
    Path(f"{port}.conf").write_text(CONFIG % {"port": port, "url": os.environ["REDIS_URL"]}, encoding="utf-8")
    spawn("/usr/sbin/nginx", "-p", os.getcwd(), "-c", f"{port}.conf", "-e", "stderr", port=port)
    nginx = HTTPConnection("127.0.0.1", port, timeout=WAIT_SECONDS_MAX)

    def is_connected():
        nginx.request("GET", "/status")
        status = nginx.getresponse().read()
        return b"redis connected servers: 1" in status and b"redis unhealthy upstreams: 0" in status

    wait_until(is_connected)
    return nginx


def publish(channel, text):
    status, body = request("POST", channel, text)
    assert status in (201, 202), (status, body)


def subscribe(channel):
    """Returns an iterator over the messages of an EventSource."""
    connection = HTTPConnection("127.0.0.1", relay.port, timeout=WAIT_SECONDS_MAX)
    connection.request("GET", f"/subscribe/{channel}", headers={"Accept": "text/event-stream"})
    response = connection.getresponse()
    expect(200, response.status)
    return (line.decode().removeprefix("data: ").rstrip("\n") for line in response if line.startswith(b"data: "))


def features(_):
    texts = [f"message {number}" for number in range(BUFFERED + 5)]
    for text in texts:
        publish("history", text)
    expect(BUFFERED, json.loads(request("GET", "history")[1])["messages"])
    late = subscribe("history")
    expect(texts[-BUFFERED:], [next(late) for _ in range(BUFFERED)])

    expect(200, request("DELETE", "history")[0])
    expect([], list(late))


def work(count):
    for number in range(count):
        channel, text = number % CHANNELS, f"message {number}" + " text" * (number % 50)
        publish(channel, text)
        expect([text] * SUBSCRIBERS, [next(subscriber) for subscriber in subscribers[channel]])


publisher, relay = start_nginx(), start_nginx()
subscribers = [[subscribe(channel) for _ in range(SUBSCRIBERS)] for channel in range(CHANNELS)]
serve(features=features, work=work)
