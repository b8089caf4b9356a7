// A worker with a fenced store on Redis, which tests the store interface of the Node kit.
//
// Usage: worker.mjs correct|check-then-write|other-write [--with-lock]
//
// The store "correct" must pass, and the others must fail. With --with-lock, the worker also has a correct
// lock, whose tokens reach the store. To run it from the root of the repository:
//
//   fencepost test --system redis -- node harness/tests/stores/node/worker.mjs correct
import { randomUUID } from "node:crypto";
import net from "node:net";
import { Rejected, run } from "../../../../workloads/kits/node/fencepost.cjs";

/**
 * @typedef {import("../../../../workloads/kits/node/fencepost.cjs").Setup} Setup
 * @typedef {import("../../../../workloads/kits/node/fencepost.cjs").Holder} Holder
 * @typedef {import("../../../../workloads/kits/node/fencepost.cjs").Store} Store
 * @typedef {import("../../../../workloads/kits/node/fencepost.cjs").Lock<object>} Lock
 */

// The script raises the fence, writes the value if there is one, and returns the stored value.
// It compares tokens as text, because Lua rounds numbers above 2^53.
const FENCED = `
local fence, token = redis.call('GET', KEYS[1]) or '0', ARGV[1]
if #fence > #token or (#fence == #token and fence > token) then return 'stale' end
redis.call('SET', KEYS[1], token)
if ARGV[2] then redis.call('SET', KEYS[2], ARGV[2]) end
return redis.call('GET', KEYS[2])`;

const ACQUIRE = "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end return 0";
const RENEW = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return 0";
const RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

// Matches a nil reply, a status, an integer, or a string without line breaks.
const REPLY = /^(?:\$-1|(?:[+:]|\$\d+\r\n)(.*))\r\n/;

/**
 * Returns a function that sends a command on a new connection, and returns the reply as text, or null for nil.
 * @param {string} endpoint @param {number} timeout
 */
function redisClient(endpoint, timeout) {
  const [host, port] = endpoint.split(":");
  return async (/** @type {unknown[]} */ ...command) => {
    const words = command.map(String);
    const socket = net.connect({ host, port: Number(port), timeout });
    socket.on("timeout", () => socket.destroy(new Error("timeout")));
    socket.write(`*${words.length}\r\n${words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join("")}`);

    let received = "";
    for await (const chunk of socket) {
      received += chunk;
      const reply = received.match(REPLY);
      if (reply) return reply.at(1) ?? null;
      if (received.startsWith("-")) throw new Error(`unexpected response ${received}`);
    }
    throw new Error("the connection was closed");
  };
}

// This store checks the token and accesses the value in one script.
/** @param {Setup} setup @returns {Store} */
function openScriptStore({ storeEndpoints, timeout }) {
  const redis = redisClient(storeEndpoints[0], timeout);

  /** @param {Holder} held @param {number[]} value */
  async function access({ key, fence }, ...value) {
    const reply = await redis("EVAL", FENCED, 2, `fence:${key}`, `data:${key}`, fence, ...value);
    if (reply === "stale") throw new Rejected();
    return reply;
  }

  return { read: (held) => access(held), write: async (held, value) => void (await access(held, value)) };
}

// This store has a bug: a newer holder can raise the fence between the check and the write.
/** @param {Setup} setup @returns {Store} */
function openCheckThenWriteStore(setup) {
  const redis = redisClient(setup.storeEndpoints[0], setup.timeout);
  return {
    read: openScriptStore(setup).read,
    async write({ key, fence }, value) {
      const highest = await redis("GET", `fence:${key}`);
      if (BigInt(highest ?? 0) > BigInt(fence ?? 0)) throw new Rejected();
      await redis("MSET", `fence:${key}`, fence, `data:${key}`, value);
    },
  };
}

// This store has a correct write, and another one that checks and then writes. Its read relies on `begin`.
/** @param {Setup} setup @returns {Store & { racy: Store["write"] }} */
function openTwoWayStore(setup) {
  const { read, write } = openScriptStore(setup);
  const begun = new Map();
  return {
    begin: ({ key, fence }) => void begun.set(key, fence),
    read(held) {
      if (begun.get(held.key) !== held.fence) throw new Error("the grant has not begun");
      return read(held);
    },
    write,
    racy: openCheckThenWriteStore(setup).write,
  };
}

/** @param {Setup} setup @returns {Lock} */
function openLock({ endpoints, timeout }) {
  const redis = redisClient(endpoints[0], timeout);
  return {
    promises: { fence: true },
    async acquire({ key, ttl }) {
      const owner = randomUUID();
      const fence = Number(await redis("EVAL", ACQUIRE, 2, key, `token:${key}`, owner, ttl));
      return fence ? { owner, fence } : null;
    },
    renew: async ({ key, owner, ttl }) => (await redis("EVAL", RENEW, 1, key, owner, ttl)) === "1",
    release: async ({ key, owner }) => (await redis("EVAL", RELEASE, 1, key, owner)) === "1",
  };
}

const stores = new Map([
  ["correct", { name: "ScriptStore", open: openScriptStore }],
  ["check-then-write", { name: "CheckThenWriteStore", open: openCheckThenWriteStore }],
  ["other-write", { name: "TwoWayStore", open: openTwoWayStore, otherWrites: ["racy"] }],
]);
const [name, option] = process.argv.slice(2);
if (!stores.has(name) || (option && option !== "--with-lock")) {
  console.error("usage: worker.mjs correct|check-then-write|other-write [--with-lock]");
  process.exit(2);
}
run(option ? openLock : null, stores.get(name));
