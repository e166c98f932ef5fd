// Enqueues BullMQ jobs at a steady rate, and runs them. The queue's name is the first argument.
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");
const { logError, run, sentinels, url } = require("../../compat/programs/rounds");

const INTERVAL_MS = 50;

const name = process.argv[2];
const { hostname, port } = new URL(url);
const connection = process.env.APP_SENTINEL_PORTS ? { sentinels, name: "mymaster" } : { host: hostname, port: Number(port) };
const record = (state, item) => console.log(`${state} ${item} ${Date.now() / 1000}`);

new Worker(name, async (job) => record("completed", job.name), { connection }).on("error", logError);
const queue = new Queue(name, { connection }).on("error", logError);

run(async (number) => {
  // The item is not the job's ID, because BullMQ would then hide a command that was executed twice.
  const item = `${process.pid}-${number}`;
  await queue.add(item, {});
  record("acknowledged", item);
  await sleep(INTERVAL_MS);
});
