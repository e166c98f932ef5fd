// node-redis's `multi`, with and without WATCH.
const assert = require("node:assert/strict");
const { createClient, WatchError } = require("redis");
const { logError, run, url } = require("./rounds");

async function main() {
  const client = await createClient({ url }).on("error", logError).connect();
  const other = await client.duplicate().on("error", logError).connect();
  await run(async (number) => {
    const [name, visits, profile, tags] = ["name", "visits", "profile", "tags"].map((kind) => `${kind}:${number}`);
    const replies = await client
      .multi()
      .set(name, "ada")
      .incr(visits)
      .hSet(profile, "city", "London")
      .sAdd(tags, ["a", "b"])
      .mGet([name, visits])
      .exec();
    assert.deepEqual(replies, ["OK", 1, 1, 2, ["ada", "1"]]);

    const rename = () => client.multi().set(name, "grace").hSet(profile, "city", "New York").exec();
    const read = () => Promise.all([other.get(name), other.hGet(profile, "city")]);
    await client.watch([name, visits]);
    await other.incr(visits);
    await assert.rejects(rename, WatchError);
    assert.deepEqual(await read(), ["ada", "London"]);

    await client.watch([name, visits]);
    await rename();
    assert.deepEqual(await read(), ["grace", "New York"]);
  });
}

main();
