/**
 * Rate-limits failed password logins by source address. There is no limit per user name alone, so an attacker cannot
 * lock a user out from other addresses.
 *
 * Each source has one token bucket per user name and a larger one for all names. Users that have logged in from a
 * source before are exempt from the larger bucket, so an attacker behind the same proxy cannot lock them all out.
 */
import type { Clock } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';

export const GUESSES_PER_NAME = 10;
export const GUESSES_PER_SOURCE = 50;
/** The time after which the rate limits allow one more failed login, per user name and per source address. */
export const NAME_REFILL_MS = 2000;
export const SOURCE_REFILL_MS = 500;
/** The maximum number of entries in each rate-limiting table. The least recently used entry is evicted. */
const ENTRIES_MAX = 10_000;

/**
 * Returns the host part of `host:port` for rate limiting. An IPv6 address is reduced to its /64 prefix, because one
 * machine can use all addresses in it.
 */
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

/** A login that counts as failed unless it is accepted or refunded. */
export interface LoginAttempt {
  /** True if the source has sent these wrong credentials before. They are not a new guess, so they were not counted. */
  readonly isRepeat: boolean;
  refund(): void;
  onAccepted(): void;
  onRejected(): void;
}

export class Guesses {
  readonly #clock: Clock;
  readonly #names: Budgets = new Budgets(GUESSES_PER_NAME, NAME_REFILL_MS);
  readonly #sources: Budgets = new Budgets(GUESSES_PER_SOURCE, SOURCE_REFILL_MS);
  readonly #familiar: Map<string, true> = new Map();
  /** The source and keyed digest of each password or secret that was wrong for the current users. */
  #rejected: Map<string, true> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns whether the user has logged in successfully from this source address before. */
  isFamiliar(source: string, name: string): boolean {
    return this.#familiar.has(`${source} ${name}`);
  }

  /** Forgets which credentials were wrong. Call it when the users change. */
  forgetRejected(): void {
    this.#rejected = new Map();
  }

  /**
   * Counts a login attempt as failed before it is verified. `digest` identifies credentials that were sent directly.
   * @throws KeyvalError KV_OVERLOADED beyond the rate limit, even for a repeat, which would otherwise reveal the
   *   passwords that other clients have tried.
   */
  charge(source: string, name: string, digest?: string): LoginAttempt {
    const nowMs = this.#clock.monotonicMs();
    const pair = `${source} ${name}`;
    const isSpared = this.#familiar.has(pair);
    if ((!isSpared && this.#sources.isSpent(source, nowMs)) || this.#names.isSpent(pair, nowMs)) throw tooManyGuesses();
    const spend = (count: number): void => {
      this.#names.spend(pair, count, nowMs);
      if (!isSpared) this.#sources.spend(source, count, nowMs);
    };
    const rejected = this.#rejected; // The users may be replaced during the attempt.
    const key = `${source} ${digest}`;
    const onRejected = (): void => remember(rejected, key, true);
    const onAccepted = (): void => {
      spend(-1);
      remember(this.#familiar, pair, true);
    };
    const isRepeat = digest !== undefined && rejected.has(key);
    if (isRepeat) onRejected();
    else spend(1);
    return { isRepeat, refund: () => spend(-1), onAccepted, onRejected };
  }
}

/** A set of token buckets, each stored as the time at which it will be full again. */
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
