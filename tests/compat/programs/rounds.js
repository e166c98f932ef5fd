// The protocol between a Node.js program and running.py: it runs its job in rounds, and prints each outcome.
const { AssertionError } = require("node:assert");
const { setTimeout: sleep } = require("node:timers/promises");

const RETRY_DELAY_MS = 200;
const JOB_TIMEOUT_MS = 1000 * Number(process.env.APP_JOB_TIMEOUT_S);

// If it is not 0, a round of a job queue consists of this many plain jobs.
exports.batchSize = Number(process.env.APP_BATCH);
exports.url = process.env.APP_URL;
exports.sentinels = process.env.APP_SENTINEL_PORTS.split(" ").map((port) => ({ host: "127.0.0.1", port: Number(port) }));

// A listener for "error" events, without which Node.js would exit when a connection is lost.
exports.logError = (error) => console.log(`error event: ${error.message}`);

// Calls the job with each round's number until the process is killed. A failed assertion is a wrong result.
exports.run = async (job) => {
  for (let number = 1; ; number++) {
    let timer;
    const timeout = new Promise((_, reject) => {
      timer = setTimeout(reject, JOB_TIMEOUT_MS, new Error("timed out waiting for the job"));
    });
    try {
      await Promise.race([job(number), timeout]);
      console.log("round ok");
    } catch (error) {
      const outcome = error instanceof AssertionError ? "wrong" : "error";
      console.log(`round ${outcome}: ${error.message.replace(/\s+/g, " ")}`);
      await sleep(RETRY_DELAY_MS);
    } finally {
      clearTimeout(timer);
    }
  }
};
