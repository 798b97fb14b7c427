/**
 * One request loop of a simulated client. It picks each operation at random, and records the result in the history that
 * is later checked for linearizability.
 */

import type { ReadMode } from '../../../src/client/input/options.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import type { LockGroup } from '../../../src/client/locks/lock-group.ts';
import type { BatchOperation } from '../../../src/client/requests/batch.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { type Action, chance, chooseAction, pick } from '../../../src/testing/cluster/swarm.ts';
import { DeadlockActions } from './deadlock-actions.ts';
import { ModeActions } from './mode-actions.ts';
import { beliefIn } from './mode-guard.ts';
import { DRIFT_PPM, inHistory, type Recorded, readAnswer } from './recorder.ts';
import { ClientLoop } from './run-part.ts';

/** The fraction of written values that are padded to exceed the smallest simulated socket buffers. */
const MEDIUM_VALUES = 0.04;
/** The fractions of reads that use the consistency modes `strict` and `stale` instead of the default. */
const STRICT_READS = 0.25;
const STALE_READS = 0.1;
/** The longest time that a client holds a lock, in lease durations. It exceeds 1, so that leases must be renewed. */
const LONG_SECTION_OF_LEASE = 3;
const LONG_SECTION_MS_MAX = 12_000;
/** The number of times per lease that a client in a long critical section checks whether it still holds the lock. */
const CHECKS_PER_LEASE = 12;
const WAITS_MS: readonly number[] = [20, 200, 1500, 8000];
const ROWS_LOADED = 5;

export class Flow extends ClientLoop {
  readonly #modes: ModeActions = new ModeActions(this.load, this.sim, this.name, this.random);
  readonly #deadlocks: DeadlockActions = new DeadlockActions(this.load, this.sim, this.name, this.random);
  #written = 0;
  #loaded = 0;

  async run(): Promise<void> {
    const { settings } = this.load;
    while (this.load.running) {
      await this.sleep(this.random.float() * 2 * settings.thinkMs);
      if (this.load.resumed !== null) await this.load.resumed;
      if (!this.load.running) return;
      await this.#do[chooseAction(this.random, settings.weights)]();
    }
  }

