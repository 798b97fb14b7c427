/**
 * Checks that after the faults, watches catch up, elections get leaders and transactions finish. The checks run three
 * times: on the recovered cluster, at the memory limit, and at the limit with the durable store unavailable. The third
 * round requires only what is possible without the store (S11).
 */

import type { Client } from '../../../src/client/client.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { STALL_MS } from '../../../src/node/durable/settling.ts';
import { pick } from '../../../src/testing/cluster/swarm.ts';
import { ROUND_TRIPS_PER_TIMEOUT, SideClient } from '../combined/side-client.ts';
import { RunPart } from '../scenario/run-part.ts';

const TIMEOUT_MS = 30_000;
const LEASE_MS = 10_000;
const WITHIN_MS = 120_000;
const TRANSACTIONS = 24;
/**
 * The parameters of the check that a slow reader of a watch catches up. The reader needs 12 s for the keys that exist
 * at the start, but it reads events 2.5 times as fast as they are written, so it must catch up eventually.
 */
const SLOW_WATCH = { keys: 1200, eventMs: 10, writeMs: 25, valueBytes: 300 } as const;
/**
 * The minimum memory in which each node buffers changes for watches while this file's checks run. Each buffer is
 * guaranteed 1/16 of it (C9), or about 17 changes. The check with a slow watch reader writes more changes than that
 * while the reader is still listing the existing keys.
 */
const FEED_BYTES_MIN = 128 * 1024;
const FILL_BYTES: readonly number[] = [20_000, 500, 0];
/** After this many rounds of one size, the largest is tried again, because a move may have freed much memory. */
const FILL_ROUNDS_MAX = 100;
const FILLER_MS = 25;
const TOP_UP_MS = 200;

type Check = (prefix: string) => Promise<unknown>;

