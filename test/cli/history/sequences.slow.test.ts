/**
 * Rolls seeded sequences of writes, deletes, TTLs, imports and restores back on a real node, and compares the result with
 * a model that stores every state of each key. `SEQUENCES=1000 npx ava FILE` runs more than the default number.
 */
import test, { type ExecutionContext } from 'ava';
import { Prng } from '../../../src/base/prng.ts';
import { parseRows } from '../../../src/bulk/ndjson-rows.ts';
import { Restorer } from '../../../src/cli/backup/restorer.ts';
import { RowExpiry } from '../../../src/cli/backup/row-expiry.ts';
import { OrderedLoader } from '../../../src/cli/bulk/ordered-loader.ts';
import { RateLimiter } from '../../../src/cli/bulk/rate-limiter.ts';
import { listKeys } from '../../../src/cli/history/listed-keys.ts';
import { RecordFilter } from '../../../src/cli/history/record-filter.ts';
import { policiesOf, selectionOf } from '../../../src/cli/history/selection.ts';
import { TimedRollback } from '../../../src/cli/history/timed-rollback.ts';
import type { BytesClient } from '../../../src/cli/shared/connection.ts';
import { Values } from '../../../src/cli/shared/values.ts';
import { type TestCluster, testCluster } from '../../../src/testing/unit/test-cluster.ts';
import { SEED } from '../../helpers/seed.ts';

const SEQUENCES: number = Number(process.env.SEQUENCES ?? 60);
const LIMITS = { timeoutMs: 60_000, retryForMs: 0, signal: new AbortController().signal };
/** The first three values resemble what a record of an absence contains. */
const VALUES: readonly string[] = ['', 'absent', 'ttl', 'a', 'b', 'c'];
const SHORT_TTL_MS = 1500;

/** The state of a key in the model. Its value is null while it is absent. */
interface State {
  readonly value: string | null;
  readonly expiresAtMs?: number;
}

const ABSENT: State = { value: null };

interface Site {
  readonly cluster: TestCluster;
  readonly kv: BytesClient;
}

class Sequence {
  readonly #random: Prng;
  readonly #production: Site;
  /** A second cluster with the same keys, from which the imports and restores come. */
  readonly #staging: Site;
  readonly #prefix: string;
  /** The lowest count that the history has had. */
  #history: number;
  /** All states of each key, oldest first, with the time at which they started. */
  readonly #states: Map<string, (State & { readonly sinceMs: number })[]>;
  readonly #times: number[] = [];

