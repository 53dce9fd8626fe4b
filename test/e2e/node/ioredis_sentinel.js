// ioredis finds the primary through the sentinel on the given port, shuts it down, and writes to its successor.
"use strict";

const assert = require("assert");
const net = require("net");
const Redis = require("ioredis");

require("./program")("ioredis_sentinel", async (port) => {
  // No failoverDetector: if +switch-master arrives while ioredis is reconnecting, it rejects the waiting commands.
  const redis = new Redis({ sentinels: [{ host: "127.0.0.1", port }], name: "m",  maxRetriesPerRequest: null });
  redis.on("error", () => {}); // connections are refused until the failover ends
  await redis.set("counter", 1);
  assert.equal(await redis.wait(1, 0), 1);
  const before = redis.stream.remotePort;
  net.connect(before, "127.0.0.1").on("error", () => {}).write("SHUTDOWN NOSAVE NOW\r\n");
  await new Promise((resolve) => redis.once("close", resolve));
  net.connect(port, "127.0.0.1").end("SENTINEL SET m down-after-milliseconds 1000\r\n");
  assert.equal(await redis.incr("counter"), 2);
  assert.notEqual(redis.stream.remotePort, before);
});
