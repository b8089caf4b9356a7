// node-redlock's `using`, which extends the lock by itself and aborts a signal when that fails.
const { Redis } = require("ioredis");
const { default: Redlock, ExecutionError } = require("redlock");
const { callbackLock, run } = require("../../kits/node/fencepost.cjs");

run((setup) => {
  const redlock = setup.once("redlock", () => new Redlock(setup.endpoints.map((address) => new Redis(`redis://${address}`))));
  return callbackLock({
    promises: { self_renewing: true, fence: false },
    async withLock({ key, ttl, wait, lose }, work) {
      let isGranted = false;
      const retryCount = Math.ceil(wait / redlock.settings.retryDelay);
      try {
        await redlock.using([key], ttl, { retryCount }, (signal) => {
          isGranted = true;
          signal.addEventListener("abort", () => lose("the signal was aborted"));
          return work();
        });
      } catch (error) {
        if (isGranted || !(error instanceof ExecutionError)) throw error;
        // The library has one error for a held lock and for a failed request.
        const votes = (await Promise.all(error.attempts)).flatMap((attempt) => [...attempt.votesAgainst.values()]);
        if (votes.some((vote) => vote.name !== "ResourceLockedError")) throw error;
      }
    },
  });
});
