// The vector store of LangChain.js. A text's vector counts its letters.
const assert = require("node:assert/strict");
const { RedisVectorStore } = require("@langchain/redis");
const { createClient } = require("redis");

const embed = (text) => [..."abcdefghijklmnopqrstuvwxyz"].map((letter) => text.split(letter).length - 1);
const embeddings = { embedQuery: async (text) => embed(text), embedDocuments: async (texts) => texts.map(embed) };
const contents = (documents) => documents.map((document) => document.pageContent);

async function main() {
  const redisClient = createClient({ url: process.argv[2] });
  await redisClient.connect();
  const options = { redisClient, indexName: "notes" };
  await RedisVectorStore.fromTexts(["red shoes", "a map"], [{ topic: "sport" }, { topic: "travel" }], embeddings, options);
  // A second store numbers its keys from the count in FT.INFO.
  const store = new RedisVectorStore(embeddings, options);
  await store.addDocuments([{ pageContent: "green tea", metadata: { topic: "food" } }]);
  assert.deepEqual(contents(await store.similaritySearch("red shoe", 3)), ["red shoes", "green tea", "a map"]);
  const [[found, distance]] = await store.similaritySearchWithScore("a map", 1);
  assert.deepEqual([found.metadata, distance], [{ topic: "travel" }, 0]);
  // The library escapes the quotes and colons of the metadata, so a name and its value are one word.
  assert.deepEqual(contents(await store.similaritySearch("red shoe", 3, ['"topic":"food"'])), ["green tea"]);
  await store.delete({ deleteAll: true });
  assert.equal(await redisClient.dbSize(), 0);
  await redisClient.quit();
}

main();
