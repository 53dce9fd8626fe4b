// ioredis and node-redis with mutual TLS: node tls_clients.js PORT CA CERT KEY.
"use strict";
const assert = require("node:assert/strict");
const fs = require("node:fs");
const Redis = require("ioredis");
const { createClient } = require("redis");

require("./program")("tls_clients", async (port) => {
  const [ca, cert, key] = process.argv.slice(3).map((path) => fs.readFileSync(path));
  const value = "v".repeat(300000);
  const io = new Redis({ port, host: "127.0.0.1", tls: { ca, cert, key }, retryStrategy: () => null });
  const node = createClient({ url: `rediss://127.0.0.1:${port}`, socket: { tls: true, ca, cert, key, reconnectStrategy: false } });
  await node.connect();
  const keys = Array.from({ length: 200 }, (_, i) => `k${i}`);
  await Promise.all(keys.map((name) => io.set(name, name)));
  assert.deepEqual(await Promise.all(keys.map((name) => node.get(name))), keys);
  const popped = io.blpop("list", 0);
  await node.rPush("list", value);
  assert.deepEqual(await popped, ["list", value]);
  await io.quit();
  await node.quit();
});
