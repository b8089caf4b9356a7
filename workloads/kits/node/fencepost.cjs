// A Fencepost worker for a lock or a fenced store in Node.js. fencepost.d.cts documents its interface.
"use strict";
const { randomUUID } = require("node:crypto");
const { once } = require("node:events");
const net = require("node:net");
const path = require("node:path");
const { Readable } = require("node:stream");
const { setTimeout: sleep } = require("node:timers/promises");
const { inspect } = require("node:util");

/**
 * @typedef {Record<string, any>} Json
 * @typedef {import("./fencepost.cjs").Lock<Json>} Lock
 * @typedef {import("./fencepost.cjs").Held<Json>} Held
 * @typedef {import("./fencepost.cjs").Acquire} Acquire
 * @typedef {import("./fencepost.cjs").Setup} Setup
 * @typedef {import("./fencepost.cjs").StoreSpec<Json>} StoreSpec
 * @typedef {{ openLock?: ((setup: Setup) => Lock | Promise<Lock>) | null, store?: StoreSpec }} Subject What the worker tests.
 * @typedef {{ held: Held, name: string, enclosing?: Granted }} Granted `name` is the owner as the controller knows it.
 * @typedef {Granted & { client: Client, depth: number, deadline: number, outerDeadline?: number, confirmed: number, probing: boolean }} Hold
 */

const POINT = "before-store-write";
const MARK = " \t \t"; // tells the lines of the protocol from whatever else the program prints
const PROBING = 100; // how long a ping waits for isHeld
const CLOSING = 5000; // how long `close` waits for the releases
const SETTLING = 30; // after a refusal, an elector may still follow it with a takeover

class NoEffect extends Error {}
class Rejected extends Error {}

/** @type {Lock} Takes the place of the lock if the worker has none, or if the controller chooses the tokens. */
const NO_LOCK = { acquire: () => Promise.reject(new NoEffect("this worker has no lock")), release() {} };

const write = process.stdout.write.bind(process.stdout);
/** @type {Map<string, Hold>} The holds that the worker believes in, by `holdId`. */
const live = new Map();
/** @type {Map<string, string>} The owner of the last grant of each key. */
const lastOwners = new Map();
/** @type {Map<string, any>} The results of `setup.once`. */
const shared = new Map();
/** @type {Map<number, () => void>} What the line `go` or `cancel` does to each open request. */
const signals = new Map();
/** @type {WeakMap<object, () => void>} What the line `throw` does, by the `release` of each callback lock. */
const throwers = new WeakMap();
/** The id of the last request, which is the only clock that the controller trusts. */
let lastRead = 0;

