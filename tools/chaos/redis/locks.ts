/** Competes for `SET NX` locks as Redis lock libraries do, and checks that no lock has two holders within its TTL. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Prng } from '../../../src/base/prng.ts';
import type { Checklist } from '../checklist.ts';
import type { Check } from './checks.ts';
import type { Link } from './link.ts';

const RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0";
const LOCKS = 768;
/** Longer than a failover, so that locks are held throughout one. */
const TTL_MS = 3000;
/** Allows for the nodes' rounding of times. */
const MARGIN_MS = 10;
/** The share of the holders that never release their lock, as if they had crashed. */
const ABANDONED_SHARE = 0.005;

export class LockWorkload {
  grants = 0;
  readonly #checks: Checklist<Check>;
  readonly #random: Prng;
  /** The latest holder of each lock, until it sends its release. */
  readonly #holders: Map<string, { readonly token: string; readonly untilMs: number }> = new Map();
  #attempts = 0;

  constructor(checks: Checklist<Check>, random: Prng) {
    this.#checks = checks;
    this.#random = random;
  }

  /** Tries to acquire a random lock, and then holds and releases it. */
  async step(link: Link): Promise<void> {
    const call = await link.open();
    const [key, token] = [`redis:lock:${this.#random.below(LOCKS)}`, `holder-${++this.#attempts}`];
    const untilMs = performance.now() + TTL_MS - MARGIN_MS;
    if ((await call('SET', key, token, 'NX', 'PX', TTL_MS)) === null) return delay(1);
    if (!this.#onGranted(key, token, untilMs) || this.#random.float() < ABANDONED_SHARE) return;
    await delay(1);
    if (this.#holders.get(key)?.token === token) this.#holders.delete(key);
    const isReleased = (await call('EVAL', RELEASE, 1, key, token)) === 1;
    if (performance.now() < untilMs)
      this.#checks.check(
        'a release within the TTL finds its lock',
        isReleased ? null : `${token} lost ${key} within its TTL`,
      );
  }

  /** Checks and records a grant. Returns false if it has arrived after its TTL, so that the client must not use it. */
  #onGranted(key: string, token: string, untilMs: number): boolean {
    const nowMs = performance.now();
    if (nowMs >= untilMs) return false;
    const other = this.#holders.get(key);
    const isHeld = other !== undefined && other.untilMs > nowMs;
    this.#checks.check(
      'a grant finds no other holder',
      isHeld ? `${key} has two holders, ${other.token} and ${token}` : null,
    );
    this.#holders.set(key, { token, untilMs });
    this.grants += 1;
    return true;
  }
}
