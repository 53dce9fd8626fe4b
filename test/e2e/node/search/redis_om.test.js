// Redis OM: every kind of field, in hashes and in JSON.
"use strict";
const assert = require("node:assert/strict");
const { EntityId, Repository, Schema } = require("redis-om");
const program = require("../program");
const { connect } = require("./connect");

const FIELDS = {
  owner: { type: "string" },
  code: { type: "string", caseSensitive: true },
  price: { type: "number", sortable: true },
  open: { type: "boolean" },
  since: { type: "date", sortable: true },
  place: { type: "point" },
  dishes: { type: "string[]" },
  about: { type: "text", sortable: true, weight: 2 },
  note: { type: "string", indexed: false },
};
const CAFES = {
  a: { owner: "ann@example.com", code: "Ab", price: 12.5, open: true, since: new Date("2001-02-03"), note: "cash only",
       place: { longitude: 2.35, latitude: 48.86 }, dishes: ["onion soup", "tart"], about: "Roasting green coffee daily" },
  b: { owner: "Bo O'Neil-Ray", code: "ab", price: 7, open: false, since: new Date("2015-06-07"),
       place: { longitude: 2.13, latitude: 48.8 }, dishes: ["tart", "crêpe"], about: "Coffee and green tea" },
  c: { owner: "Cy", code: "c", price: 30, open: true, since: new Date("2022-10-11"),
       place: { longitude: -0.12, latitude: 51.5 }, dishes: ["pie"], about: "Sunday roasts" },
};
const nearParis = (km) => (circle) => circle.origin(2.35, 48.85).radius(km).kilometers;
const QUERIES = [
  ["abc", (s) => s],
  ["a", (s) => s.where("owner").eq("ANN@example.com")],
  ["b", (s) => s.where("owner").eq("Bo O'Neil-Ray")],
  ["ab", (s) => s.where("owner").not.eq("Cy")],
  ["b", (s) => s.where("code").eq("ab")],
  ["a", (s) => s.where("price").eq(12.5)],
  ["c", (s) => s.where("price").gt(12.5)],
  ["ab", (s) => s.where("price").between(7, 12.5)],
  ["ac", (s) => s.where("open").true()],
  ["b", (s) => s.where("open").false()],
  ["b", (s) => s.where("since").on(CAFES.b.since)],
  ["a", (s) => s.where("since").before(CAFES.b.since)],
  ["a", (s) => s.where("place").inRadius(nearParis(5))],
  ["c", (s) => s.where("place").not.inRadius(nearParis(50))],
  ["a", (s) => s.where("dishes").contains("onion soup")],
  ["bc", (s) => s.where("dishes").containsOneOf("crêpe", "pie")],
  ["ac", (s) => s.where("about").matches("roasted")],
  ["ab", (s) => s.where("about").matches("green coffee")],
  ["a", (s) => s.where("about").matchesExactly("green coffee")],
  ["c", (s) => s.where("about").matches("sun*")],
  ["ab", (s) => s.where("about").matches("kofee", { fuzzyMatching: true, levenshteinDistance: 2 })],
  ["c", (s) => s.where("open").true().and((t) => t.where("price").lt(10).or("dishes").contains("pie"))],
];

async function everyField(client, dataStructure) {
  const repository = (fields) => new Repository(new Schema(dataStructure, fields, { dataStructure }), client);
  const cafes = repository(FIELDS);
  await cafes.save("a", CAFES.a);
  await repository({ owner: FIELDS.owner }).createIndex();
  await cafes.createIndex(); // replaces the index, because the schema has changed
  for (const id of "bc") await cafes.save(id, CAFES[id]);

  for (const [ids, query] of QUERIES) {
    assert.deepEqual((await query(cafes.search()).return.allIds()).sort(), [...ids], `${dataStructure}: ${query}`);
  }
  assert.deepEqual(await cafes.search().sortDescending("price").return.allIds({ pageSize: 2 }), [..."cab"]);
  assert.deepEqual(await cafes.search().sortAscending("about").return.pageOfIds(1, 2), [..."ac"]);
  const oldest = await cafes.search().return.min("since");
  assert.equal(oldest[EntityId], "a");
  assert.deepEqual(Object.fromEntries(Object.entries(oldest)), CAFES.a);

  await cafes.save({ ...oldest, price: 99 });
  assert.equal(await cafes.search().return.maxId("price"), "a");
  await cafes.remove("a");
  await cafes.expire("b", 0);
  assert.equal(await cafes.search().return.count(), 1);
  await cafes.dropIndex();
  await cafes.dropIndex(); // recognizes the error by its text
  assert.equal((await cafes.fetch("c")).owner, "Cy");
}

async function nestedFields(client) {
  const fields = { city: { type: "string", path: "$.address.city" }, marks: { type: "number[]" } };
  const pupils = new Repository(new Schema("pupil", fields), client);
  await pupils.createIndex();
  await pupils.save("a", { address: { city: "Oslo" }, marks: [1, 9] });
  await pupils.save("b", { address: { city: null }, marks: [4, 5] });
  await pupils.save("c", { marks: [] });
  assert.equal(await pupils.search().return.count(), 3);
  assert.deepEqual(await pupils.search().where("city").eq("oslo").return.allIds(), ["a"]);
  assert.deepEqual(await pupils.search().where("marks").between(3, 6).return.allIds(), ["b"]);
}

program("Redis OM", async (port) => {
  const client = await connect("redis-om", port);
  await everyField(client, "HASH");
  await everyField(client, "JSON");
  await nestedFields(client);
});
