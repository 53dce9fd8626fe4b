// node-redis with its client-side cache, which depends on invalidation messages: node client_cache.test.js PORT.
"use strict";
const assert = require("node:assert/strict");
const { BasicClientSideCache, createClient } = require("redis");
const program = require("./program");

async function main(port) {
  const url = `redis://127.0.0.1:${port}`;
  const cache = new BasicClientSideCache();
  const reader = await createClient({ url, RESP: 3, clientSideCache: cache }).connect();
  const writer = await createClient({ url }).connect();
  const invalidated = (key) => new Promise((done) => cache.on("invalidate", (name) => String(name) === key && done()));

  await writer.set("k", "old");
  await writer.hSet("h", { a: "1", b: "2" });
  for (let i = 0; i < 10; i++) {
    assert.equal(await reader.get("k"), "old");
    assert.deepEqual({ ...(await reader.hGetAll("h")) }, { a: "1", b: "2" });
  }
  assert.deepEqual([cache.stats().hitCount, cache.stats().missCount], [18, 2]);

  // Each case has the invalidated key, the write that changes it, and the expected read result.
  const changes = [
    ["k", () => writer.set("k", "new"), () => reader.get("k"), "new"],
    ["k", () => writer.eval("return redis.call('APPEND', 'k', '!')"), () => reader.get("k"), "new!"],
    ["h", () => writer.multi().hDel("h", "a").set("other", "x").exec(), () => reader.hLen("h"), 1],
    ["null", () => writer.flushAll(), () => reader.get("k"), null],
  ];
  for (const [key, change, read, expected] of changes) {
    assert.notEqual(await read(), expected);
    const told = invalidated(key);
    await change();
    await told;
    assert.equal(await read(), expected);
  }

  await writer.set("short", "x", { PX: 50 });
  while ((await reader.exists("short")) === 1) await new Promise((next) => setTimeout(next, 5));
}

program("client-side caching", main);
