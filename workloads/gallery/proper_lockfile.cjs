// This worker runs proper-lockfile, which renews its lock by itself and reports a loss to `onCompromised`.
"use strict";
const { tmpdir } = require("node:os");
const { setTimeout: sleep } = require("node:timers/promises");
const lockfile = require("proper-lockfile");
const { run } = require("../kits/node/fencepost.cjs");

run(() => ({
  promises: { self_renewing: true, lease: true, fence: false, min_ttl: "2s" },
  async acquire({ key, ttl, wait, stamp, lose }) {
    // The library counts retries instead of time.
    for (const end = performance.now() + wait; ; await sleep(20)) {
      stamp();
      try {
        const options = { stale: ttl, realpath: false, onCompromised: lose };
        return { unlock: await lockfile.lock(`${tmpdir()}/${encodeURIComponent(key)}`, options) };
      } catch (error) {
        if (error.code !== "ELOCKED") throw error;
        if (performance.now() >= end) return null;
      }
    }
  },
  release: (held) => held.unlock().catch((error) => error.code !== "ERELEASED" && Promise.reject(error)),
}));