// Integers that a double would round become BigInts.
/** @param {string} line @returns {Json} */
function parse(line) {
  const tokens = /"[^"\\]*(?:\\.[^"\\]*)*"|(?<![\d.])-?\d{16,}(?![\d.eE])/g;
  const marked = line.replace(tokens, (token) => (token[0] === '"' || Number.isSafeInteger(+token) ? token : `{"$":"${token}"}`));
  return JSON.parse(marked, (_, value) => (typeof value?.$ === "string" ? BigInt(value.$) : value));
}

/** @param {any} value @returns {string} */
function stringify(value) {
  if (typeof value === "bigint") return String(value);
  if (Array.isArray(value)) return `[${value.map(stringify)}]`;
  if (value === null || typeof value !== "object") return JSON.stringify(value ?? null);
  return `{${Object.entries(value).map(([name, field]) => `${JSON.stringify(name)}:${stringify(field)}`)}}`;
}

/** @param {Json} line */
const say = (line) => write(`${MARK}${stringify(line)}\n`);
/** @param {Granted} grant */
const claim = ({ held, name }) => ({ key: held.key, owner: name, fence: held.fence });
/** @param {Json} named A request or a claim. */
const holdId = ({ key, owner }) => JSON.stringify([key, owner]);

/** @param {Hold} hold @param {string} reason */
function lose(hold, reason, after = lastRead) {
  if (isLive(hold)) {
    live.delete(holdId(claim(hold)));
    say({ event: "lost", reason: String(reason), after, ...claim(hold) });
  }
}

// A later hold may have the same owner.
/** @param {Hold} hold */
const isLive = (hold) => live.get(holdId(claim(hold))) === hold;

function sweep() {
  for (const hold of live.values()) if (performance.now() >= hold.deadline) lose(hold, "deadline");
}

// Asks a self-renewing library whether it still holds the lock.
/** @param {Hold} hold */
async function probe(hold) {
  const after = lastRead;
  hold.probing = true;
  try {
    if (await (hold.client.lock.isHeld?.(hold.held) ?? true)) hold.confirmed = after;
    else lose(hold, "isHeld is false", hold.confirmed);
  } finally {
    hold.probing = false;
  }
}

/**
 * A self-renewing hold is claimed only after a call of isHeld that began after the ping was read. With a cached
 * result, a worker that was paused would claim a lock that it knows is lost.
 * @param {number} id
 */
async function ping(id) {
  const probed = [...live.values()].filter((hold) => hold.client.selfRenewing && !hold.probing);
  if (probed.length) await Promise.race([Promise.allSettled(probed.map(probe)), sleep(PROBING)]);
  sweep();
  const claimed = [...live.values()].filter((hold) => !hold.client.selfRenewing || hold.confirmed >= id);
  say({ id, type: "ok", value: { claims: claimed.map(claim) } });
}

// A driver may return the number as text, as bytes or as a decimal.
/** @param {unknown} value */
function asInteger(value) {
  if (value === null || value === undefined) return null;
  const digits = String(value).match(/^(-?\d+)(\.0*)?$/)?.[1];
  if (digits === undefined) throw new TypeError(`read() returned ${inspect(value)}; return the integer that was written, or null`);
  return BigInt(digits);
}

/** Creates a client's store when it is first needed, and translates its results into the worker protocol. */
class OwnStore {
  /** @type {import("./fencepost.cjs").Store<Json> | undefined} */
  store;
  /** @type {Map<string, string>} The owner and the token for which each key has begun. */
  begun = new Map();

  /** @param {StoreSpec} spec @param {Setup} setup @param {boolean} hasChosenTokens */
  constructor(spec, setup, hasChosenTokens) {
    this.spec = spec;
    this.setup = setup;
    this.hasChosenTokens = hasChosenTokens;
  }

  async open() {
    if (this.store) return this.store;
    try {
      const store = await makeInTurn(async () => this.spec.open(this.setup));
      if (typeof store?.read !== "function" || typeof store.write !== "function") {
        throw new TypeError("open() must return an object with the methods read and write");
      }
      return (this.store = store);
    } catch (error) {
      throw new NoEffect(`the worker cannot create its store: ${error}`);
    }
  }

  /** @param {Held} held @param {Json} operation @returns {Promise<Json>} */
  async send(held, { op, value, name = "write" }) {
    const store = await this.open();
    try {
      const grant = `${held.owner} ${held.fence}`;
      if (store.begin && (op === "begin" || this.begun.get(held.key) !== grant)) {
        await store.begin(held);
        this.begun.set(held.key, grant);
      }

      if (op === "begin") return {};
      if (op === "read") return { value: asInteger(await store.read(held)) };
      if (op !== "write" || typeof value !== "number") throw new NoEffect("this store keeps only integers");

      const write = Reflect.get(store, name);
      if (typeof write !== "function") throw new NoEffect(`the store has no method ${name}`);
      /** @type {unknown} */
      const result = await write.call(store, held, value);
      if (result === false) throw new TypeError(`${name}() returned false; throw Rejected if the store has refused the write`);
      return {};
    } catch (error) {
      if (!(error instanceof Rejected)) throw error;
      throw new NoEffect(error.message ? `stale-fence: ${error.message}` : "stale-fence");
    }
  }
}

/** The operations of one client: on its lock, and on the store under a grant. */
class Client {
  /** @type {Map<string, Granted>} The last grant of each key, because even a lost one is released. */
  granted = new Map();
  /** @type {{ socket: net.Socket, lines: AsyncIterator<string> } | undefined} */
  store;

  /**
   * @param {Lock} lock @param {Json} init @param {number} number
   * @param {OwnStore} [ownStore] If it is missing, reads and writes go to the reference store.
   */
  constructor(lock, init, number, ownStore) {
    this.lock = lock;
    this.ownStore = ownStore;
    this.number = number;
    this.init = init;
    this.params = init.system.params;
    this.selfRenewing = lock.promises?.self_renewing === true;
    this.checksDeadline = this.params.deadline_check !== false && !ownStore?.hasChosenTokens;
  }

  // The lease counts from the sending of the request, and is given up shortly before its end.
  /** @param {Held} held @param {number} sent */
  deadline(held, sent) {
    if (!held.ttl || this.selfRenewing) return Infinity;
    const [asked, left] = [performance.now(), this.lock.leaseLeft?.(held)];
    return typeof left === "number" ? asked + left : sent + held.ttl - (this.params.margin_ms ?? held.ttl / 20 + 10);
  }

  // Tells apart clients that have one owner, unless that makes them one holder of a re-entrant lock.
  /** @param {string} key @param {Json} grant @param {number} ttl @returns {Granted} */
  identify(key, grant, ttl) {
    const [previous, reentrant] = [this.granted.get(key), this.lock.promises?.reentrant];
    const isReentry = reentrant && previous && live.has(holdId(claim(previous)));
    const owner = grant.owner ?? (isReentry ? previous.held.owner : randomUUID());
    const isShared = lastOwners.get(key) === owner && !reentrant;
    lastOwners.set(key, owner);
    const name = previous && previous.held.owner === owner ? previous.name : isShared ? `${owner}#${this.number}` : owner;
    // The grant in which this one is nested must be released too.
    const enclosing = !reentrant && previous && live.has(holdId(claim(previous))) ? previous : undefined;
    return { held: { ...grant, key, owner, ttl: grant.ttl ?? ttl }, name, enclosing };
  }

  // It responds by itself, so that no event about the grant can come first.
  /** @param {Json} request */
  async acquire({ id, key, mode, permits = 1, ttl_ms, wait_ms, unattended }) {
    const [end, cancellation] = [performance.now() + wait_ms, new AbortController()];
    const { signal } = cancellation;
    if (this.lock.promises?.cancellable) signals.set(id, () => cancellation.abort());
    let [sent, after, wait] = [0, 0, wait_ms];
    const stamp = () => void ([sent, after] = [performance.now(), lastRead]);
    const queued = () => void say({ event: "queued", id });
    const isOnlyCall = this.selfRenewing || this.lock.promises?.waits === true;
    while (!signal.aborted) {
      stamp();
      /** @type {{ hold?: Hold, reason?: string }} The library may report a loss before acquire has returned. */
      const loss = {};
      const report = (/** @type {string} */ reason) => (loss.hold ? lose(loss.hold, reason) : void (loss.reason = String(reason)));
      const grant = await this.lock.acquire({ key, ttl: ttl_ms ?? 0, wait, mode, permits, signal, stamp, queued, lose: report });
      if (grant) {
        const { held, name } = (loss.hold = this.track(this.identify(key, grant, ttl_ms ?? 0), sent, after));
        if (unattended) live.delete(holdId(claim(loss.hold)));
        say({ id, type: "ok", value: { owner: name, fence: held.fence, ttl_ms: Math.round(held.ttl) || null, after } });
        return loss.reason === undefined ? undefined : lose(loss.hold, loss.reason, after);
      }
      const left = end - performance.now();
      if ((left <= 0 || isOnlyCall) && !signal.aborted) throw new NoEffect("busy");
      await sleep(Math.min(left, (this.params.retry_ms ?? 20) * (0.5 + Math.random())));
      wait = Math.max(0, Math.floor(end - performance.now()));
    }
    throw new NoEffect("cancelled");
  }

  /** @param {Granted} grant @param {number} sent @param {number} after */
  track(grant, sent, after) {
    const [{ held }, id] = [grant, holdId(claim(grant))];
    this.granted.set(held.key, grant);
    const hold = live.get(id) ?? { ...grant, client: this, depth: 0, deadline: 0, confirmed: after, probing: false };
    // A re-entry with a shorter lease does not shorten the hold.
    const deadline = Math.max(hold.deadline, this.deadline(held, sent));
    Object.assign(hold, { held, depth: hold.depth + 1, deadline, outerDeadline: hold.deadline });
    live.set(id, hold);
    if (hold.depth === 1 && hold.deadline < Infinity && this.lock.renew && this.params.watchdog !== false) this.watch(hold, sent);
    return hold;
  }

  // Renews a hold after each third of its lease, until it ends.
  /** @param {Hold} hold @param {number} sent */
  async watch(hold, sent) {
    for (;;) {
      await sleep(Math.max(0, sent + hold.held.ttl / 3 - performance.now()));
      sweep();
      if (!isLive(hold)) return;
      const after = lastRead;
      sent = performance.now();
      const result = await this.extend(hold).catch((error) => (console.error(error), error));
      const ok = typeof result === "boolean" ? result : result instanceof NoEffect ? false : null;
      if (isLive(hold)) say({ event: "renew", ok, ttl_ms: ok ? Math.round(hold.held.ttl) : null, after, ...claim(hold) });
      if (result === false) lose(hold, "not-held");
    }
  }

  /** @param {Granted} grant */
  async extend(grant) {
    const { held } = grant;
    if (this.selfRenewing || !this.lock.renew) throw new NoEffect("this lock is not renewed on request");
    const sent = performance.now();
    const ok = Boolean(await this.lock.renew(held));
    sweep();
    const hold = live.get(holdId(claim(grant)));
    if (ok && hold) hold.deadline = Math.max(hold.outerDeadline ?? 0, this.deadline(held, sent));
    return ok;
  }

  /** @param {Json} request */
  grantOf({ key, owner }) {
    const grant = this.granted.get(key);
    if (!grant || grant.name !== owner) throw new NoEffect("this client does not have that grant");
    return grant;
  }

  /** @param {Json} request */
  async renew(request) {
    const grant = this.grantOf(request);
    if (!(await this.extend(grant))) throw new NoEffect("not-held");
    return { ttl_ms: Math.round(grant.held.ttl) || null };
  }

  // The grant is no longer claimed, whatever the service responds.
  /** @param {Json} request */
  async release(request) {
    const [{ held, enclosing }, hold] = [this.grantOf(request), live.get(holdId(request))];
    if (enclosing) this.granted.set(held.key, enclosing);
    if (hold && --hold.depth === 0) live.delete(holdId(request));
    const result = await this.lock.release(held);
    return { held: typeof result === "boolean" || (typeof result === "number" && result >= 0) ? Boolean(result) : null };
  }

  /** @param {Json} request */
  async begin(request) {
    await this.useStore(request, { op: "begin" });
    return null;
  }

  /** @param {Json} request */
  async read(request) {
    return { value: (await this.useStore(request, { op: "read" })).value };
  }

  /** @param {Json} request */
  async write(request) {
    await this.useStore(request, { op: "write", value: request.value, prev: request.prev, ...(request.name && { name: request.name }) });
    return null;
  }

  /** @param {Json} request */
  async add(request) {
    const { set } = await this.useStore(request, { op: "read-set" }).catch((error) => Promise.reject(new NoEffect(error.message)));
    await sleep(request.work_ms ?? 0);
    await this.useStore(request, { op: "add", element: request.element, set: [...(set ?? []), request.element] });
    return null;
  }

  /** @returns {Promise<{ socket: net.Socket, lines: AsyncIterator<string> }>} */
  async connect() {
    const [, host, port] = this.init.store.addr.match(/^\[?(.*?)\]?:(\d+)$/);
    /** @type {net.Socket} */
    const socket = net.connect({ host, port, noDelay: true }).on("error", () => socket.destroy());
    await once(socket, "connect").catch((error) => Promise.reject(new NoEffect(`connect to the store: ${error.message}`)));
    return { socket, lines: linesOf(socket) };
  }

  // Sends nothing under a grant that is known to have ended.
  /** @param {Json} request @param {Json} operation @returns {Promise<Json>} */
  async useStore({ id, key, owner, fence, stop_at }, operation) {
    if (this.ownStore) await this.ownStore.open();
    else if (this.init.store.addr && !this.store?.socket.writable) this.store = await this.connect();
    if (this.checksDeadline) {
      const hold = live.get(holdId({ key, owner }));
      if (hold && this.selfRenewing) await probe(hold);
      sweep();
      if (!live.has(holdId({ key, owner }))) throw new NoEffect("deadline");
    }
    if (stop_at && operation.op !== "read-set") {
      await new Promise((resume) => signals.set(id, () => resume(null)) && say({ event: "point", name: POINT, id }));
    }

    if (this.ownStore) {
      const held = this.ownStore.hasChosenTokens ? { key, owner, fence, ttl: 0 } : this.grantOf({ key, owner }).held;
      return this.ownStore.send(held, operation);
    }

    if (!this.store) return {};
    const { socket, lines } = this.store;
    socket.write(`${stringify({ id, key, owner, fence, ...operation })}\n`);
    const line = await Promise.race([lines.next(), sleep(this.init.timeout_ms, { value: undefined })]);
    if (!line.value) {
      socket.destroy();
      throw new Error("the store did not respond");
    }
    const response = parse(line.value);
    if (!response.ok) throw new NoEffect(response.error);
    return response;
  }
}

/** @type {Client[]} */
const clients = [];
/** @type {(() => Promise<void>)[]} What makes each client. */
const makers = [];
/** @type {Promise<unknown>} Locks and stores are made one at a time. */
let making = Promise.resolve();

/** @template T @param {string} name @param {() => T} make @returns {T} */
function onlyOnce(name, make) {
  if (!shared.has(name)) {
    const made = make();
    shared.set(name, made);
    // A store may be created during a fault, so a later call must be able to try again.
    if (made instanceof Promise) made.catch(() => shared.delete(name));
  }
  return shared.get(name);
}

/** @param {boolean} keeps @returns {Setup["lockObject"]} */
function objectKeeper(keeps) {
  const objects = new Map();
  return (key, make) => {
    if (!keeps) return make();
    if (!objects.has(key)) objects.set(key, make());
    return objects.get(key);
  };
}

/** @template T @param {() => Promise<T>} make */
function makeInTurn(make) {
  const made = making.then(make);
  making = made.catch(console.error);
  return made;
}

/** @param {number} number */
function openLate(number) {
  const made = makeInTurn(makers[number]);
  const advice = "if each client opens connections, share one pool with setup.once";
  return made.catch((error) => Promise.reject(new NoEffect(`the worker cannot create client ${number} (${advice}): ${error}`)));
}

/** @param {Json} service The servers of a lock or a store. @returns {string[]} */
const endpointsOf = (service) => service.endpoints.map((/** @type {Json} */ endpoint) => endpoint.addr);

/** @param {Json} request @param {Subject} subject */
async function init(request, { openLock, store: spec }) {
  const { system, protocol, store } = request;
  if (protocol !== 1 || !["witness", "none"].includes(store.kind)) {
    throw new NoEffect("this worker speaks protocol 1, and writes to the store witness or none");
  }

  const { own: tokens, service = system } = store.params ?? {};
  const hasChosenTokens = Boolean(spec) && tokens === "chosen";
  const open = hasChosenTokens ? null : openLock;
  const servers = { endpoints: endpointsOf(system), params: system.params, storeEndpoints: endpointsOf(service), storeParams: service.params };
  for (let number = 0; number < request.clients; number++) {
    const loseAll = (/** @type {string} */ reason) => live.forEach((hold) => hold.client === clients[number] && lose(hold, reason));
    const lockObject = objectKeeper(Boolean(system.params.keep_objects));
    const setup = { ...servers, ttl: request.ttl_ms, timeout: request.timeout_ms, lose: loseAll, once: onlyOnce, lockObject };
    const ownStore = spec && tokens ? new OwnStore(spec, setup, hasChosenTokens) : undefined;
    makers.push(async () => void (clients[number] = new Client(open ? await open(setup) : NO_LOCK, request, number, ownStore)));
    // Many clients are seldom all used, so each is made for its first acquire.
    if (number === 0 || request.clients <= 2 || !open) await makers[number]();
  }

  const { lock, checksDeadline } = clients[0];
  const name = path.basename(process.argv[1] ?? "node");
  const points = throwers.has(lock.release) ? [POINT, "unattended", "throw"] : [POINT, "unattended"];
  const hello = { protocol: 1, name, clients: 256, points, deadline: checksDeadline, promises: lock.promises ?? {} };
  if (!spec) return hello;

  const writes = { other_writes: spec.otherWrites ?? [], final_writes: spec.finalWrites ?? [] };
  const declared = { name: spec.name, blind_writes: Boolean(spec.blindWrites), without_lock: !openLock, begins: true, ...writes };
  return { ...hello, name: openLock ? name : spec.name, store: declared };
}

// Returns the value of the response, or undefined if it has been written already.
/** @param {Json} request @param {Subject} subject */
async function perform(request, subject) {
  if (request.op === "acquire" && !clients[request.client] && makers[request.client]) {
    let isCancelled = false;
    signals.set(request.id, () => void (isCancelled = true));
    await openLate(request.client);
    if (isCancelled) throw new NoEffect("cancelled");
  }
  const [op, client] = [request.op, clients[request.client]];
  if (op === "ping") return ping(request.id);
  if (op === "init") return init(request, subject);
  if (op === "close") {
    const releases = [...live.values()].map((hold) => hold.client.release(claim(hold)));
    return Promise.race([Promise.allSettled(releases), sleep(CLOSING)]).then(() => null);
  }
  const known = /** @type {const} */ (["acquire", "renew", "release", "begin", "read", "write", "add"]).find((name) => name === op);
  if (!known || !client) throw new NoEffect(`this worker cannot ${op} for client ${request.client}`);
  return client[known](request);
}

/** @param {Subject["openLock"]} openLock @param {StoreSpec} [store] */
function run(openLock, store) {
  if (openLock ? typeof openLock !== "function" : !store) {
    throw new TypeError("call run(openLock), run(openLock, store) or run(null, store)");
  }
  if (store && (typeof store.name !== "string" || typeof store.open !== "function")) {
    throw new TypeError("describe the store as { name, open(setup) }");
  }

  process.stdout.write = process.stderr.write.bind(process.stderr);
  // Without `close`, nothing is released, as in a crash. Exit handlers could release a lock.
  const input = Readable.from(linesOf(process.stdin)).on("close", () => process.removeAllListeners("exit").exit(0));
  input.on("data", async (line) => {
    const request = parse(line);
    const { id } = request;
    if ("throw" in request) return throwers.get(clients[request.throw].lock.release)?.();
    if (id === undefined) return signals.get(request.go ?? request.cancel)?.();
    lastRead = id;
    try {
      const value = await perform(request, { openLock, store });
      if (value !== undefined) say({ id, type: "ok", value });
    } catch (error) {
      if (!(error instanceof NoEffect)) console.error(error);
      const isFailure = error instanceof NoEffect || request.op === "init";
      say({ id, type: isFailure ? "fail" : "info", error: error instanceof NoEffect ? error.message : String(error) });
    }
    signals.delete(id);
  });
}

// `node:readline` also ends a line at U+2028 and U+2029, which a JSON string may contain.
/** @param {Readable} stream @returns {AsyncGenerator<string>} */
async function* linesOf(stream) {
  let unfinished = "";
  for await (const text of stream.setEncoding("utf8")) {
    const lines = (unfinished + text).split("\n");
    unfinished = lines.pop() ?? "";
    yield* lines;
  }
}

/** @type {typeof import("./fencepost.cjs").callbackLock} */
function callbackLock({ withLock, ...rest }) {
  /** @type {Map<string, (() => Promise<unknown>)[]>} What ends the callbacks of each key, with a nested one last. */
  const sections = new Map();
  const failure = new Error("the work under the lock has failed");
  let throwsNext = false;
  /** @param {{ key: string }} held */
  async function release({ key }) {
    const end = sections.get(key)?.pop();
    try {
      await end?.();
    } catch (error) {
      if (error !== failure) throw error;
    } finally {
      throwsNext = false;
    }
  }
  throwers.set(release, () => void (throwsNext = true));
  return {
    ...rest,
    acquire: (ask) =>
      new Promise((granted, failed) => {
        /** @param {any} grant @returns {Promise<void>} */
        const work = (grant) =>
          new Promise((leave, fail) => {
            const end = () => (throwsNext ? fail(failure) : leave(), ended);
            sections.set(ask.key, [...(sections.get(ask.key) ?? []), end]);
            granted(grant ?? {});
          });
        /** @type {Promise<unknown>} */
        const ended = Promise.resolve().then(() => withLock(ask, work));
        ended.then(() => granted(null), failed).then(() => ask.lose("withLock has ended"));
      }),
    release,
  };
}

/** @type {typeof import("./fencepost.cjs").elector} */
function elector({ timeout }, { start, promises }) {
  /** @type {Map<string, (() => Promise<unknown>)[]>} What stops the candidates of each key, with a nested one last. */
  const terms = new Map();
  /** @param {Acquire} ask */
  async function acquire(ask) {
    /** @type {{ grant?: Json, refusedAt: number, hasRequests?: boolean, failure?: { error: unknown }, resigned?: Promise<unknown> }} */
    const state = { refusedAt: Infinity };
    const end = performance.now() + ask.wait;
    const resign = () => state.resigned ?? (state.resigned = candidate.then((stop) => stop()));
    /** @type {import("./fencepost.cjs").Campaign} */
    const campaign = {
      started: (grant) => void (state.grant = grant ?? {}),
      // A deposed candidate is stopped too, or it could be elected again unasked.
      stopped: (reason) => void (state.grant && (ask.lose(reason ?? "stopped leading"), resign().catch(console.error))),
      requesting: () => void Object.assign(state, { hasRequests: true, refusedAt: Infinity }),
      refused: () => void Object.assign(state, { hasRequests: true, refusedAt: performance.now() }),
      failed: (error) => (state.grant ? campaign.stopped(String(error)) : void (state.failure = { error })),
    };
    const candidate = Promise.resolve().then(() => start(ask, campaign));
    for (await candidate; !state.grant; await sleep(5)) {
      if (state.failure) {
        await resign().catch(console.error);
        throw state.failure.error;
      }
      const [late, isRefused] = [performance.now() - end, performance.now() - state.refusedAt > SETTLING];
      if ((isRefused && late >= 0) || late > (state.hasRequests ? timeout : (ask.ttl || timeout) / 4) || ask.signal.aborted) {
        await resign();
        if (isRefused && !state.grant) return null;
        throw new Error("the candidate was stopped, and may have been elected");
      }
    }
    terms.set(ask.key, [...(terms.get(ask.key) ?? []), resign]);
    return state.grant;
  }
  return { promises: { self_renewing: true, ...promises }, acquire, release: async ({ key }) => void (await terms.get(key)?.pop()?.()) };
}

module.exports = { run, callbackLock, elector, NoEffect, Rejected };
