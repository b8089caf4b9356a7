/** A Fencepost worker for a lock or a fenced store in Node.js. All times are in milliseconds. */

type Awaitable<T> = T | Promise<T>;

/** What a client is made from. */
export interface Setup {
  /** The servers, each as `host:port`. */
  endpoints: string[];
  params: Record<string, unknown>;
  /** The servers of the worker's own store, each as `host:port`. Without `--store`, they are those of the lock. */
  storeEndpoints: string[];
  /** What a client of those servers needs, such as a password. */
  storeParams: Record<string, unknown>;
  /** The lease that will be requested, if the service or the lock promises one. */
  ttl: number | null;
  /** The longest that one call to the service may take. */
  timeout: number;
  /** Ends every grant of this client. */
  lose(reason: string): void;
  /** Calls `make` once in this process, such as for a pool or a schema, and gives every client its result. */
  once<T>(name: string, make: () => T): T;
  /** The library's lock object for one acquire: a new one, or a kept one if the parameter `keep_objects` is true. */
  lockObject<T>(key: string, make: () => T): T;
}

/** How a lock differs from its service. `fencepost explain promises` describes each. A duration is a text such as "1s". */
export interface Promises {
  lease?: boolean;
  ends_with_connection?: boolean;
  fence?: boolean;
  fifo?: boolean;
  shared?: boolean;
  semaphore?: boolean;
  reentrant?: boolean;
  granularity?: string;
  min_ttl?: string;
  lock_delay?: string;
  idle_limit?: string;
  durable?: boolean;
  asynchronous?: boolean;
  leaderless?: boolean;
  self_renewing?: boolean;
  cancellable?: boolean;
  synchronised_clocks?: boolean;
  /** If it is true, the kit calls `acquire` once, with the whole wait. */
  waits?: boolean;
  /** The lock gets its objects from `setup.lockObject`, so that it is tested with new and with kept ones. */
  reusable?: boolean;
  /** The name and version of the library under test, for the summary of a finding. */
  library?: string;
}

/** A request for a lock. */
export interface Acquire {
  key: string;
  /** The lease to request. It is 0 if the service has no leases. */
  ttl: number;
  /** What is left of the wait, for a library that waits by itself. */
  wait: number;
  mode: "exclusive" | "shared" | "semaphore";
  permits: number;
  /** It is aborted only if the lock promises `cancellable`. Return null if the acquire then had no effect. */
  signal: AbortSignal;
  /** Has the lease count from now. Call it just before the request that proves the lease. */
  stamp(): void;
  /** Reports that the service has put the caller into its queue. */
  queued(): void;
  /** Ends the grant that this call returns. */
  lose(reason: string): void;
}

/** What `acquire` returns. Add whatever `renew` and `release` need. */
export interface Grant {
  /** The library's name for the holder, which a re-entry repeats. By default, the kit chooses one. */
  owner?: string;
  fence?: number | bigint | string | null;
  /** The lease that was granted, or 0. The default is the requested one. */
  ttl?: number;
}

export type Held<G> = G & { key: string; owner: string; ttl: number };

/** One caller of a lock service. After any error other than `NoEffect`, the outcome is unknown. */
export interface Lock<G extends object> {
  /** How the lock differs from its service, such as `{ self_renewing: true }`. */
  promises?: Promises;
  /** Makes one attempt, and returns null if another client holds the lock. */
  acquire(ask: Acquire): Awaitable<(G & Grant) | null | undefined | false>;
  /** Extends the lease, and returns false if the grant has ended. */
  renew?(held: Held<G>): Awaitable<boolean>;
  /** Returns whether the lock was still held, if the library reports that. It can be called twice. */
  release(held: Held<G>): Awaitable<boolean | number | null | void>;
  /** Whether a self-renewing library believes that it holds the grant. */
  isHeld?(held: Held<G>): Awaitable<boolean>;
  /** For how long the library considers the grant valid, after the acquire and each renewal. It replaces the kit's deadline. */
  leaseLeft?(held: Held<G>): number;
}

export interface CallbackLock<G extends object> extends Omit<Lock<G>, "acquire" | "release"> {
  /** Awaits `work` under the lock, or returns without calling it if another client holds the lock. */
  withLock(ask: Acquire, work: (grant?: G & Grant) => Promise<void>): Awaitable<unknown>;
}

/** Adapts a lock that runs a callback while it is held. */
export function callbackLock<G extends object>(lock: CallbackLock<G>): Lock<G>;

/** What an elector reports about one candidacy. */
export interface Campaign {
  started(grant?: Grant): void;
  stopped(reason?: string): void;
  /** Optional. The elector is about to send a request, so a wait that ends now has an unknown outcome. */
  requesting(): void;
  /** The elector has seen another leader. Without this call, a wait that ends has an unknown outcome. */
  refused(): void;
  /** The campaign has ended in an error. The acquire fails with it at once, or a leader reports its loss. */
  failed(error: unknown): void;
}

export interface Elector {
  /** `self_renewing` is promised already. */
  promises?: Promises;
  /** Starts a candidate. Returns a function that stops it, and waits until it has resigned. */
  start(ask: Acquire, campaign: Campaign): Awaitable<() => Awaitable<unknown>>;
}

/** Adapts a leader elector, which reports by callbacks when it starts and stops leading. */
export function elector(setup: Setup, elector: Elector): Lock<object>;

/**
 * The grant under which a store is read or written. It is what the lock's `acquire` returned, unless Fencepost has
 * chosen the token. A chosen token is a number, or a BigInt from 2^53 on, and comes without the lock's own fields.
 */
export type Holder<G = object> = Held<Partial<G> & Pick<Grant, "fence">>;

/**
 * One client of the data that the lock protects. That data is one integer for each `held.key`, and `held.fence` is the
 * holder's token. After any error other than `Rejected` or `NoEffect`, the outcome is unknown.
 */
export interface Store<G extends object = object> {
  /** Returns the value, or null if there is none yet. It throws `Rejected` if the store refuses the holder. */
  read(held: Holder<G>): Awaitable<number | bigint | string | null | undefined>;
  /** Returns if the write was accepted, and throws `Rejected` if it was not. */
  write(held: Holder<G>, value: number): Awaitable<void>;
  /** Runs once for each grant, before its first read or write. A store that takes its own epoch does that here. */
  begin?(held: Holder<G>): Awaitable<void>;
}

/** Describes a worker's own store. */
export interface StoreSpec<G extends object = object> {
  /** The name under which results show the store. */
  name: string;
  /** Set this if no write depends on what its holder has read. `read` then need not save its token. */
  blindWrites?: boolean;
  /** The names of further methods that change the value. Each is like `write`, and is tried as the late write. */
  otherWrites?: string[];
  /** The names of the writes that also end the hold, such as one that completes a job. They may include "write". */
  finalWrites?: string[];
  /** Creates the store of one client, when that client first needs it. */
  open(setup: Setup): Awaitable<Store<G>>;
}

/** A store has refused the holder, and nothing was changed. */
export class Rejected extends Error {}

/** The operation certainly had no effect, and never will. */
export class NoEffect extends Error {}

/**
 * Runs clients that `open` makes, until the controller is done. Whatever the program prints goes to the worker's log.
 * A store receives the grants of the lock. If `open` is null, the worker has only a store, and Fencepost chooses the tokens.
 */
export function run<G extends object>(open: ((setup: Setup) => Awaitable<Lock<G>>) | null, store?: StoreSpec<G>): void;
