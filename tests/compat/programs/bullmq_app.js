// BullMQ: plain, delayed, prioritized and retried jobs, and a flow. The queue's name has no hash tag.
const assert = require("node:assert/strict");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");
const { batchSize, logError, run, url } = require("./rounds");

const { hostname, port } = new URL(url);
const options = { connection: { host: hostname, port: Number(port) } };

async function double(job) {
  if (job.opts.attempts > 1 && job.attemptsMade === 0) throw new Error("the first attempt fails");
  const children = Object.values(await job.getChildrenValues());
  return children.reduce((sum, value) => sum + value, 2 * job.data.number);
}

new Worker("numbers", double, options).on("error", logError);
const queue = new Queue("numbers", options).on("error", logError);
const events = new QueueEvents("numbers", options).on("error", logError);
const flows = new FlowProducer(options).on("error", logError);

async function batch(number) {
  await events.waitUntilReady();
  const add = async () => (await queue.add("double", { number })).waitUntilFinished(events);
  assert.deepEqual(new Set(await Promise.all(Array.from({ length: batchSize }, add))), new Set([2 * number]));
}

async function variety(number) {
  await events.waitUntilReady();
  const jobs = [];
  for (const jobOptions of [{}, { delay: 50 }, { priority: 2 }, { attempts: 2 }]) {
    jobs.push(await queue.add("double", { number }, jobOptions));
  }
  const step = { name: "double", queueName: "numbers", data: { number } };
  jobs.push((await flows.add({ ...step, children: [step, step] })).job);
  const results = await Promise.all(jobs.map((job) => job.waitUntilFinished(events)));
  assert.deepEqual(results, [2, 2, 2, 2, 6].map((factor) => factor * number));
}

// Each job that is awaited has a listener.
queue.setMaxListeners(0);
run(batchSize ? batch : variety);
