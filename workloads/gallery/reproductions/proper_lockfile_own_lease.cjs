// proper-lockfile takes a held lock if the holder uses a longer `stale` than the rival does.
//
//     npm install proper-lockfile@4.1.2
//     node proper_lockfile_own_lease.cjs
//
// The exit code is 1 if the bug shows.
"use strict";
const { tmpdir } = require("node:os");
const { setTimeout: sleep } = require("node:timers/promises");
const { lock } = require("proper-lockfile");

async function main() {
  const file = `${tmpdir()}/own-lease-${process.pid}`;
  const take = (stale) => lock(file, { stale, realpath: false, onCompromised() {} });

  // The holder renews its lock only after half of its own lease.
  await take(20000);
  await sleep(4000);

  if (await take(2000).catch(() => false)) {
    console.log("BUG: B took the lock 4 s into A's lease of 20 s.");
    process.exitCode = 1;
  }
}

main();
