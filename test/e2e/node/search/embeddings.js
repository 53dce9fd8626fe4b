// A deterministic stand-in for an embedding model: each dimension counts one word.
"use strict";

const WORDS = ["cat", "dog", "fish", "bird"];
const embed = (text) => WORDS.map((word) => text.split(word).length - 1);

module.exports = {
  dimensions: WORDS.length,
  embedQuery: async (text) => embed(text),
  embedDocuments: async (texts) => texts.map(embed),
};
