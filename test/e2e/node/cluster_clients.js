// Usage: cluster_clients.js PORT
// Runs the cluster clients of ioredis, node-redis and GLIDE against an empty cluster, one after the other. Then prints "ready",
// and all three increment counters until standard input ends.
"use strict";

const assert = require("node:assert/strict");
const { setTimeout: sleep } = require("node:timers/promises");
const { Cluster } = require("ioredis");
const { createCluster } = require("redis");
const { ClusterBatch, ClusterScanCursor, GlideClusterClient } = require("@valkey/valkey-glide");

const host = "127.0.0.1";
const KEYS = Array.from({ length: 30 }, (_, i) => `key:${i}`).sort();
const LIBRARY = "#!lua name=lib\nredis.register_function('read', function(keys) return redis.call('get', keys[1]) end)";
const TIMEOUT_MS = 30000;

async function fill(client) {
  await Promise.all(KEYS.map((key) => client.set(key, key)));
  assert.deepEqual(await Promise.all(KEYS.map((key) => client.get(key))), KEYS);
}

async function ioredis(port) {
  const client = new Cluster([{ host, port }], { slotsRefreshTimeout: TIMEOUT_MS, retryDelayOnMoved: 20, maxRedirections: 100 });
  await fill(client);
  const everywhere = (...command) => Promise.all(client.nodes("master").map((node) => node.call(...command)));
  assert.deepEqual((await everywhere("KEYS", "*")).flat().sort(), KEYS);
  assert.deepEqual(await client.multi().incr("{t}1").incr("{t}2").exec(), [[null, 1], [null, 1]]);
  const subscriber = client.duplicate();
  const message = new Promise((resolve) => subscriber.on("message", (_, text) => resolve(text)));
  await subscriber.subscribe("news");
  await client.publish("news", "hello");
  assert.equal(await message, "hello");
  subscriber.disconnect();
  await everywhere("FLUSHALL");
  return client;
}

async function nodeRedis(port) {
  const client = await createCluster({ rootNodes: [{ url: `redis://${host}:${port}` }], maxCommandRedirections: 1000 }).connect();
  await fill(client);
  assert.equal(await client.dbSize(), KEYS.length);
  assert.deepEqual(await client.mGet(KEYS), KEYS);
  await client.functionLoad(LIBRARY);
  for (const key of KEYS) assert.equal(await client.fCall("read", { keys: [key] }), key);
  await client.functionDelete("lib");
  let receive;
  const message = new Promise((resolve) => (receive = resolve));
  await client.sSubscribe("news", receive);
  assert.equal(await client.sPublish("news", "hello"), 1);
  assert.equal(await message, "hello");
  await client.sUnsubscribe("news");
  await client.flushAll();
  return client;
}

async function glide(port) {
  const client = await GlideClusterClient.createClient({
    addresses: [{ host, port }],
    requestTimeout: TIMEOUT_MS,
    advancedConfiguration: { connectionTimeout: TIMEOUT_MS },
  });
  await fill(client);
  assert.equal(await client.dbsize(), KEYS.length);
  const scanned = [];
  for (let cursor = new ClusterScanCursor(), keys; !cursor.isFinished(); scanned.push(...keys)) [cursor, keys] = await client.scan(cursor);
  assert.deepEqual(scanned.sort(), KEYS);
  assert.deepEqual(await client.exec(new ClusterBatch(true).incr("{t}1").incr("{t}2"), true), [1, 1]);
  assert.equal(await client.functionLoad(LIBRARY), "lib");
  await client.functionDelete("lib");
  await client.flushall();
  assert.equal(await client.dbsize(), 0);
  return client;
}

require("./program")("cluster clients", async (port) => {
  const clients = { ioredis: await ioredis(port), nodeRedis: await nodeRedis(port), glide: await glide(port) };
  let isOver = false;
  process.stdin.on("end", () => (isOver = true)).resume();
  console.log("ready");
  const count = async ([name, client]) => {
    for (let round = 1, isLast = false; !isLast; round++, await sleep(5)) {
      isLast = isOver;
      for (const tag of "abc") assert.equal(await client.incr(`{${tag}}${name}`), round, name);
    }
  };
  await Promise.all(Object.entries(clients).map(count));
});
