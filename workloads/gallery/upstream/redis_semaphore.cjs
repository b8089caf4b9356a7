// redis-semaphore's Mutex and Semaphore, which refresh their lock and report its loss by callback.
const { Redis } = require("ioredis");
const { Mutex, Semaphore } = require("redis-semaphore");
const { run } = require("../../kits/node/fencepost.cjs");

run((setup) => {
  const redis = setup.once("redis", () => new Redis(`redis://${setup.endpoints[0]}`));
  return {
    promises: { self_renewing: true, semaphore: true, fence: false },
    async acquire({ key, ttl, wait, mode, permits, lose }) {
      const limit = wait ? { acquireTimeout: wait } : { acquireAttemptsLimit: 1 };
      const options = { lockTimeout: ttl, onLockLost: (error) => lose(error.message), ...limit };
      const lock = mode === "semaphore" ? new Semaphore(redis, key, permits, options) : new Mutex(redis, key, options);
      return (await lock.tryAcquire()) && { lock, owner: lock.identifier };
    },
    release: ({ lock }) => lock.release(),
  };
});