  #key(kind: string, count: number): string {
    return this.load.names.of(`${kind}${this.random.below(count)}`);
  }

  #value(): string {
    this.#written += 1;
    const value = `${this.name}-${this.#written}`;
    return chance(this.random, MEDIUM_VALUES) ? value.padEnd(2000 + this.random.below(30_000), '.') : value;
  }

  readonly #do: Readonly<Record<Action, () => Promise<unknown>>> = {
    get: () => this.#get(this.#anyKey(), this.#readMode()),
    put: () => this.#putAndVerify(this.#key('k', this.load.settings.keys)),
    cas: () => this.#cas(this.#key('k', this.load.settings.keys)),
    incr: () => this.#incr(),
    delete: () => this.#delete(this.#key(pick(this.random, ['k', 'e']), this.load.settings.keys)),
    live: () => this.#changeTtl(this.#key(pick(this.random, ['k', 'e', 'e', 'r']), this.load.settings.keys)),
    take: () => this.#take(this.#key(pick(this.random, ['k', 'e']), this.load.settings.keys)),
    expiring: () => this.#expiring(this.#key('e', this.load.settings.keys)),
    lock: () => this.#locked(pick(this.random, WAITS_MS)),
    tryLock: () => this.#locked(0),
    update: () => this.#update(),
    lockAll: () => this.#lockedTogether(),
    modes: () => this.#modes.section(),
    deadlock: () => this.#deadlocks.tangle(),
    batch: () => this.#batch(),
    large: () => this.#large(),
    scan: () => this.#scan(),
    load: () => this.#loadRows(),
    check: () => this.#check(),
    status: () => this.#status(),
  };

  #anyKey(): string {
    const kind = pick(this.random, ['k', 'k', 'k', 'e', 'e', 'n', 'r', 'L']);
    return this.#key(kind, kind === 'n' || kind === 'r' ? 2 : kind === 'L' ? 1 : this.load.settings.keys);
  }

  /** Awaits a request and records its outcome. Returns undefined if it failed. */
  async #record<T>(recorded: Recorded, sent: Promise<T>, answer: (result: T) => object): Promise<T | undefined> {
    try {
      const result = await sent;
      this.load.recorder.answered(recorded, { ...answer(result) });
      return result;
    } catch (error) {
      this.load.recorder.failed(recorded, error);
      return undefined;
    }
  }

  #call(kind: string, key: string, asked: Record<string, unknown>): Recorded {
    return this.load.recorder.call(this.name, kind, key, asked);
  }

  /** Returns a random read mode. It is usually undefined, which selects the nodes' default. */
  #readMode(): ReadMode | undefined {
    const draw = this.random.float();
    return draw < STRICT_READS ? 'strict' : draw < STRICT_READS + STALE_READS ? 'stale' : undefined;
  }

  #get(key: string, reads?: ReadMode): Promise<{ revision: bigint } | null | undefined> {
    const level = reads === 'stale' ? 'stale' : 'lin';
    const recorded = this.load.recorder.call(this.name, 'get', key, {}, undefined, level);
    if (level === 'stale') this.counters.count('staleReads');
    return this.#record(recorded, this.client.getEntry(key, reads === undefined ? {} : { reads }), readAnswer);
  }

  async #put(key: string, value: string, ttlMs = 0): Promise<bigint | undefined> {
    const asked: Record<string, unknown> = { v: inHistory(value), ...(ttlMs > 0 ? { ttl: ttlMs * 1e6 } : {}) };
    const sent = this.client.put(key, value, ttlMs > 0 ? { ttlMs } : {});
    const recorded = this.#call('put', key, asked);
    const revision = await this.#record(recorded, sent, (made) => ({ ver: `${made}` }));
    if (ttlMs > 0) recordRemainingTtl(recorded);
    return revision;
  }

  /**
   * Writes a key. If the write fails, reads the key, so that the linearizability checker can see whether the write took
   * effect anyway.
   */
  async #putAndVerify(key: string): Promise<void> {
    if ((await this.#put(key, this.#value())) !== undefined) return;
    await this.sleep(this.random.float() * this.load.settings.thinkMs);
    await this.#get(key);
  }

  async #cas(key: string): Promise<void> {
    const found = await this.#get(key);
    if (found === undefined) return;
    const revision = found?.revision ?? 0n;
    if (chance(this.random, 0.3)) await this.sleep(this.random.float() * this.load.settings.thinkMs);
    const value = this.#value();
    const recorded = this.#call('cas', key, { ver: `${revision}`, to: inHistory(value) });
    const swap = await this.#record(recorded, this.client.cas(key, revision, value), (result) => ({
      ok: result.ok,
      ver: `${result.revision}`,
    }));
    if (swap?.ok === false) this.counters.count('conflicts');
  }

  /** Increments a random counter key, which either has a TTL or never expires. */
  async #incr(): Promise<void> {
    const isRate = chance(this.random, 0.4);
    const key = this.#key(isRate ? 'r' : 'n', 2);
    const ttlMs = this.#timeToLive();
    const recorded = this.#call('incr', key, isRate ? { ttl: ttlMs * 1e6 } : {});
    await this.#record(recorded, this.client.incr(key, 1, isRate ? { ttlMs } : {}), (sum) => ({ v: `${sum}` }));
    if (isRate) recordRemainingTtl(recorded);
  }

  /** Gives a key a new TTL, which may be longer or shorter than the remaining one, or removes its TTL. */
  async #changeTtl(key: string): Promise<void> {
    const isPermanent = chance(this.random, 0.2);
    const ttlMs = isPermanent ? Number.POSITIVE_INFINITY : this.#timeToLive();
    const recorded = this.#call('expire', key, isPermanent ? {} : { ttl: ttlMs * 1e6 });
    const found = await this.#record(recorded, this.client.expire(key, ttlMs), (exists) => ({ found: exists }));
    if (found === true) this.counters.count('timesToLiveChanged');
    if (!isPermanent) recordRemainingTtl(recorded);
  }

  #timeToLive(): number {
    return Math.ceil(this.load.settings.ttlMs * (0.5 + this.random.float()));
  }

  #delete(key: string): Promise<unknown> {
    return this.#record(this.#call('del', key, {}), this.client.delete(key), (found) => ({ found }));
  }

  /** Calls `getAndDelete`, which must return a value to only one client. */
  #take(key: string): Promise<unknown> {
    return this.#record(this.#call('del', key, {}), this.client.getAndDelete(key), (value) =>
      value === null ? { found: false } : { found: true, v: inHistory(value) },
    );
  }

  /** Writes a key with a TTL, and then rewrites and reads it around the time of its expiry. */
  async #expiring(key: string): Promise<void> {
    const ttlMs = this.#timeToLive();
    const isPermanent = chance(this.random, 0.3);
    await this.#put(key, this.#value(), isPermanent ? 0 : ttlMs);
    if (isPermanent) return;
    await this.sleep(ttlMs * (0.9 + this.random.float() * 0.2));
    const again = chance(this.random, 0.25) ? this.#changeTtl(key) : this.#put(key, this.#value());
    if (chance(this.random, 0.7)) {
      // Read while the write is still in flight, when the key may already have expired.
      await this.sleep(1 + this.random.float() * 10);
      await this.#get(key);
    }
    await again;
    await this.#get(key);
  }

  async #large(): Promise<void> {
    const key = this.#key('L', 1);
    if (chance(this.random, 0.4)) return void (await this.#get(key));
    const value = `${this.#value()} `.padEnd(this.load.settings.largeBytes, 'large ');
    if ((await this.#put(key, value)) !== undefined) this.counters.count('largeValues');
  }

  async #batch(): Promise<void> {
    const { recorder, settings } = this.load;
    const keys = new Set(Array.from({ length: 4 }, () => this.#key('k', settings.keys)));
    const parts = [...keys].map((key): [Recorded, BatchOperation<string>] => {
      if (chance(this.random, 0.5)) return [this.#call('get', key, {}), { get: key }];
      const value = this.#value();
      return [this.#call('put', key, { v: inHistory(value) }), { put: key, value }];
    });
    const results = await this.client.batch(parts.map(([, operation]) => operation));
    for (const [index, result] of results.entries()) {
      const [recorded] = parts[index] as [Recorded, unknown];
      if (!result.ok) recorder.failed(recorded, result.error);
      else if (recorded.kind === 'get')
        recorder.answered(recorded, { v: typeof result.value === 'string' ? inHistory(result.value) : null });
      else recorder.answered(recorded, { ver: `${result.revision}` });
    }
  }

  // ---- less frequent requests

  /**
   * Scans keys, and records each returned entry as a read for the linearizability checker. Each such read counts as
   * starting when the scan started, because its page was fetched at some time after that.
   */
  async #scan(): Promise<void> {
    const { recorder } = this.load;
    const startNs = recorder.nowNs;
    await this.load.attempt('scan', async () => {
      for await (const { key, value, revision } of this.client.scan({
        prefix: '{k',
        pageSize: 1 + this.random.below(4),
      })) {
        if (!this.load.names.isCurrent(key)) continue;
        const recorded = recorder.call(this.name, 'get', key, {}, startNs);
        recorder.answered(recorded, readAnswer({ value: value ?? '', revision }));
      }
    });
  }

  /**
   * Writes a few keys with the bulk import API, and records each as a separate write for the linearizability checker.
   */
  async #loadRows(): Promise<void> {
    const { recorder, settings, names } = this.load;
    const rows = Array.from({ length: ROWS_LOADED }, () => {
      this.#loaded += 1;
      return { key: names.of(`k${this.random.below(settings.keys)}`), value: `${this.name}-row-${this.#loaded}` };
    });
    const recorded = rows.map(({ key, value }) => recorder.call(this.name, 'put', key, { v: value }));
    try {
      const { failures } = await this.client.load(rows.map((row) => `${JSON.stringify(row)}\n`).join(''));
      this.counters.count('rowsLoaded', ROWS_LOADED - failures.length);
      for (const [index, one] of recorded.entries()) {
        const failure = failures.find(({ line }) => line === index + 1);
        if (failure === undefined) recorder.answered(one, {});
        else recorder.failed(one, new KeyvalError(failure.code, failure.message));
      }
    } catch (error) {
      for (const one of recorded) recorder.failed(one, error);
    }
  }

  /** Makes the cluster compare its replicas, which must never differ. */
  async #check(): Promise<void> {
    await this.load.attempt('check', async () => {
      for await (const { partition, verdict, revision, reason } of this.client.check()) {
        this.counters.count(verdict === 'unknown' ? 'checksUndecided' : 'checksDone');
        // Revision 0 means that the primary has lost its state, so a mismatch with its replicas is not a bug.
        if (verdict === 'differs' && revision !== 0n)
          this.world.fail('R16', `check: partition ${partition} differs: ${reason}`);
      }
    });
  }

  async #status(): Promise<void> {
    await this.load.attempt('status', () => this.client.status({ timeoutMs: 1000 }));
    await this.load.attempt('ping', () => this.client.ping(undefined, { timeoutMs: 1000 }));
  }

  // ---- operations that acquire, hold and release locks

  async #locked(waitMs: number): Promise<void> {
    const { settings, guard, recorder } = this.load;
    const key = this.#key('lock', settings.locks);
    const recorded = this.#call('acquire', key, { s: this.name });
    const lock = await this.#acquire(key, waitMs, recorded);
    if (lock === null) return;
    const { token } = lock;
    this.counters.count('lockGrants');
    const recordRelease = this.#claim(lock);
    const { steps, stepMs } = this.#section(settings.leaseMs);
    for (let step = 0; step < steps && lock.held; step += 1) {
      guard.holds(key, token, this.name);
      if (step < 3) await this.#fencedWrite(key, token);
      await this.sleep(stepMs * (0.5 + this.random.float()));
    }
    if (!lock.held) return this.#fencedWrite(key, token);
    const released = recordRelease();
    if (chance(this.random, 0.5)) return lock.release().catch((error) => recorder.failed(released, error));
    await this.#release(lock, released);
  }

  /**
   * Acquires several locks in one call, while other clients request the same locks in a different order (L11). If the
   * call fails, each acquisition is recorded with an unknown outcome, because the lock may have been held briefly.
   */
  async #lockedTogether(): Promise<void> {
    const { settings, guard, recorder, counters } = this.load;
    const keys = Array.from({ length: settings.locks }, (_, index) => this.load.names.of(`lock${index}`));
    if (chance(this.random, 0.5)) keys.reverse();
    const leaseNs = settings.leaseMs * 1e6;
    const claims = keys.map((key) => this.#call('acquire', key, { s: this.name, ttl: leaseNs }));
    let group: LockGroup;
    try {
      group = await this.client.lock(keys, { waitMs: pick(this.random, WAITS_MS) });
    } catch (error) {
      const known = recorder.mustBeExpected(`lock ${keys.join(' ')}`, error);
      for (const claim of claims)
        if (known !== null) recorder.failed(claim, new KeyvalError('KV_AMBIGUOUS', known.message));
      return;
    }
    counters.count('groupsLocked');
    group.locks.forEach(({ token, partition, key }, index) => {
      const claim = claims[index] as Recorded;
      const leaseUntilMs = this.client.dispatcher.session.at(partition).leaseUntilMs;
      const sinceSentNs = recorder.nowNs - claim.sentNs;
      const leftNs = (leaseUntilMs - this.sim.process.clock.monotonicMs()) * 1e6;
      claim.asked.ttl = Math.max(0, Math.floor(leftNs + sinceSentNs));
      recorder.answered(claim, { got: true, token: `${token}` });
      guard.holds(key as string, token, this.name);
    });
    const claimed = group.locks.map((lock) => ({ lock, recordRelease: this.#claim(lock) }));
    await this.sleep(this.random.float() * settings.leaseMs * settings.sectionOfLease);
    for (const { lock, recordRelease } of claimed) if (!lock.signal.aborted) recordRelease();
    await group.release().catch((error: unknown) => recorder.mustBeExpected('release', error));
  }

  /**
   * Registers a held lock with the checker that detects conflicting holders. Returns a function that records the lock's
   * release in the operation history. If the lock is lost first, the release is recorded automatically.
   */
  #claim(lock: Lock): () => Recorded {
    const { recorder, counters, modes } = this.load;
    const key = lock.key as string;
    const belief = beliefIn(lock, this.name);
    modes.begin(key, belief);
    const recordRelease = (): Recorded => {
      modes.end(key, belief);
      return recorder.call(this.name, 'release', key, { s: this.name, token: `${lock.token}` });
    };
    const lost = (): void => {
      counters.count('locksLost');
      recordRelease();
    };
    lock.signal.addEventListener('abort', lost, { once: true });
    return () => {
      lock.signal.removeEventListener('abort', lost);
      return recordRelease();
    };
  }

  /** Acquires a lock and reads its key in one request, then writes the key and releases the lock in another (L8). */
  async #update(): Promise<void> {
    const { settings, guard, recorder, counters } = this.load;
    const key = this.#key('v', 2);
    const sentNs = recorder.nowNs;
    const lock = await this.#acquire(key, pick(this.random, WAITS_MS), this.#call('acquire', key, { s: this.name }));
    if (lock === null) return;
    const recordRelease = this.#claim(lock);
    guard.holds(key, lock.token, this.name);
    const read = recorder.call(this.name, 'get', key, {}, sentNs);
    try {
      recorder.answered(read, readAnswer(lock.value === null ? null : { value: lock.value, revision: lock.revision }));
    } catch (error) {
      // Reading `lock.value` can throw: while the durable store is down, a lock may be granted without its value (S11).
      recorder.failed(read, error);
    }
    await this.sleep(this.random.float() * settings.leaseMs * settings.sectionOfLease);
    if (!lock.held) return;
    const value = this.#value();
    const written = this.#call('put', key, { v: inHistory(value) });
    const released = recordRelease();
    try {
      await lock.release({ value });
      counters.count('storedWithRelease');
      recorder.answered(written, {});
      recorder.answered(released, { ok: true });
    } catch (error) {
      recorder.failed(written, error);
      if (lock.held) await this.#release(lock, released);
      else if (error instanceof KeyvalError && error.code === 'KV_NOT_HELD') recorder.answered(released, { ok: false });
      else recorder.failed(released, error);
    }
  }

  /** Writes with a lock's fencing token. If the lock has been lost, the node must reject the write (L9). */
  async #fencedWrite(key: string, token: bigint): Promise<void> {
    const { recorder, counters } = this.load;
    const guarded = chance(this.random, 0.5) ? key : `${key}/guarded`;
    const recorded = this.#call('fwrite', guarded, { token: `${token}` });
    try {
      await this.client.put(guarded, this.#value(), { fence: { key, token } });
      recorder.answered(recorded, { ok: true });
    } catch (error) {
      if (!(error instanceof KeyvalError && error.code === 'KV_FENCED')) return recorder.failed(recorded, error);
      counters.count('fencedOff');
      recorder.answered(recorded, { ok: false });
    }
  }

  /** Chooses the length of a critical section, which is usually short and sometimes lasts several leases. */
  #section(leaseMs: number): { steps: number; stepMs: number } {
    const { longSections, sectionOfLease } = this.load.settings;
    if (chance(this.random, longSections)) {
      const longMs = Math.min(leaseMs * LONG_SECTION_OF_LEASE, LONG_SECTION_MS_MAX) * this.random.float();
      const stepMs = leaseMs / CHECKS_PER_LEASE;
      return { steps: Math.ceil(longMs / stepMs), stepMs };
    }
    const steps = 1 + this.random.below(3);
    return { steps, stepMs: (this.random.float() * leaseMs * sectionOfLease) / steps };
  }

  async #release(lock: Lock, recorded: Recorded): Promise<void> {
    try {
      await lock.release({ confirm: true });
      this.load.recorder.answered(recorded, { ok: true });
    } catch (error) {
      if (error instanceof KeyvalError && error.code === 'KV_NOT_HELD') {
        this.load.recorder.answered(recorded, { ok: false });
      } else this.load.recorder.failed(recorded, error);
    }
  }

  /** Requests a lock, and sometimes aborts the wait early. Returns null if the lock was not granted. */
  async #acquire(key: string, waitMs: number, recorded: Recorded): Promise<Lock | null> {
    const { recorder } = this.load;
    const sentMs = this.sim.process.clock.monotonicMs();
    using aborter = this.abortAfter(chance(this.random, 0.2) ? this.random.float() * (waitMs + 10) : waitMs + 60_000);
    try {
      const lock = await this.client.lock(key, { waitMs, signal: aborter.signal });
      // Record how long the lock is valid. It lasts until the session's lease ends, which depends on the session's last
      // renewal and not on the time of this request.
      const leaseUntilMs = this.client.dispatcher.session.at(lock.partition).leaseUntilMs;
      recorded.asked.ttl = Math.max(0, Math.floor((leaseUntilMs - sentMs) * 1e6));
      recorder.answered(recorded, { got: true, token: `${lock.token}` });
      return lock;
    } catch (error) {
      recorded.asked.ttl = this.load.settings.leaseMs * 1e6;
      const busy = error instanceof KeyvalError && error.code === 'KV_LOCK_BUSY';
      if (busy) recorder.answered(recorded, { got: false });
      else recorder.failed(recorded, error);
      return null;
    }
  }
}

/**
 * Reduces the TTL that is recorded for a write to the time that certainly remains when the client receives the reply. A
 * TTL starts when the write is appended to the log (R23), which may be long before the reply arrives.
 */
function recordRemainingTtl({ asked, outcome, sentNs, answeredNs }: Recorded): void {
  // The duration of the request as measured by the fastest simulated clock.
  const usedNs = Math.ceil((answeredNs - sentNs) / (1 - DRIFT_PPM / 1e6));
  asked.ttl = outcome === 'ok' ? Math.max(0, Number(asked.ttl) - usedNs) : 0;
}
