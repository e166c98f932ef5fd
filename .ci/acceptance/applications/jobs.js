// Node's applications for applications.py: `jobs.js NAME` plays rounds on APP_URL until it is killed.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const http = require("node:http");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");

const { APP_URL: url, APP_WAY: way, APP_PORT: port } = process.env;
const note = (error) => console.log(`noted: ${error.message}`);

function ioredis(options = {}) {
  const client = way === "cluster" ? new Redis.Cluster([url], options) : new Redis(url, { maxRetriesPerRequest: null });
  return client.on("error", note);
}

// Whether it holds within the limit.
async function soon(seconds, holds) {
  for (const end = Date.now() + 1000 * seconds; Date.now() < end; await sleep(20)) {
    if (await holds()) return true;
  }
  return false;
}

// Plain, delayed, urgent and retried jobs, a flow and events. No acknowledged job may be lost.
async function bullmq() {
  const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");
  const name = way === "colocated" ? "app" : "{app}";
  const work = async (job) => {
    if (job.opts.attempts > 1 && job.attemptsMade === 0) throw new Error("the first attempt fails");
    return Object.values(await job.getChildrenValues()).reduce((sum, value) => sum + value, 2 * job.data.number);
  };
  const stalls = { lockDuration: 5000, stalledInterval: 2000, maxStalledCount: 5 };
  new Worker(name, work, { connection: ioredis(), concurrency: 2, ...stalls }).on("error", note);
  const queue = new Queue(name, { connection: ioredis() }).on("error", note);
  const flows = new FlowProducer({ connection: ioredis() }).on("error", note);
  const ended = new Map();
  new QueueEvents(name, { connection: ioredis(), lastEventId: "0" })
    .on("completed", ({ jobId, returnvalue }) => ended.set(jobId, returnvalue))
    .on("failed", ({ jobId, failedReason }) => ended.set(jobId, new Error(failedReason)))
    .on("error", note);
  return async (number) => {
    const job = { name: "double", queueName: name, data: { number } };
    const jobs = await queue.addBulk([{}, { delay: 30 }, { priority: 2 }, { attempts: 3 }].map((opts) => ({ ...job, opts })));
    const child = { ...job, opts: { attempts: 5 } };
    jobs.push((await flows.add({ ...job, children: [child, child] })).job);
    assert(await soon(60, () => jobs.every(({ id }) => ended.has(id))), "jobs are not done");
    const results = jobs.map(({ id }) => ended.get(id));
    for (const result of results) if (result instanceof Error) throw result;
    assert.deepEqual(results, [2, 2, 2, 2, 6].map((times) => times * number));
    await queue.getJobCounts();
    await queue.clean(1000, 100, "completed");
  };
}

// Two servers with a client each. Only around the kill may messages be lost or repeated.
async function socketio(adapter) {
  const sides = [];
  for (const at of [Number(port), Number(port) + 1]) {
    const listener = http.createServer();
    const server = new (require("socket.io").Server)(listener, { adapter: await adapter() });
    server.on("connection", (socket) => socket.join("room"));
    await once(listener.listen(at, "127.0.0.1"), "listening");
    const client = require("socket.io-client").io(`http://127.0.0.1:${at}`, { transports: ["websocket"] });
    const heard = [];
    client.on("news", (word) => heard.push(word));
    await once(client, "connect");
    sides.push({ server, heard });
  }
  const tell = async (word, seconds) => {
    const words = sides.flatMap(({ server }, at) => {
      server.emit("news", `${word} all ${at}`);
      server.to("room").emit("news", `${word} room ${at}`);
      return [`${word} all ${at}`, `${word} room ${at}`];
    });
    return soon(seconds, () => sides.every(({ heard }) => words.every((one) => heard.includes(one))));
  };
  // The adapter does not say when it has subscribed.
  await soon(10, () => tell(Date.now(), 0.3));
  return async (number) => {
    if (!(await tell(number, 3))) throw new Error("messages did not arrive");
    const ofRound = sides.flatMap(({ heard }) => heard.filter((word) => word.startsWith(`${number} `)));
    if (ofRound.length !== 8) throw new Error("messages came twice");
    const sockets = await sides[0].server.in("room").fetchSockets();
    if (sockets.length !== 2) throw new Error(`${sockets.length} sockets are found, not 2`);
  };
}

async function nodeRedis() {
  const { createClient, createCluster } = require("redis");
  const client = way === "cluster" ? createCluster({ rootNodes: [{ url }] }) : createClient({ url });
  await client.on("error", note).connect();
  return client;
}

const adapters = () => require("@socket.io/redis-adapter");
const applications = {
  bullmq,
  socketio: () => socketio(() => adapters().createAdapter(ioredis(), ioredis())),
  "socketio-sharded": () => socketio(async () => adapters().createShardedAdapter(await nodeRedis(), await nodeRedis())),
};

async function main() {
  // The adapter does not wait for what it publishes.
  process.on("unhandledRejection", (error) => console.log(`round error: unhandled: ${error.message}`));
  const play = await applications[process.argv[2]]();
  for (let number = 1; ; number++) {
    try {
      await play(number);
      console.log("round ok");
    } catch (error) {
      console.log(`round ${error instanceof assert.AssertionError ? "wrong" : "error"}: ${error.message.replace(/\s+/g, " ")}`);
      await sleep(200);
    }
  }
}

main();
