// BullMQ, a job queue built on Lua scripts with undeclared keys. An optional second argument names the queue of `work`.
"use strict";
const assert = require("node:assert/strict");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");
const { address: connection, distribute, serve } = require("./steps");

async function features() {
  const queue = new Queue("features", { connection });
  const events = new QueueEvents("features", { connection });
  await events.waitUntilReady();
  const seen = [];
  const run = async (job) => {
    seen.push(job.name);
    if (job.name === "fails" && job.attemptsMade === 0) throw new Error("the first time");
    return job.data.n * 2;
  };
  const worker = new Worker("features", run, { connection, concurrency: 4 });
  const result = (job) => job.waitUntilFinished(events, 30000);

  const jobs = await queue.addBulk([...Array(20).keys()].map((n) => ({ name: "plain", data: { n } })));
  assert.deepEqual(await Promise.all(jobs.map(result)), [...Array(20).keys()].map((n) => n * 2));
  assert.equal(await result(await queue.add("delayed", { n: 4 }, { delay: 100 })), 8);
  assert.equal(await result(await queue.add("fails", { n: 5 }, { attempts: 3, backoff: 10 })), 10);
  assert.equal(seen.filter((name) => name === "fails").length, 2);

  await queue.upsertJobScheduler("every", { every: 50 }, { name: "repeated", data: { n: 1 } });
  while (seen.filter((name) => name === "repeated").length < 3) await new Promise((next) => setTimeout(next, 10));
  await queue.removeJobScheduler("every");

  const flow = new FlowProducer({ connection });
  const child = (n) => ({ name: "child", queueName: "features", data: { n } });
  const tree = await flow.add({ name: "parent", queueName: "features", data: { n: 7 }, children: [child(1), child(2)] });
  assert.equal(await result(tree.job), 14);
  assert.deepEqual(Object.values(await tree.job.getChildrenValues()).sort(), [2, 4]);

  for (const one of [worker, events, queue, flow]) await one.close();
}

const name = process.argv[3] ?? "mail";
const producers = Array.from({ length: 4 }, () => new Queue(name, { connection }));
const workers = producers.map(() => new Worker(name, async (job) => job.data.n * 2, { connection }));

async function work(count) {
  const results = [];
  const completed = new Promise((resolve) => {
    const collect = (_, result) => results.push(result) === count && resolve();
    for (const worker of workers) worker.removeAllListeners("completed").on("completed", collect);
  });
  await distribute(producers, count, (queue, n) => queue.add("job", { n }));
  await completed;
  assert.deepEqual(results.sort((a, b) => a - b), Array.from({ length: count }, (_, n) => n * 2));
}

serve({ features, work });
