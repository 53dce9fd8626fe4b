// ioredis with each of the data types: node ioredis_types.test.js PORT.
"use strict";
const assert = require("node:assert/strict");
const Redis = require("ioredis");
const program = require("./program");

async function check(port, protocol) {
  const redis = new Redis({ port, protocol, host: "127.0.0.1", maxRetriesPerRequest: 1, retryStrategy: () => null });
  await redis.flushall();

  assert.equal(await redis.rpush("l", "a", "b", "c"), 3);
  assert.equal(await redis.lmove("l", "m", "LEFT", "RIGHT"), "a");
  assert.deepEqual(await redis.blpop("none", "l", 1), ["l", "b"]);
  assert.deepEqual(await redis.lrange("l", 0, -1), ["c"]);

  assert.equal(await redis.sadd("s", "a", "b"), 2);
  assert.equal(await redis.sadd("t", "b", "c"), 2);
  assert.deepEqual(await redis.sinter("s", "t"), ["b"]);
  assert.equal(await redis.sunionstore("u", "s", "t"), 3);

  assert.equal(await redis.hset("h", { a: 1, b: 2 }), 2);
  assert.deepEqual(await redis.hgetall("h"), { a: "1", b: "2" });
  assert.deepEqual(await redis.call("HEXPIRE", "h", 100, "FIELDS", 1, "a"), [1]);

  assert.equal(await redis.zadd("z", 1, "a", 2.5, "b"), 2);
  assert.deepEqual(await redis.zrange("z", 0, -1, "WITHSCORES"), ["a", "1", "b", "2.5"]);
  assert.equal(await redis.zunionstore("y", 2, "z", "s"), 2);
  assert.deepEqual(await redis.bzpopmax("z", 1), ["z", "b", "2.5"]);

  const id = await redis.xadd("x", "*", "f", "1");
  assert.equal(await redis.xgroup("CREATE", "x", "g", "0"), "OK");
  assert.deepEqual(await redis.xreadgroup("GROUP", "g", "me", "STREAMS", "x", ">"), [["x", [[id, ["f", "1"]]]]]);
  assert.equal(await redis.xack("x", "g", id), 1);

  assert.equal(await redis.geoadd("g", 13.361389, 38.115556, "Palermo", 15.087269, 37.502669, "Catania"), 2);
  assert.deepEqual(await redis.geosearch("g", "FROMLONLAT", 15, 37, "BYRADIUS", 100, "km", "ASC"), ["Catania"]);
  assert.equal(await redis.pfadd("p", "a", "b", "a"), 1);
  assert.equal(await redis.pfcount("p"), 2);

  await redis.rpush("n", 3, 1, 2);
  assert.deepEqual(await redis.sort("n", "DESC"), ["3", "2", "1"]);
  assert.equal(await redis.restore("copy", 0, await redis.dumpBuffer("n")), "OK");
  assert.deepEqual(await redis.lrange("copy", 0, -1), ["3", "1", "2"]);
  await redis.quit();
}

program("ioredis_types", async (port) => {
  for (const protocol of [2, 3]) await check(port, protocol);
});
