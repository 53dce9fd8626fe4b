// What the drivers in JavaScript share. ../harness.py has the protocol.
"use strict";
const { createInterface } = require("node:readline");

exports.address = { host: "127.0.0.1", port: Number(process.argv[2]) };

/** Calls operation(client, n) for each n below `count`. The clients work concurrently, each on one operation at a time. */
exports.distribute = (clients, count, operation) =>
  Promise.all(
    clients.map(async (client, first) => {
      for (let n = first; n < count; n += clients.length) await operation(client, n);
    }),
  );

/** A step that throws ends the process, as any unhandled rejection does. */
exports.serve = async (steps) => {
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, count] = line.split(" ");
    await steps[name](Number(count));
    console.log(`${name}: ok`);
  }
  process.exit(0);
};
