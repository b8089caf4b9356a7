// Five findings in redis-semaphore 5.8.0. The argument is the port of a scratch Redis on loopback.
const { setTimeout: sleep } = require("node:timers/promises");
const { Redis } = require("ioredis");
const { Mutex, Semaphore } = require("redis-semaphore");

const connect = () => new Redis(Number(process.argv[2]));

async function shortLeaseEvictsLongOne() {
  await new Semaphore(connect(), "permit", 1, { lockTimeout: 60_000 }).acquire();
  await sleep(1500);
  const rival = new Semaphore(connect(), "permit", 1, { lockTimeout: 1000, acquireAttemptsLimit: 1, refreshInterval: 0 });
  console.log(`a rival takes the only permit: ${await rival.tryAcquire()}`);
}

async function clockAheadEvicts() {
  await new Semaphore(connect(), "skewed", 1).acquire();
  const now = Date.now;
  Date.now = () => now() + 60_000;
  const rival = new Semaphore(connect(), "skewed", 1, { acquireAttemptsLimit: 1, refreshInterval: 0 });
  console.log(`a rival whose clock is ahead takes the only permit: ${await rival.tryAcquire()}`);
  Date.now = now;
}

async function slowGrant() {
  const redis = connect();
  await redis.ping();
  redis.stream.pause(); // The response waits in the socket.
  const late = new Mutex(redis, "slow", { lockTimeout: 1000, refreshInterval: 0 }).tryAcquire();
  await sleep(1500);
  const isRivalGranted = await new Mutex(connect(), "slow", { acquireAttemptsLimit: 1, refreshInterval: 0 }).tryAcquire();
  redis.stream.resume();
  console.log(`a rival holds the lock: ${isRivalGranted}; the slow acquire then returns ${await late}`);
}

async function stalledConnection() {
  const redis = connect();
  const holder = new Mutex(redis, "stalled", { lockTimeout: 1000, onLockLost: () => console.log("the holder is told") });
  await holder.acquire();
  redis.blpop("nothing", 0); // No later request on this connection gets a response.
  await sleep(3000);
  const rival = new Mutex(connect(), "stalled", { acquireAttemptsLimit: 1, refreshInterval: 0 });
  console.log(`a rival holds the lock: ${await rival.tryAcquire()}; the holder believes that it does: ${holder.isAcquired}`);
}

async function failedRefresh() {
  const redis = connect();
  await new Mutex(redis, "failing", { lockTimeout: 1000, onLockLost: () => console.log("the holder is told") }).acquire();
  process.on("unhandledRejection", (error) => console.log(`without a handler, this ends the process: ${error.message}`));
  redis.disconnect();
  await sleep(1200);
}

shortLeaseEvictsLongOne().then(clockAheadEvicts).then(slowGrant).then(stalledConnection).then(failedRefresh).then(() => process.exit());
