// A Fencepost worker for your lock. Fill in each TODO. fencepost.d.cts documents the methods, and the adapters
// `callbackLock` and `elector`. `fencepost explain kits` has each server's login.
import { run } from "./fencepost.cjs";

function todo(what: string): never {
  throw new Error(`this worker is a skeleton; fill in its TODO: ${what}`);
}

run<object>((setup) => {
  // TODO: connect to setup.endpoints. `once` shares the connection between the clients of a process.
  setup.once("connection", () => todo(`connect to ${setup.endpoints}`));
  return {
    // TODO: say how your lock differs from its service (`fencepost explain promises`), such as `lease: true`.
    // Set `fence` to true if acquire returns a fencing token.
    promises: { fence: false },
    // TODO: return null if another client holds the lock, or else an object with whatever renew and release need.
    acquire: ({ key, ttl }) => todo(`acquire ${key} for ${ttl} ms`),
    // TODO: return false if the lock is lost. Delete this if the lock has no lease, or promises `self_renewing`.
    renew: ({ key }) => todo(`renew ${key}`),
    // TODO: return whether the lock was still held, or nothing if the library does not report that.
    release: ({ key }) => todo(`release ${key}`),
  };
});