export class CoordinationProgress extends RunPart {
  /** The options of the competing transactions. They commit serially, so a slow network needs a longer timeout. */
  readonly #options = {
    timeoutMs: Math.max(TIMEOUT_MS, Math.ceil(TRANSACTIONS * ROUND_TRIPS_PER_TIMEOUT * this.cluster.roundTripMs)),
    leaseMs: LEASE_MS,
  };
  readonly #side: SideClient = new SideClient(this.load, this.#options);
  readonly #first: Client = this.#side.client;
  readonly #second: Client = new SideClient(this.load, { ...this.#options, reads: 'strict' }).client;
  #fillers = 0;
  #messages = 0;
  #isFilling = false;

  /** Runs all checks. Call it once the cluster serves requests again and all keys are in the durable store. */
  async check(): Promise<void> {
    const { cluster, counters } = this.load;
    const { memoryBytesMax, store } = cluster.settings;
    const isLimited = memoryBytesMax > 0;
    for (const { node } of cluster.seats)
      if (node !== null) node.context.feedBudget.bytesMax = Math.max(node.context.feedBudget.bytesMax, FEED_BYTES_MIN);
    const coordination: Record<string, Check> = {
      'the election': (prefix) => this.#elect(prefix),
      'service discovery': (prefix) => this.#discover(prefix),
      'the subscription': (prefix) => this.#subscribe(prefix),
    };
    // The workload may already have filled the memory.
    const startMs = this.world.nowMs;
    const mayFail = (error: KeyvalError): boolean => this.load.memory.excuses(error, startMs);
    const transactions = (expected: typeof mayFail): Record<string, Check> => ({
      'a transaction': (prefix) => this.#transact(prefix, expected),
    });
    await this.#mustPass('recovered', {
      ...coordination,
      ...transactions(mayFail),
      'the slow watch': (prefix) => this.#watchSlowly(prefix).catch((error) => rethrowUnless(error, mayFail)),
      'a write': () => this.#inEachPartition((key) => this.#first.put(key, '').catch((e) => rethrowUnless(e, mayFail))),
    });
    if (isLimited) {
      await this.#mustPass('filling', { 'filling the memory': () => this.#fill() });
      await this.#mustPass('full', { ...coordination, ...transactions(mayFail) });
      counters.count('progressWhileFull');
    }
    if (store !== undefined) {
      const mode = pick(this.#side.random, ['down', 'full', 'stalled'] as const);
      const ends = cluster.seats.map((seat) => seat.store.injectFailure(mode));
      void this.#inEachPartition((key) => this.#side.attempt('progress', this.#first.delete(key)));
      await cluster.world.run(2 * STALL_MS);
      await this.#mustPass('outage', { ...coordination, ...transactions(store.mode === 'through' ? any : mayFail) });
      for (const end of ends) end();
      counters.count('progressInOutages');
    }
    this.#isFilling = false;
  }

  /** Runs the checks concurrently, and fails the run unless all of them succeed in time. */
  async #mustPass(condition: string, checks: Readonly<Record<string, Check>>): Promise<void> {
    const { world } = this;
    const rule = `no progress (${condition})`;
    const pending = new Set(Object.keys(checks));
    for (const [index, [name, check]] of Object.entries(checks).entries())
      check(`progress/${condition}/${index}/`).then(
        () => pending.delete(name),
        (error) => world.fail(rule, `${name} failed: ${error}`),
      );
    if (!(await world.run(WITHIN_MS, () => pending.size === 0)))
      world.fail(rule, `${[...pending].join(' and ')} did not end within ${WITHIN_MS} ms`);
  }

  #inEachPartition(action: (key: string) => Promise<unknown>): Promise<unknown> {
    const { partitions } = this.cluster.settings;
    return Promise.all(Array.from({ length: partitions }, (_, id) => action(this.#side.keyIn(id, 'unstored'))));
  }

  /**
   * Checks that two candidates win an election one after the other. Each resigns once an observer sees it as leader.
   */
  async #elect(prefix: string): Promise<void> {
    const name = `${prefix}leader`;
    const observe = async (value: string): Promise<void> => {
      for await (const leader of this.#second.leaders(name)) if (leader?.value === value) return;
    };
    await Promise.all(
      [this.#first, this.#second].map((client, index) =>
        client.lead(name, { value: `candidate ${index}` }, () => observe(`candidate ${index}`)),
      ),
    );
  }

  /** Checks that a client's live copy of a key prefix shows a service's registration, its update and its removal. */
  async #discover(prefix: string): Promise<void> {
    const key = `${prefix}service`;
    const registration = await this.#first.register(key, 'starting');
    await using mirror = await this.#second.mirror(prefix);
    const mustShow = async (expected: string | undefined): Promise<void> => {
      await mirror.sync();
      if (mirror.get(key) !== expected) throw new Error(`the mirror shows ${mirror.get(key)} instead of ${expected}`);
    };
    await mustShow('starting');
    await registration.update('ready');
    await mustShow('ready');
    await registration.close();
    await mustShow(undefined);
  }

  async #subscribe(prefix: string): Promise<void> {
    await using subscription = await this.#second.subscribe({ prefix });
    // Each message needs a unique text, because message-log.ts identifies messages by their text.
    const publish = (): Promise<unknown> => this.#first.publish(`${prefix}news`, `progress ${this.#messages++}`);
    await publish();
    for await (const update of subscription) {
      if (update.type === 'message') return;
      if (update.type === 'gap') await publish();
    }
  }

  /** Runs concurrent transactions on two keys. Each must commit, or fail with an error that `expected` accepts. */
  async #transact(prefix: string, expected: (error: KeyvalError) => boolean): Promise<void> {
    const [from, to] = [`{${prefix}}from`, `{${prefix}}to`];
    const transfer = (client: Client): Promise<unknown> =>
      client.transaction(async (tx) => {
        tx.put(from, `${Number(await tx.get(from)) - 1}`);
        tx.put(to, `${Number(await tx.get(to)) + 1}`);
      });
    const clients = Array.from({ length: TRANSACTIONS }, (_, index) => (index % 2 ? this.#first : this.#second));
    await Promise.all(clients.map((client) => transfer(client).catch((error) => rethrowUnless(error, expected))));
  }

  /**
   * Checks that a watcher catches up if it reads events faster than they are written, even though it takes a long time
   * to read the keys that existed when it started.
   */
  async #watchSlowly(prefix: string): Promise<void> {
    const { keys, eventMs, writeMs, valueBytes } = SLOW_WATCH;
    const put = (index: number): Promise<unknown> => this.#first.put(prefix + (index % keys), 'x'.repeat(valueBytes));
    await Promise.all(Array.from({ length: keys }, (_, index) => put(index)));
    let isWriting = true;
    const write = async (): Promise<void> => {
      for (let index = 0; isWriting; index += 1) {
        await this.#side.attempt('progress', put(index));
        await this.#side.sleep(writeMs);
      }
    };
    void write();
    try {
      for await (const update of this.#second.watch({ prefix })) {
        if (update.type === 'synced') return;
        if (update.type === 'changes') await this.#side.sleep(eventMs * update.events.length);
      }
    } finally {
      isWriting = false;
    }
  }

  /** Fills the memory with ever smaller values until all partitions reject writes, and then keeps the memory full. */
  async #fill(): Promise<void> {
    for (let size = 0, rounds = 0; size < FILL_BYTES.length;) {
      if (!(await this.#putFillers(FILL_BYTES[size] as number))) [size, rounds] = [size + 1, 0];
      else if (++rounds > FILL_ROUNDS_MAX) [size, rounds] = [0, 0];
    }
    this.#isFilling = true;
    const topUp = async (): Promise<void> => {
      while (this.#isFilling) if (!(await this.#putFillers(FILL_BYTES[1] as number))) await this.#side.sleep(TOP_UP_MS);
    };
    void topUp();
  }

  /**
   * Writes a new key with a value of size `bytes` to each partition, to fill the memory. Returns true if any write
   * succeeded.
   */
  async #putFillers(bytes: number): Promise<boolean> {
    const side = this.#side;
    // A slow network needs more writes in each round to fill the memory in time.
    const count = Math.max(this.cluster.settings.partitions, Math.floor(this.cluster.roundTripMs / FILLER_MS));
    const puts = Array.from({ length: count }, (_, id) =>
      side.attempt('progress', this.#first.put(side.keyIn(id, `filler${this.#fillers++}`), 'x'.repeat(bytes))),
    );
    return (await Promise.all(puts)).some((result) => !(result instanceof KeyvalError));
  }
}

function any(): boolean {
  return true;
}

function rethrowUnless(error: unknown, expected: (error: KeyvalError) => boolean): void {
  if (!(error instanceof KeyvalError && expected(error))) throw error;
}
