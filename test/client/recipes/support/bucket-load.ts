/** Loads one token bucket with concurrent callers, and checks the allowed calls against its bound in every interval. */
import type { Client } from '../../../../src/client.ts';

export const CALLERS = 64;
/** The bucket takes much longer to fill than a failover takes, so a failover that refilled it would exceed the bound. */
export const BUCKET = { algorithm: 'token-bucket', limit: 40, windowMs: 1000, capacity: 300 } as const;
export const NAME = 'api';
export const ID = 'hot';

/** An allowed call, which took its tokens at some instant from `startMs` to `endMs`. */
export interface Allowed {
  readonly startMs: number;
  readonly endMs: number;
  readonly cost: number;
}

export interface LoadClock {
  nowMs(): number;
  /** Waits between two calls of a caller. */
  pause(): Promise<unknown>;
}

export class BucketLoad {
  readonly allowed: Allowed[] = [];
  readonly errors: unknown[] = [];
  calls = 0;
  readonly #clock: LoadClock;
  readonly #callers: Promise<void>[];
  #isStopped = false;

  constructor(clients: readonly Client[], clock: LoadClock) {
    this.#clock = clock;
    this.#callers = Array.from({ length: CALLERS }, (_, caller) =>
      this.#call(clients[caller % clients.length] as Client, caller),
    );
  }

  async #call(client: Client, caller: number): Promise<void> {
    const limiter = client.rateLimiter(NAME, BUCKET);
    const cost = caller % 4 === 0 ? 3 : 1;
    while (!this.#isStopped) {
      const startMs = this.#clock.nowMs();
      const result = await limiter.consume(ID, { cost }).catch((error) => void this.errors.push(error));
      this.calls += 1;
      if (result?.allowed) this.allowed.push({ startMs, endMs: this.#clock.nowMs(), cost });
      await this.#clock.pause();
    }
  }

  get tokens(): number {
    return this.allowed.reduce((sum, { cost }) => sum + cost, 0);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#callers);
  }
}

export interface Interval {
  readonly lengthMs: number;
  readonly tokens: number;
  /** The capacity plus what the bucket refills during the interval. */
  readonly bound: number;
}

/**
 * Returns the interval whose tokens come closest to their bound, or exceed it the most. `allowed` must be ordered by
 * `endMs`. `clockRate` is the speed of the fastest node's clock, relative to the clock that timed the calls.
 */
export function tightestInterval(allowed: readonly Allowed[], clockRate = 1): Interval {
  let tightest: Interval = { lengthMs: 0, tokens: 0, bound: Number.POSITIVE_INFINITY };
  for (const { startMs: fromMs } of allowed) {
    let tokens = 0;
    for (const { startMs, endMs, cost } of allowed) {
      if (startMs < fromMs) continue;
      tokens += cost;
      const lengthMs = endMs - fromMs;
      // Nodes measure time in integer milliseconds.
      const bound = BUCKET.capacity + (Math.ceil(lengthMs * clockRate) * BUCKET.limit) / BUCKET.windowMs;
      if (tokens - bound > tightest.tokens - tightest.bound) tightest = { lengthMs, tokens, bound };
    }
  }
  return tightest;
}

export function describeInterval({ lengthMs, tokens, bound }: Interval): string {
  return `the tightest interval has ${tokens} tokens in ${Math.round(lengthMs)} ms, with a bound of ${bound.toFixed(2)}`;
}
