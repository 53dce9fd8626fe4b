// Connects with the version of node-redis that a library depends on. The argument "cluster" after the port selects its cluster client.
"use strict";
const { createRequire } = require("node:module");

const isCluster = process.argv[3] === "cluster";

async function connect(library, port) {
  const redis = createRequire(require.resolve(library))("redis");
  const node = { url: `redis://127.0.0.1:${port}` };
  const client = isCluster ? redis.createCluster({ rootNodes: [node] }) : redis.createClient(node);
  await client.connect();
  return client;
}

module.exports = { connect, isCluster };
