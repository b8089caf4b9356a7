// node-redlock 5.0.0-beta.2: after a wait that is longer than the lease, `using` aborts a lock that it has just acquired.
// The argument is the port of a scratch Redis on loopback.
const { setTimeout: sleep } = require("node:timers/promises");
const { Redis } = require("ioredis");
const { default: Redlock } = require("redlock");

async function main() {
  const redis = new Redis(Number(process.argv[2]));
  const redlock = new Redlock([redis], { retryCount: 50 });
  await redlock.acquire(["job"], 3000);
  await redlock.using(["job"], 2000, async (signal) => {
    await sleep(300);
    console.log(`aborted: ${signal.aborted} (${signal.error?.message}); the key has ${await redis.pttl("job")} ms left`);
  });
}

main().finally(() => process.exit());
