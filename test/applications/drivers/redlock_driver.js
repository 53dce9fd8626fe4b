// redlock, a lock library built on Lua scripts.
"use strict";
const assert = require("node:assert/strict");
const Redis = require("ioredis");
const Redlock = require("redlock");
const { address, distribute, serve } = require("./steps");

async function features() {
  const redis = new Redis(address);
  const impatient = new Redlock([redis], { retryCount: 0 });
  const patient = new Redlock([new Redis(address)], { retryCount: 1000, retryDelay: 10, retryJitter: 10 });

  // Several resources under one lock; they may live on several shards.
  const lock = await impatient.lock(["lock:a", "lock:b", "lock:c"], 60000);
  await assert.rejects(impatient.lock("lock:b", 60000), { name: "LockError" });
  assert.ok((await redis.pttl("lock:c")) > 50000);
  const extended = await lock.extend(120000);
  assert.ok((await redis.pttl("lock:a")) > 110000);
  await extended.unlock();
  assert.equal(await redis.exists("lock:a", "lock:b", "lock:c"), 0);
  await assert.rejects(extended.unlock(), { name: "LockError" });

  // A read-modify-write under the lock loses no update.
  await redis.set("counter", 0);
  const step = async () => {
    const mine = await patient.lock("lock:counter", 60000);
    await redis.set("counter", Number(await redis.get("counter")) + 1);
    await mine.unlock();
  };
  await Promise.all(Array.from({ length: 20 }, step));
  assert.equal(await redis.get("counter"), "20");

  // An unreleased lock expires.
  await redis.set("lock:forgotten", "somebody else", "PX", 50);
  await (await patient.lock("lock:forgotten", 60000)).unlock();
}

const clients = Array.from({ length: 4 }, () => new Redis(address)).map((redis) => ({ redis, redlock: new Redlock([redis]) }));
const balances = Array(clients.length * 25).fill(0); // no two clients share an account: a retry would wait for 200 ms

const work = (count) =>
  distribute(clients, count, async ({ redis, redlock }, n) => {
    const account = n % balances.length;
    const lock = await redlock.lock(`lock:account:${account}`, 60000);
    assert.equal(await redis.incr(`account:${account}`), ++balances[account]);
    await lock.unlock();
  });

serve({ features, work });
