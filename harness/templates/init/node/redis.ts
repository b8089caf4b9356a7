// A Fencepost worker for a lock on Redis or Valkey.
//
// To test your own lock, call it in acquire, renew and release, and connect it to `endpoints`.
// fencepost.d.cts documents these methods. With the argument --unchecked-delete, this lock has a bug.
/// <reference types="node" />
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { connect } from "node:net";
import { run } from "./fencepost.cjs";

// Each operation is one script, so that no other client can act between its check and its change.
const ACQUIRE = "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end return 0";
const RENEW = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return 0";
const RELEASE = process.argv.includes("--unchecked-delete")
  ? "return redis.call('DEL', KEYS[1])"
  : "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

run(({ endpoints, timeout }) => {
  // Runs a script that returns an integer.
  async function evaluate(script: string, { key, owner, ttl }: { key: string; owner: string; ttl: number }) {
    const words = ["EVAL", script, "2", key, `${key}:fence`, owner, String(ttl)];
    const [host, port] = String(endpoints[0]).split(":");
    const socket = connect(Number(port), host);
    socket.on("end", () => socket.destroy(new Error("the connection was closed")));
    socket.write(`*${words.length}\r\n${words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join("")}`);
    const timer = setTimeout(() => socket.destroy(new Error("timeout")), timeout);
    const line = String(await once(socket, "data").finally(() => (clearTimeout(timer), socket.destroy())));
    if (!line.startsWith(":")) throw new Error(`unexpected response ${line}`);
    return Number(line.slice(1));
  }

  return {
    promises: { fence: true },
    async acquire({ key, ttl }) {
      const owner = randomUUID();
      const fence = await evaluate(ACQUIRE, { key, owner, ttl });
      return fence ? { owner, fence } : null;
    },
    renew: async (held) => (await evaluate(RENEW, held)) === 1,
    release: async (held) => (await evaluate(RELEASE, held)) === 1,
  };
});
