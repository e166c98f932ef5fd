// Keyv's Redis store. It reports errors only as events, so every write is read back.
const assert = require("node:assert/strict");
const { Keyv } = require("keyv");
const { default: KeyvRedis } = require("@keyv/redis");
const { logError, run, url } = require("./rounds");

const keyv = new Keyv(new KeyvRedis(url));
keyv.on("error", logError);

run(async (number) => {
  await keyv.set(`greeting:${number}`, "hello", 600_000);
  assert.equal(await keyv.get(`greeting:${number}`), "hello");

  const entries = Array.from({ length: 20 }, (_, index) => ({ key: `item:${number}:${index}`, value: { index } }));
  const keys = entries.map(({ key }) => key);
  await keyv.setMany(entries);
  assert.deepEqual(await keyv.getMany(keys), entries.map(({ value }) => value));

  await keyv.deleteMany(keys.slice(0, 10));
  assert.deepEqual(await keyv.hasMany(keys), keys.map((_, index) => index >= 10));
});
