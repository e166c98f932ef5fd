// ioredis in Sentinel mode, which checks the role of each server that it connects to.
const assert = require("node:assert/strict");
const { Redis } = require("ioredis");
const { logError, run, sentinels } = require("./rounds");

const connect = (role) => new Redis({ sentinels, name: "cache", role, failoverDetector: true }).on("error", logError);
const [primary, replica] = [connect("master"), connect("slave")];

run(async (number) => {
  assert.equal(await primary.set(`key:${number}`, number), "OK");
  // A failover may lose the write, which is no wrong result.
  if ((await replica.get(`key:${number}`)) !== String(number)) throw new Error("the replica lacks the key");
});
