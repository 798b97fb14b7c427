/**
 * Limits wrong passwords by where they come from, never by the name alone: a stranger cannot lock a user out elsewhere. One
 * budget is for a name at a source, a larger one for all names there. The latter spares the users that have logged in from
 * that source, so that a stranger behind their proxy does not lock them all out.
 */
import type { Clock } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';

export const GUESSES_PER_NAME = 10;
export const GUESSES_PER_SOURCE = 50;
/** After this time a budget has room for one more guess. */
export const NAME_REFILL_MS = 2000;
export const SOURCE_REFILL_MS = 500;
/** Of each table; the entry that was used longest ago makes room. */
const ENTRIES_MAX = 10_000;

/** The host of `host:port`; of IPv6 the first 64 bits, since one machine has all addresses below them. */
export function sourceOf(from: string): string {
  const host = from
    .replace(/:\d+$/, '')
    .replaceAll(/[[\]]/g, '')
    .replace(/^::ffff:(?=\d+\.)/i, '');
  if (!host.includes(':')) return host;
  const [head = [], tail = []] = host.split('::').map((half) => half.split(':').filter((group) => group !== ''));
  const zeros = Array.from({ length: 8 - head.length - tail.length }, () => '0');
  return [...head, ...zeros, ...tail].slice(0, 4).join(':');
}

export class Guesses {
  readonly #clock: Clock;
  readonly #names: Budgets = new Budgets(GUESSES_PER_NAME, NAME_REFILL_MS);
  readonly #sources: Budgets = new Budgets(GUESSES_PER_SOURCE, SOURCE_REFILL_MS);
  readonly #familiar: Map<string, true> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether the user has logged in from there before. */
  isFamiliar(source: string, name: string): boolean {
    return this.#familiar.has(`${source} ${name}`);
  }

  /**
   * Counts an attempt as wrong before it is looked at. Call what this gives when it turns out right.
   * @throws KeyvalError KV_OVERLOADED
   */
  charge(source: string, name: string): () => void {
    const nowMs = this.#clock.monotonicMs();
    const pair = `${source} ${name}`;
    const isSpared = this.#familiar.has(pair);
    if (this.#names.isSpent(pair, nowMs) || (!isSpared && this.#sources.isSpent(source, nowMs))) {
      throw tooManyGuesses();
    }
    this.#names.spend(pair, 1, nowMs);
    if (!isSpared) this.#sources.spend(source, 1, nowMs);
    return () => {
      this.#names.spend(pair, -1, nowMs);
      if (!isSpared) this.#sources.spend(source, -1, nowMs);
      remember(this.#familiar, pair, true);
    };
  }
}

/** Token buckets, each kept as the time at which it is full again. */
export class Budgets {
  readonly #fullAtMs: Map<string, number> = new Map();
  readonly #size: number;
  readonly #refillMs: number;

  constructor(size: number, refillMs: number) {
    this.#size = size;
    this.#refillMs = refillMs;
  }

  isSpent(key: string, nowMs: number): boolean {
    return (this.#fullAtMs.get(key) ?? nowMs) - nowMs > (this.#size - 1) * this.#refillMs;
  }

  spend(key: string, count: number, nowMs: number): void {
    remember(this.#fullAtMs, key, Math.max(this.#fullAtMs.get(key) ?? nowMs, nowMs) + count * this.#refillMs);
  }
}

export function tooManyGuesses(): KeyvalError {
  return new KeyvalError('KV_OVERLOADED', 'too many logins from this address have failed; try again in a few seconds');
}

export function remember<T>(table: Map<string, T>, key: string, value: T): void {
  table.delete(key);
  table.set(key, value);
  if (table.size > ENTRIES_MAX) table.delete(table.keys().next().value as string);
}
