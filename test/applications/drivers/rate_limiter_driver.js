// rate-limiter-flexible, with both supported clients.
"use strict";
const assert = require("node:assert/strict");
const Redis = require("ioredis");
const { createClient } = require("redis");
const { RateLimiterRedis } = require("rate-limiter-flexible");
const { address, distribute, serve } = require("./steps");

async function limit(storeClient, options) {
  const limiter = new RateLimiterRedis({ storeClient, points: 5, duration: 600, ...options });
  const attempts = await Promise.allSettled(Array.from({ length: 12 }, () => limiter.consume("anna")));
  assert.equal(attempts.filter((attempt) => attempt.status === "fulfilled").length, 5);
  const { reason } = attempts.find((attempt) => attempt.status === "rejected");
  assert.equal(reason.remainingPoints, 0);
  assert.ok(reason.msBeforeNext > 500000 && reason.msBeforeNext <= 600000);

  assert.equal((await limiter.consume("bert", 2)).remainingPoints, 3);
  assert.equal((await limiter.reward("bert", 1)).consumedPoints, 1);
  assert.equal((await limiter.get("bert")).consumedPoints, 1);
  await limiter.block("bert", 1000);
  await assert.rejects(limiter.consume("bert"), (result) => result.msBeforeNext > 900000);
  assert.equal(await limiter.delete("bert"), true);
  assert.equal(await limiter.get("bert"), null);

  const short = new RateLimiterRedis({ storeClient, points: 1, duration: 1, ...options, keyPrefix: `${options.keyPrefix}:short` });
  await short.consume("carl");
  const { msBeforeNext } = await short.consume("carl").catch((result) => result);
  assert.ok(msBeforeNext <= 1000);
  while ((await short.get("carl")) !== null) await new Promise((next) => setTimeout(next, 20));
  assert.equal((await short.consume("carl")).consumedPoints, 1);
}

async function features() {
  const nodeRedis = await createClient({ socket: address }).connect();
  await Promise.all([
    limit(new Redis(address), { keyPrefix: "ioredis" }),
    limit(nodeRedis, { keyPrefix: "node-redis", useRedisPackage: true }),
  ]);
}

const POINTS = 10;
const REQUESTS_PER_USER = 20;
const limiters = Array.from({ length: 4 }, () => new RateLimiterRedis({ storeClient: new Redis(address), points: POINTS, duration: 600 }));
let round = 0;

async function work(count) {
  let admitted = 0;
  round++;
  await distribute(limiters, count, (limiter, n) =>
    limiter.consume(`user-${round}-${Math.floor(n / REQUESTS_PER_USER)}`).then(
      () => admitted++,
      (refusal) => assert.equal(refusal.remainingPoints, 0, refusal),
    ),
  );
  assert.equal(admitted, Math.floor(count / REQUESTS_PER_USER) * POINTS + Math.min(count % REQUESTS_PER_USER, POINTS));
}

serve({ features, work });
