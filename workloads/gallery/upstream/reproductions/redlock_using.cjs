// Two findings in `using` of node-redlock 5.0.0-beta.2. The argument is the port of a scratch Redis on loopback.
const { setTimeout: sleep } = require("node:timers/promises");
const { Redis } = require("ioredis");
const { default: Redlock } = require("redlock");

const connect = () => new Redis(Number(process.argv[2]));

async function waitLongerThanLease() {
  const redis = connect();
  const redlock = new Redlock([redis], { retryCount: 50 });
  await redlock.acquire(["job"], 3000);
  await redlock.using(["job"], 2000, async (signal) => {
    await sleep(300);
    console.log(`aborted: ${signal.aborted} (${signal.error?.message}); the key has ${await redis.pttl("job")} ms left`);
  });
}

async function stalledConnection() {
  const redis = connect();
  await new Redlock([redis]).using(["stalled"], 1000, async (signal) => {
    redis.blpop("nothing", 0); // No later request on this connection gets a response.
    await sleep(3000);
    await new Redlock([connect()], { retryCount: 0 }).acquire(["stalled"], 1000);
    console.log(`a rival holds the lock; the holder's signal is aborted: ${signal.aborted}`);
    process.exit();
  });
}

waitLongerThanLease().then(stalledConnection);