  constructor(number: number, production: Site, staging: Site) {
    this.#random = new Prng(SEED).fork(`${number}`);
    [this.#production, this.#staging] = [production, staging];
    this.#prefix = `s${number}/`;
    this.#history = 1 + this.#random.below(4);
    this.#states = new Map(['a', 'b', '{t}c'].map((name) => [this.#prefix + name, [{ ...ABSENT, sinceMs: 0 }]]));
  }

  async run(t: ExecutionContext, counts: Map<string, number>): Promise<void> {
    const sites = [this.#production, this.#staging];
    for (const key of this.#states.keys()) if (this.#random.below(2) === 0) await this.#put(key, this.#pick(VALUES));
    for (const { kv } of sites) await kv.admin().setPolicy(this.#prefix, { history: this.#history });
    for (let round = 0; round < 3; round += 1) {
      for (let left = 1 + this.#random.below(14); left > 0; left -= 1) {
        await this.#markTime();
        await this.#change(this.#pick([...this.#states.keys()]));
      }
      if (this.#random.below(4) === 0) await this.#changeCount();
      await this.#markTime();
      await this.#check(t, counts);
    }
    for (const { kv } of sites) await kv.admin().setPolicy(this.#prefix, { history: 'off' });
  }

  async #changeCount(): Promise<void> {
    const history = 1 + this.#random.below(8);
    await this.#production.kv.admin().setPolicy(this.#prefix, { history });
    this.#history = Math.min(this.#history, history);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)] as T;
  }

  /** Adds a time between two steps, and sometimes lets the short TTLs expire first. */
  async #markTime(): Promise<void> {
    const { cluster } = this.#production;
    const advance = (ms: number) => Promise.all([cluster.advance(ms), this.#staging.cluster.advance(ms)]);
    await advance(this.#random.below(12) === 0 ? 2 * SHORT_TTL_MS : 1);
    for (const key of this.#states.keys())
      if ((this.#now(key).expiresAtMs ?? Number.POSITIVE_INFINITY) <= cluster.now) this.#set(key, ABSENT);
    this.#times.push(cluster.now);
    await advance(1);
  }

  #now(key: string): State {
    return this.#states.get(key)?.at(-1) as State;
  }

  #set(key: string, { value, expiresAtMs }: State): void {
    const sinceMs = this.#production.cluster.now;
    this.#states.get(key)?.push({ value, sinceMs, ...(expiresAtMs !== undefined && { expiresAtMs }) });
  }

  async #put(key: string, value: string): Promise<void> {
    await this.#production.kv.put(key, Buffer.from(value));
    this.#set(key, { value });
  }

  async #change(key: string): Promise<void> {
    const { kv, cluster } = this.#production;
    const { value } = this.#now(key);
    const ttlMs = this.#pick([SHORT_TTL_MS, 86_400_000]);
    const expiresAtMs = cluster.now + ttlMs;
    const other = this.#pick(VALUES);
    const often = ['put', 'put', 'put', 'put', 'sync', 'sync', 'delete', 'fail', 'staging', 'staging'] as const;
    switch (this.#pick([...often, 'expiring', 'expire', 'persist', 'import', 'restore'] as const)) {
      case 'put':
        return this.#put(key, other);
      case 'sync':
        for (let left = this.#random.below(8); left > 0; left -= 1) await this.#put(key, value ?? other);
        return;
      case 'delete':
        await kv.delete(key);
        return this.#set(key, ABSENT);
      case 'fail':
        return void (await kv.cas(key, 1n, Buffer.from('never')));
      case 'expiring':
        await kv.put(key, Buffer.from(other), { ttlMs });
        return this.#set(key, { value: other, expiresAtMs });
      case 'expire':
        await kv.expire(key, ttlMs);
        return this.#set(key, value === null ? ABSENT : { value, expiresAtMs });
      case 'persist':
        await kv.expire(key, Number.POSITIVE_INFINITY);
        return this.#set(key, { value });
      case 'staging':
        return void (await this.#staging.kv.put(key, Buffer.from(`staging ${other}`)));
      case 'import':
        return this.#copyStaging(this.#pick(['load', 'import']));
      case 'restore':
        return this.#copyStaging('restore');
    }
  }

  /** Copies the keys and records of staging, with `kv.load` or with the parts of an import or a restore. */
  async #copyStaging(how: string): Promise<void> {
    const { kv } = this.#production;
    const lines: string[] = [];
    for (const prefix of [this.#prefix, `.keyval-history/${this.#prefix}`])
      for await (const { key, value: bytes, ttlMs } of this.#staging.kv.range({ prefix })) {
        const value = Buffer.from(bytes as Uint8Array).toString();
        lines.push(`${JSON.stringify({ key, value, ...(ttlMs !== null && { ttlMs }) })}\n`);
        if (this.#states.has(key) && (how !== 'restore' || this.#now(key).value === null)) this.#set(key, { value });
      }
    const text = Buffer.from(lines.join(''));
    const filter = new RecordFilter(kv, LIMITS);
    if (how === 'load') await kv.load(text);
    else if (how === 'import') {
      const chunk = { text, firstLine: 1, lines: lines.length, end: text.length, long: false };
      await new OrderedLoader(kv, LIMITS).load(await filter.filterChunk(chunk));
    } else {
      const [rateLimiter, expiry] = [new RateLimiter(undefined), new RowExpiry(false, Date.now)];
      const restorer = new Restorer(kv, { ...LIMITS, rateLimiter, expiry, note: () => undefined });
      const { rows: bytes, count } = parseRows(text);
      await restorer.restore(await filter.filterRows({ bytes, count, hasTtls: true }));
      await restorer.settle();
    }
  }

  /** Returns the action for each key, or the reason why it is skipped. */
  async #rollBack(atMs: number, isForced: boolean): Promise<Map<string, string>> {
    const { kv } = this.#production;
    const selection = selectionOf('rollback', undefined, new Values({ _: [], prefix: this.#prefix }));
    const plan = { selection, atMs, policies: await policiesOf(kv, selection), isDryRun: false, isForced };
    const steps = new TimedRollback(kv, { ...plan, ephemeralKeys: new Set() }).run(listKeys(kv, selection));
    const outcomes = new Map<string, string>();
    for await (const step of steps)
      outcomes.set(Buffer.from(step.key).toString(), step.action === 'skip' ? step.reason : step.action);
    return outcomes;
  }

  async #check(t: ExecutionContext, counts: Map<string, number>): Promise<void> {
    const { kv } = this.#production;
    const atMs = this.#pick(this.#times.slice(-16));
    const isForced = this.#random.below(4) === 0;
    const first = await this.#rollBack(atMs, isForced);
    const entries = await Promise.all(this.#states.keys().map((key) => kv.getEntry(key)));
    const second = await this.#rollBack(atMs, isForced);
    for (const [index, [key, all]] of [...this.#states].entries()) {
      const since = all.slice(all.findLastIndex(({ sinceMs }) => sinceMs <= atMs));
      const [then, before, entry] = [since[0] as State, this.#now(key), entries[index]];
      const value = entry ? Buffer.from(entry.value).toString() : null;
      const outcome = first.get(key) ?? 'unchanged';
      const hasWritten = outcome === 'restore' || outcome === 'delete';
      const story = JSON.stringify({ key, history: this.#history, atMs, isForced, outcome, value, all });
      const check = (isSo: boolean, rule: string): void => void t.true(isSo, `${rule}: ${story}`);

      const changes = since.filter((state, at) => at > 0 && state.value !== since[at - 1]?.value).length;
      const hasTtl = (state: State): boolean => state.expiresAtMs !== undefined;
      if (!since.some(hasTtl) && changes <= this.#history) {
        check(value === then.value && (hasWritten || outcome === 'unchanged'), 'a key within its count is restored');
        counts.set('within count', (counts.get('within count') ?? 0) + 1);
      }
      if (!hasWritten) check(value === before.value, 'any other key retains its value');
      else check(value === (hasTtl(then) ? null : then.value) && !entry?.ttlMs, 'a key gets only its state of then');
      if (outcome === 'unchanged' && !hasTtl(then)) check(value === then.value, 'an unchanged key has its old state');
      if (hasTtl(then) && !isForced && since.every((state) => state.value !== null))
        check(!hasWritten && outcome !== 'unchanged', 'only --force deletes a key that had a TTL');
      check(entry?.revision === (await kv.getEntry(key))?.revision, 'a repetition writes nothing');
      if (hasWritten) check(second.get(key) === 'unchanged', 'a repetition skips no restored key');

      if (hasWritten) this.#set(key, { value });
      counts.set(outcome, (counts.get(outcome) ?? 0) + 1);
    }
  }
}

test('a timed rollback restores the keys within their count, and gives no key a value that it did not have', async (t) => {
  t.timeout(SEQUENCES * 2000);
  const now = Date.now();
  // The records of staging sort before those of production, because its epochs are lower.
  await using production = await testCluster({ now });
  await using staging = await testCluster({ now: now - 5000 });
  await staging.advance(5000);
  const siteOf = async (cluster: TestCluster) => ({ cluster, kv: await cluster.client({ codec: 'buffer' }) });
  const sites = [await siteOf(production), await siteOf(staging)] as const;
  const counts = new Map<string, number>();
  for (let number = 0; number < SEQUENCES; number += 1) await new Sequence(number, ...sites).run(t, counts);
  t.log(Object.fromEntries(counts));
  const outcomes = ['delete', 'expiring', 'had-ttl', 'restore', 'temporary', 'truncated', 'unchanged', 'within count'];
  t.deepEqual([...counts.keys()].sort(), outcomes);
});
