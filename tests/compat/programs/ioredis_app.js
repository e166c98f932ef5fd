// ioredis with a transaction, a script, a blocking pop and a subscription.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const { Redis } = require("ioredis");
const { logError, run, url } = require("./rounds");

const connect = () => new Redis(url).on("error", logError);
const [client, worker, subscriber] = [connect(), connect(), connect()];
client.defineCommand("enqueue", { numberOfKeys: 2, lua: "return redis.call('RPUSH', KEYS[1], redis.call('INCR', KEYS[2]))" });

run(async (number) => {
  const [profile, lastId, jobs, news] = ["profile", "last-id", "jobs", "news"].map((kind) => `${kind}:${number}`);
  const replies = await client.multi().set(lastId, 41).hset(profile, "city", "London").hgetall(profile).exec();
  assert.deepEqual(replies, [[null, "OK"], [null, 1], [null, { city: "London" }]]);

  assert.deepEqual(await Promise.all([worker.blpop(jobs, 0), client.enqueue(jobs, lastId)]), [[jobs, "42"], 1]);

  await subscriber.subscribe(news);
  assert.deepEqual(await Promise.all([once(subscriber, "message"), client.publish(news, "hello")]), [[news, "hello"], 1]);
});
