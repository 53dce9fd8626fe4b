// Two socket.io servers that reach each other's clients through Redis's channels.
"use strict";
const assert = require("node:assert/strict");
const { once } = require("node:events");
const { createServer } = require("node:http");
const { createAdapter, createShardedAdapter } = require("@socket.io/redis-adapter");
const { createClient } = require("redis");
const { Server } = require("socket.io");
const { io } = require("socket.io-client");
const { serve } = require("./steps");

const url = process.env.REDIS_URL;

/** A socket.io server and one client of it, which is in the room `room`. */
async function station(makeAdapter, room) {
  const [publisher, subscriber] = await Promise.all([createClient({ url }).connect(), createClient({ url }).connect()]);
  const http = createServer();
  const server = new Server(http, { adapter: makeAdapter(publisher, subscriber) });
  server.on("connection", (socket) => socket.join(room));
  http.listen(0, "127.0.0.1");
  await once(http, "listening");
  const client = io(`http://127.0.0.1:${http.address().port}`, { transports: ["websocket"] });
  const heard = [];
  client.onAny((...message) => heard.push(message));
  client.on("question", (answer) => answer(room));
  await once(client, "connect");
  return { server, client, heard };
}

async function connectedPair(makeAdapter) {
  const [a, b] = await Promise.all([station(makeAdapter, "room a"), station(makeAdapter, "room b")]);
  // Only when both servers have subscribed do they know of each other. A request that is sent earlier may time out.
  const countSockets = ({ server }) => server.fetchSockets().then((sockets) => sockets.length, () => 0);
  while ((await countSockets(a)) < 2 || (await countSockets(b)) < 2);
  return [a, b];
}

async function askAll({ server }) {
  assert.deepEqual((await server.timeout(20000).emitWithAck("question")).sort(), ["room a", "room b"]);
}

async function talk(makeAdapter) {
  const [a, b] = await connectedPair(makeAdapter);
  a.server.emit("to all", 1);
  a.server.to("room b").emit("to b", { text: "ü", bytes: Buffer.from([0, 255]) });
  b.server.to("room a").emit("to a", 3);
  a.server.emit("last of a");
  b.server.emit("last of b");
  const complete = ({ heard }) => ["last of a", "last of b"].every((name) => heard.some((message) => message[0] === name));
  while (!complete(a) || !complete(b)) await new Promise((next) => setTimeout(next, 5));
  const sorted = ({ heard }) => heard.map((message) => message[0]).sort();
  assert.deepEqual(sorted(a), ["last of a", "last of b", "to a", "to all"]);
  assert.deepEqual(sorted(b), ["last of a", "last of b", "to all", "to b"]);
  assert.deepEqual(b.heard.find((message) => message[0] === "to b")[1], { text: "ü", bytes: Buffer.from([0, 255]) });

  await askAll(a);
  a.server.in("room b").disconnectSockets();
  await once(b.client, "disconnect");
  assert.ok(a.client.connected);
}

async function features() {
  await talk((publisher, subscriber) => createAdapter(publisher, subscriber, { key: "features" }));
  await talk((publisher, subscriber) => createShardedAdapter(publisher, subscriber, { subscriptionMode: "static" }));
}

const stations = connectedPair(createAdapter);

async function work(count) {
  for (let n = 0; n < count; n++) await askAll((await stations)[n % 2]);
}

serve({ features, work });
