// BullMQ, a job queue built on Lua scripts: node bullmq.test.js PORT. Its scripts use undeclared keys.
"use strict";
const assert = require("node:assert/strict");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");
const program = require("./program");

async function main(port) {
  const connection = { host: "127.0.0.1", port, maxRetriesPerRequest: null };
  const queue = new Queue("work", { connection });
  const events = new QueueEvents("work", { connection });
  await events.waitUntilReady();
  const seen = [];
  const work = async (job) => {
    seen.push(job.name);
    if (job.name === "fails" && job.attemptsMade === 0) throw new Error("the first time");
    return job.data.n * 2;
  };
  const worker = new Worker("work", work, { connection, concurrency: 4 });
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
  const child = (n) => ({ name: "child", queueName: "work", data: { n } });
  const tree = await flow.add({ name: "parent", queueName: "work", data: { n: 7 }, children: [child(1), child(2)] });
  assert.equal(await result(tree.job), 14);
  assert.deepEqual(Object.values(await tree.job.getChildrenValues()).sort(), [2, 4]);

  for (const one of [worker, events, queue, flow]) await one.close();
}

program("bullmq", main);
