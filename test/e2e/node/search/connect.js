// Connects with the version of node-redis that a library depends on.
"use strict";
const { createRequire } = require("node:module");

module.exports = (library, port) =>
  createRequire(require.resolve(library))("redis").createClient({ url: `redis://127.0.0.1:${port}` }).connect();
