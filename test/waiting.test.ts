import test from 'ava';
import { AssertionError } from '../src/base/assert.ts';
import type { TimerHandle } from '../src/base/ports.ts';
import { Prng } from '../src/base/prng.ts';
import { KeyvalError } from '../src/errors.ts';
import { Backoff, delay, nextDelayMs, withTimeout } from '../src/waiting.ts';
import fc from './helpers/fast-check.ts';

const lowest = { u32: (): number => 0 };
const highest = { u32: (): number => 2 ** 32 - 1 };

const TABLE = [
  { previousMs: 0, lowMs: 10, highMs: 10 },
  { previousMs: 10, lowMs: 10, highMs: 30 },
  { previousMs: 30, lowMs: 10, highMs: 90 },
  { previousMs: 90, lowMs: 10, highMs: 100 },
  { previousMs: 100, lowMs: 10, highMs: 100 },
];

for (const { previousMs, lowMs, highMs } of TABLE) {
  test(`after a delay of ${previousMs} ms, the next backoff delay is ${lowMs} to ${highMs} ms with base 10 and cap 100`, (t) => {
    t.is(nextDelayMs(previousMs, 10, 100, lowest), lowMs);
    t.is(nextDelayMs(previousMs, 10, 100, highest), highMs);
  });
}

test('backoff delays are integers between the base and the cap for any seed', async (t) => {
  const limits = fc.tuple(fc.integer({ min: 1, max: 1_000 }), fc.integer({ min: 0, max: 100_000 }));
  await fc.assert(
    fc.property(limits, fc.maxSafeNat(), ([baseMs, moreMs], seed) => {
      const prng = new Prng(seed);
      const backoff = new Backoff({ baseMs, capMs: baseMs + moreMs }, prng);
      for (let attempt = 0; attempt < 50; attempt++) {
        const delayMs = backoff.next();
        if (!Number.isInteger(delayMs) || delayMs < baseMs || delayMs > baseMs + moreMs) return false;
      }
      return true;
    }),
  );
  t.pass();
});

test('each backoff delay is at most three times the previous one, up to the cap, and reset() starts over', (t) => {
  const backoff = new Backoff({ baseMs: 10, capMs: 500, growsFirstDelay: true }, highest);
  t.deepEqual(
    [backoff.next(), backoff.next(), backoff.next(), backoff.next(), backoff.next()],
    [30, 90, 270, 500, 500],
  );
  backoff.reset();
  t.is(backoff.next(), 30);
});

test('backoff delays stay jittered at the cap, so that clients do not retry in lockstep', (t) => {
  const prng = new Prng(1);
  const atCap = Array.from({ length: 1_000 }, () => nextDelayMs(500, 10, 500, prng));
  t.true(new Set(atCap).size > 300);
  t.true(atCap.filter((delayMs) => delayMs === 500).length < 20);
});

test('Backoff throws an AssertionError for an invalid base or cap', (t) => {
  for (const [baseMs, capMs] of [
    [0, 10],
    [10, 9],
    [0.5, 10],
    [10, Number.POSITIVE_INFINITY],
  ] as const) {
    t.throws(() => new Backoff({ baseMs, capMs }, lowest), { instanceOf: AssertionError });
  }
});

test('the first backoff delay is baseMs by default, and without jitter each later delay is twice the previous one', (t) => {
  const delaysOf = (backoff: Backoff): number[] => Array.from({ length: 4 }, () => backoff.next());
  t.deepEqual(delaysOf(new Backoff({ baseMs: 10, capMs: 100 }, highest)), [10, 30, 90, 100]);
  t.deepEqual(delaysOf(new Backoff({ baseMs: 10, capMs: 50 })), [10, 20, 40, 50]);
});

/** Timers that fire only when the test calls `fire`. */
class ManualTimers {
  readonly pending: Set<() => void> = new Set();

  after(_ms: number, run: () => void): TimerHandle {
    this.pending.add(run);
    return { cancel: () => void this.pending.delete(run) };
  }

  fire(): void {
    for (const run of this.pending) run();
  }
}

test('aborting a delay ends it immediately and leaves no timer running', async (t) => {
  const [timers, controller] = [new ManualTimers(), new AbortController()];
  const delayed = delay(timers, 10, controller.signal);
  t.is(timers.pending.size, 1);
  controller.abort();
  await delayed;
  await delay(timers, 10, controller.signal);
  t.is(timers.pending.size, 0);
});

test('withTimeout() settles on a result, a timeout or an abort, and leaves no timer behind', async (t) => {
  const [timers, controller] = [new ManualTimers(), new AbortController()];
  const endless = new Promise<never>(() => undefined);
  const timeoutError = (): KeyvalError => new KeyvalError('KV_DEADLINE', 'no reply');
  t.is(await withTimeout(Promise.resolve(7), { timers, ms: 10 }), 7);
  const aborted = withTimeout(endless, { timers, ms: 10, signal: controller.signal });
  controller.abort();
  await t.throwsAsync(aborted, { code: 'KV_ABORTED' });
  t.is(timers.pending.size, 0);
  const silent = withTimeout(endless, { timers, ms: 10 });
  const failing = withTimeout(endless, { timers, ms: 10, timeoutError });
  timers.fire();
  await t.throwsAsync(failing, { code: 'KV_DEADLINE' });
  t.is(await silent, undefined);
});
