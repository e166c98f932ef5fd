// Bull: plain, delayed, prioritized and retried jobs. The queue's name has no hash tag.
const assert = require("node:assert/strict");
const Queue = require("bull");
const { logError, run, url } = require("./rounds");

const queue = new Queue("numbers", url).on("error", logError);

queue.process(async (job) => {
  if (job.opts.attempts > 1 && job.attemptsMade === 0) throw new Error("the first attempt fails");
  return 2 * job.data.number;
});

run(async (number) => {
  const jobs = [];
  for (const options of [{}, { delay: 50 }, { priority: 2 }, { attempts: 2 }]) {
    jobs.push(await queue.add({ number }, options));
  }
  const results = await Promise.all(jobs.map((job) => job.finished()));
  assert.deepEqual(results, jobs.map(() => 2 * number));
});
