// Keeps eight BullMQ queues busy with plain, delayed and retried jobs, and with flows across queues. No name has a hash tag.
const { setTimeout: sleep } = require("node:timers/promises");
const { FlowProducer, Queue, Worker } = require("bullmq");
const { logError, run, url } = require("../../compat/programs/rounds");

const NAMES = ["mail", "video", "billing", "reports", "push", "exports", "sms", "thumbnails"];
const MAX_BACKLOG = 1500;
// Delayed jobs are due at multiples of this, so that all queues release many at the same moment.
const DUE_PERIOD_MS = 5000;

const { hostname, port } = new URL(url);
const options = { connection: { host: hostname, port: Number(port) } };
const record = (state, item) => console.log(`${state} ${item} ${Date.now() / 1000}`);
let backlog = 0;

async function complete(job) {
  if (job.opts.attempts > 1 && job.attemptsMade === 0) throw new Error("the first attempt fails");
  record("completed", job.name);
  backlog--;
}

NAMES.forEach((name) => new Worker(name, complete, options).on("error", logError));
const queues = NAMES.map((name) => new Queue(name, options).on("error", logError));
const flows = new FlowProducer(options).on("error", logError);

// Adds one job or one flow, and returns the names of its jobs.
async function add(number, index) {
  const name = `${process.pid}-${number}-${index}`;
  const delayed = { delay: DUE_PERIOD_MS - (Date.now() % DUE_PERIOD_MS) };
  const jobOptions = [{}, delayed, delayed, delayed, { attempts: 2, backoff: 100 }, null][number % 6];
  if (jobOptions) return [(await queues[index].add(name, {}, jobOptions)).name];
  // Neighbours are each other's parents, so their scripts lock the two queues in opposite orders.
  const children = [1, 7].map((step) => ({ name: `${name}-${step}`, queueName: NAMES[(index + step) % NAMES.length] }));
  await flows.add({ name, queueName: NAMES[index], children });
  return [name, ...children.map((child) => child.name)];
}

run(async (number) => {
  if (backlog > MAX_BACKLOG) return sleep(50);
  const items = (await Promise.all(NAMES.map((_, index) => add(number, index)))).flat();
  items.forEach((item) => record("acknowledged", item));
  backlog += items.length;
});
