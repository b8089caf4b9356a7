// proper-lockfile removes a lock that is held, because it reads the lock's age and removes it in separate steps.
//
//     npm install proper-lockfile@4.1.2
//     node proper_lockfile_stale_race.cjs
//
// The exit code is 1 if the bug shows.
"use strict";
const fs = require("node:fs");
const { tmpdir } = require("node:os");
const { lock } = require("proper-lockfile");

// A's `stat` returns only after `meanwhile`, as if A's process had been paused there.
async function race(title, before, meanwhile) {
  const file = `${tmpdir()}/stale-race-${process.pid}-${title.length}`;
  const options = { stale: 2000, realpath: false, onCompromised() {} };
  const take = () => lock(file, options);
  await before(`${file}.lock`, take);
  let paused;
  const stat = (path, done) => fs.stat(path, (...result) => (paused ??= meanwhile(take)).then(() => done(...result)));
  if (await lock(file, { ...options, fs: { ...fs, stat } }).catch(() => false)) {
    console.log(`BUG: A and B both hold the lock, ${title}.`);
    process.exitCode = 1;
  }
}

const abandon = (path) => (fs.mkdirSync(path), fs.utimesSync(path, 0, 0));
const pause = () => new Promise((resume) => setTimeout(resume, 3500));
race("after a crashed holder", abandon, (take) => take());
race("although B kept renewing it", (_, take) => take(), pause);
