/** Lets Redis clients and native clients read and write the same keys, and records one history of all their requests. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Prng } from '../../../src/base/prng.ts';
import { type Client, KeyvalError } from '../../../src/index.ts';
import { forEachItem } from '../../load.ts';
import type { HistoryWriter } from '../../loadgen/history-writer.ts';
import { RecordedRequests } from '../../loadgen/recorded-requests.ts';
import type { Value } from '../../resp-client.ts';
import type { Checklist } from '../checklist.ts';
import { retryUntil } from '../retry.ts';
import type { Check } from './checks.ts';
import { type Call, FaultError, type Link } from './link.ts';

const SWAP = `if (redis.call('get', KEYS[1]) or '') ~= ARGV[1] then return 0 end
redis.call('set', KEYS[1], ARGV[2]) return 1`;
const KEYS = 6;
/** The workload moves on to new keys after this many steps, which bounds the checker's work for each key. */
const STEPS_PER_KEY_SET = 1000;
const RETRY_MS = 100;
const READ_MS_MAX = 60_000;

/** An operation of the history format. `resultOf` returns null if the reply shows that it had no effect. */
interface Operation {
  readonly kind: string;
  readonly key: string;
  readonly args: object;
  resultOf(reply: Value): object | null;
}

export class RegisterWorkload {
  readonly #history: HistoryWriter;
  readonly #checks: Checklist<Check>;
  readonly #random: Prng;
  /** Every key that was used, with the value that a script expects it to have, or the empty string for none. */
  readonly #expected: Map<string, string> = new Map();
  #steps = 0;

  constructor(history: HistoryWriter, checks: Checklist<Check>, random: Prng) {
    this.#history = history;
    this.#checks = checks;
    this.#random = random;
  }

  /** Returns a key, a counter and a unique value. */
  #draw(): [key: string, counter: string, value: string] {
    const set = Math.floor(++this.#steps / STEPS_PER_KEY_SET);
    // The commands on keys with one hash tag form bursts and shared batches, and the others form waves.
    const key = `redis:${set % 2 === 0 ? set : `{${set}}`}:${this.#random.below(KEYS)}`;
    for (const used of [key, `${key}:count`]) this.#expected.set(used, this.#expected.get(used) ?? '');
    return [key, `${key}:count`, `${this.#steps}`];
  }

  /** Sends one random command. Several loops may share the link, so that their commands are pipelined. */
  async step(owner: string, link: Link): Promise<void> {
    const call = await link.open();
    const [key, counter, value] = this.#draw();
    const from = this.#expected.get(key) as string;
    const run = (check: Check, operation: Operation, ...command: (string | number)[]): Promise<Value> =>
      this.#record(owner, check, operation, () => call(...command));
    const choice = this.#random.below(12);
    if (choice < 3) await this.#get(owner, call, key);
    else if (choice < 4) await this.#get(owner, call, counter);
    else if (choice < 6)
      await run('SET', { kind: 'put', key, args: { v: value }, resultOf: () => ({}) }, 'SET', key, value);
    else if (choice < 7) await run('SET NX', swap(key, null, value, '+OK'), 'SET', key, value, 'NX');
    else if (choice < 8) await run('DEL', deletion(key), 'DEL', key);
    else if (choice < 9) await run('INCR', increment(counter), 'INCR', counter);
    else await run('script', swap(key, from || null, value, 1), 'EVAL', SWAP, 1, key, from, value);
  }

  /** Runs a compare-and-set with WATCH, which needs a link of its own. */
  async watchStep(owner: string, link: Link): Promise<void> {
    const call = await link.open();
    const [key, , to] = this.#draw();
    await call('UNWATCH');
    await call('WATCH', key);
    const from = await this.#get(owner, call, key);
    const resultOf = (reply: Value): object | null => (reply === null ? null : { ok: true });
    await this.#record(owner, 'WATCH', { kind: 'cas', key, args: { from, to }, resultOf }, async () => {
      return (await Promise.all([call('MULTI'), call('SET', key, to), call('EXEC')]))[2];
    });
  }

  /** Sends one random request through the native client. */
  async nativeStep(owner: string, client: Client): Promise<void> {
    const requests = this.#requestsOf(owner, client);
    const [key, counter, value] = this.#draw();
    const choice = this.#random.below(3);
    try {
      if (choice === 0) await requests.put(key, value);
      else if (choice === 1) await requests.incr(counter);
      else await requests.cas(key, (await requests.getEntry(key))?.revision ?? 0n, value);
      this.#checks.check('native', null);
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      await delay(RETRY_MS);
    }
  }

  /** Reads every key, so that the checker detects lost writes. */
  async readAll(client: Client): Promise<void> {
    const requests = this.#requestsOf('end', client);
    const untilMs = performance.now() + READ_MS_MAX;
    await forEachItem([...this.#expected.keys()], 32, async (key) => {
      const isRead = await retryUntil(() => requests.get(key).then(() => true), untilMs, RETRY_MS);
      if (isRead === null) this.#checks.fail(`${key} could not be read at the end`);
    });
  }

  #requestsOf(owner: string, client: Client): RecordedRequests {
    return new RecordedRequests({ client, history: this.#history, owner, valueBytes: 0 });
  }

  async #get(owner: string, call: Call, key: string): Promise<Value> {
    const read = { kind: 'get', key, args: {}, resultOf: (v: Value) => ({ v }) };
    const value = await this.#record(owner, 'GET', read, () => call('GET', key));
    this.#expected.set(key, `${value ?? ''}`);
    return value;
  }

  async #record(owner: string, check: Check, operation: Operation, send: () => Promise<Value>): Promise<Value> {
    const { kind, key, args, resultOf } = operation;
    const id = this.#history.call(owner, kind, `"k":"${key}",${kind === 'get' ? '"lvl":"lin",' : ''}`, fieldsOf(args));
    try {
      const reply = await send();
      const result = resultOf(reply);
      this.#history.ret(id, result === null ? 'fail' : 'ok', fieldsOf(result ?? {}));
      if (result === null || ('ok' in result && !result.ok)) this.#checks.count(`${check}: condition not met`);
      else this.#checks.check(check, null);
      return reply;
    } catch (error) {
      const outcome = error instanceof FaultError ? error.outcome : 'unknown';
      this.#history.ret(id, outcome);
      this.#checks.count(
        outcome === 'fail' ? 'commands rejected with CLUSTERDOWN' : 'commands with an unknown outcome',
      );
      throw error;
    }
  }
}

function fieldsOf(fields: object): string {
  return JSON.stringify(fields).slice(1, -1);
}

function swap(key: string, from: string | null, to: string, success: Value): Operation {
  return { kind: 'cas', key, args: { from, to }, resultOf: (reply) => ({ ok: reply === success }) };
}

function deletion(key: string): Operation {
  return { kind: 'del', key, args: {}, resultOf: (reply) => ({ found: reply === 1 }) };
}

function increment(key: string): Operation {
  return { kind: 'incr', key, args: {}, resultOf: (reply) => ({ v: `${reply}` }) };
}
