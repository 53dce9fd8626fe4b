// Runs BullMQ jobs one after another: node bullmq_jobs.js PORT QUEUE COUNT.
"use strict";
const { Queue, Worker } = require("bullmq");
const program = require("./program");

async function main(port) {
  const [name, count] = process.argv.slice(3);
  const connection = { host: "127.0.0.1", port, maxRetriesPerRequest: null };
  const queue = new Queue(name, { connection });
  const worker = new Worker(name, async (job) => job.data.n, { connection });
  for (let n = 0; n < Number(count); n++) {
    const completed = new Promise((next) => worker.once("completed", next));
    await queue.add("job", { n });
    await completed;
  }
  await worker.close();
  await queue.close();
}

program("bullmq", main);
