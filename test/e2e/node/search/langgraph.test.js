// LangGraph: a graph that resumes from its checkpoints, and the store of long-term memories.
"use strict";
const assert = require("node:assert/strict");
const { Annotation, START, StateGraph, emptyCheckpoint } = require("@langchain/langgraph");
const { RedisSaver } = require("@langchain/langgraph-checkpoint-redis");
const { ShallowRedisSaver } = require("@langchain/langgraph-checkpoint-redis/shallow");
const { RedisStore } = require("@langchain/langgraph-checkpoint-redis/store");
const program = require("../program");
const { isCluster } = require("./connect");
const embeddings = require("./embeddings");

const thread = (id) => ({ configurable: { thread_id: id } });

function newGraph(checkpointer) {
  return new StateGraph(Annotation.Root({ log: Annotation({ reducer: (old, added) => old.concat(added), default: () => [] }) }))
    .addNode("draft", () => ({ log: ["drafted"] }))
    .addNode("send", () => ({ log: ["sent"] }))
    .addEdge(START, "draft")
    .addEdge("draft", "send")
    .compile({ checkpointer, interruptBefore: ["send"] });
}

async function stepsOf(history) {
  const steps = [];
  for await (const { metadata } of history) steps.push(metadata.step);
  return steps;
}

async function checkpoints(url, Saver, keptSteps) {
  const [ann, bo] = [thread(`${Saver.name}-ann`), thread(`${Saver.name}-bo`)];
  const first = newGraph(await Saver.fromUrl(url));
  assert.deepEqual((await first.invoke({ log: ["ann"] }, ann)).log, ["ann", "drafted"]);
  await first.invoke({ log: ["bo"] }, bo);

  const saver = await Saver.fromUrl(url);
  const second = newGraph(saver);
  assert.deepEqual((await second.getState(ann)).next, ["send"]);
  assert.deepEqual((await second.invoke(null, ann)).log, ["ann", "drafted", "sent"]);
  assert.deepEqual(await stepsOf(second.getStateHistory(ann)), keptSteps);
  assert.deepEqual(await stepsOf(saver.list(null, { filter: { source: "loop", step: 2 } })), [2]);
  await saver.deleteThread(ann.configurable.thread_id);
  assert.deepEqual(await stepsOf(saver.list(ann)), []);
  assert.deepEqual(await stepsOf(saver.list(bo, { limit: 1 })), [1]);
}

// History is sorted by a time in milliseconds, so the order of ties matters.
async function checkpointsOfOneMillisecond(url) {
  const saver = await (isCluster ? RedisSaver.fromCluster([{ url }]) : RedisSaver.fromUrl(url));
  const { now } = Date;
  Date.now = () => 1700000000000;
  for (const step of [0, 1, 2]) await saver.put(thread("fast"), { ...emptyCheckpoint(), id: `id-${step}` }, { step }, {});
  Date.now = now;
  assert.deepEqual(await stepsOf(saver.list(thread("fast"))), [2, 1, 0]);
}

async function memories(url) {
  const options = { index: { dims: embeddings.dimensions, embed: embeddings } };
  const store = await (isCluster ? RedisStore.fromCluster([{ url }], options) : RedisStore.fromConnString(url, options));
  const ann = ["users", "ann"];
  await store.put(ann, "pet-1", { text: "has a fish" });
  await store.put(ann, "pet-1", { text: "has a cat", age: 3 });
  await store.put(ann, "pet-2", { text: "has a bird", age: 9 });
  await store.put(["users", "bo"], "pet-1", { text: "has a cat and a dog" });
  await store.put(["shops"], "corner", { text: "sells cat food" });
  assert.deepEqual((await store.get(ann, "pet-1")).value, { text: "has a cat", age: 3 });
  assert.deepEqual(await store.listNamespaces({ prefix: ["users"] }), [ann, ["users", "bo"]]);
  assert.deepEqual((await store.search(ann)).map((item) => item.key), ["pet-2", "pet-1"]);
  const similar = await store.search(["users"], { query: "cat", limit: 2 });
  assert.deepEqual(similar.map((item) => `${item.score.toFixed(2)} ${item.value.text}`).sort(), ["0.85 has a cat and a dog", "1.00 has a cat"]);
  await store.delete(ann, "pet-1");
  assert.equal(await store.get(ann, "pet-1"), null);
  const { totalDocuments, vectorDocuments } = await store.getStatistics();
  assert.deepEqual([totalDocuments, vectorDocuments], [3, 3]);
}

program("LangGraph", async (port) => {
  const url = `redis://127.0.0.1:${port}`;
  // To resume a graph, both savers call keys(), which the cluster client of node-redis 4 lacks.
  if (!isCluster) {
    await checkpoints(url, RedisSaver, [2, 1, 0, -1]);
    await checkpoints(url, ShallowRedisSaver, [2]);
  }
  await checkpointsOfOneMillisecond(url);
  await memories(url);
});
