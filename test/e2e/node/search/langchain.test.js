// LangChain's two vector stores: nearest neighbours, with each kind of filter.
"use strict";
const assert = require("node:assert/strict");
const { FluentRedisVectorStore, Geo, Num, RedisVectorStore, Tag, Text } = require("@langchain/redis");
const program = require("../program");
const { connect, isCluster } = require("./connect");
const embeddings = require("./embeddings");

// In the order of their distance from "cat".
const DOCUMENTS = [
  { pageContent: "a cat", metadata: { kind: ["pet"], year: 2019, title: "Sleeping indoors", place: [2.35, 48.86] } },
  { pageContent: "a cat and a dog", metadata: { kind: ["pet", "farm"], year: 2021, title: "Old friends", place: [-0.12, 51.5] } },
  { pageContent: "cat, fish, bird", metadata: { kind: ["non-fiction"], year: 2023, title: "Friends of old", place: [2.13, 48.8] } },
  { pageContent: "a bird", metadata: { kind: ["farm"], year: 2025, title: "Early song", place: [13.4, 52.5] } },
];
const positions = (found) => found.map((one) => DOCUMENTS.findIndex((document) => document.pageContent === one.pageContent));

// The stores write all documents of a call in one transaction, which a cluster refuses for keys of different slots.
async function add(store, documents) {
  for (const batch of isCluster ? documents.map((one) => [one]) : [documents]) await store.addDocuments(batch);
}

async function basicStore(redisClient) {
  const store = new RedisVectorStore(embeddings, { redisClient, indexName: "basic" });
  // The store numbers its keys by the document count of FT.INFO.
  await add(store, DOCUMENTS.slice(2));
  await add(store, DOCUMENTS.slice(0, 2));
  const found = await store.similaritySearchWithScore("cat", 3);
  assert.deepEqual(found.map(([{ pageContent, metadata }]) => ({ pageContent, metadata })), DOCUMENTS.slice(0, 3));
  assert.deepEqual(found.map(([, distance]) => distance.toFixed(4)), ["0.0000", "0.2929", "0.4226"]);
  assert.deepEqual(positions(await store.similaritySearch("cat", 2, "*farm*")), [1, 3]);
  await store.delete({ ids: ["2"] });
  assert.deepEqual(positions(await store.asRetriever(2).invoke("cat")), [1, 2]);
  await store.delete({ deleteAll: true });
  assert.equal(await store.checkIndexExists(), false);
  for (const node of isCluster ? redisClient.masters.map((primary) => redisClient.nodeClient(primary)) : [redisClient]) {
    assert.equal(await (await node).dbSize(), 0);
  }
}

async function fluentStore(redisClient, ALGORITHM) {
  const store = new FluentRedisVectorStore(embeddings, {
    redisClient,
    indexName: ALGORITHM,
    indexOptions: { ALGORITHM, DISTANCE_METRIC: "COSINE" },
    customSchema: Object.entries({ kind: "tag", year: "numeric", title: "text", place: "geo" }).map(([name, type]) => ({ name, type })),
  });
  await add(store, DOCUMENTS);
  for (const [filter, expected] of [
    [undefined, [0, 1]],
    [Tag("kind").eq(["farm", "non-fiction"]), [1, 2]],
    [Tag("kind").ne("pet"), [2, 3]],
    [Num("year").gt(2021), [2, 3]],
    [Text("title").eq("old friends"), [1]],
    [Text("title").match("old friend"), [1, 2]],
    [Text("title").wildcard("*door*"), [0]],
    [Text("title").fuzzy("sogn"), [3]],
    [Geo("place").within(2.35, 48.85, 50, "km"), [0, 2]],
    [Tag("kind").eq("farm").and(Num("year").ne(2021)).or(Num("year").lte(2019)), [0, 3]],
    [Tag("kind").eq("absent"), []],
  ]) {
    assert.deepEqual(positions(await store.similaritySearch("cat", 2, filter)), expected, `${ALGORITHM}: ${filter}`);
  }
  assert.deepEqual((await store.similaritySearch("dog", 1))[0].metadata, DOCUMENTS[1].metadata);
}

program("LangChain", async (port) => {
  const client = await connect("@langchain/redis", port);
  await basicStore(client);
  await fluentStore(client, "FLAT");
  await fluentStore(client, "HNSW");
});
