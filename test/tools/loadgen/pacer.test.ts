/** Tests the request schedule of `--rate` with a fake clock. */
import test from 'ava';
import { Pacer } from '../../../tools/loadgen/pacer.ts';

const MS = 1_000_000;

/** A fake clock whose timers fire when it is advanced past them. */
class FakeTime {
  nowNs = 0;
  stopped = false;
  #timers: { atNs: number; callback: () => void }[] = [];

  pacer(firstNs: number, intervalNs: number): Pacer {
    return new Pacer({
      firstNs,
      intervalNs,
      nowNs: () => this.nowNs,
      after: (delayMs, callback) => this.#timers.push({ atNs: this.nowNs + delayMs * MS, callback }),
      isStopped: () => this.stopped,
    });
  }

  /** Sets the clock to `nowNs` in one step, and then fires the timers that are due. */
  leap(nowNs: number): void {
    this.nowNs = nowNs;
    const due = this.#timers.filter(({ atNs }) => atNs <= nowNs);
    this.#timers = this.#timers.filter(({ atNs }) => atNs > nowNs);
    for (const { callback } of due) callback();
  }

  /** Advances the clock one millisecond at a time. */
  walk(nowNs: number): void {
    while (this.nowNs < nowNs) this.leap(this.nowNs + MS);
  }
}

test('the pacer delays a request until its scheduled time, and measures its latency from that time', async (t) => {
  const time = new FakeTime();
  const pacer = time.pacer(0, 10 * MS);
  const turns = [pacer.turn(), pacer.turn(), pacer.turn()];
  const begun: number[] = [];
  for (const turn of turns) void turn.then(() => begun.push(time.nowNs));
  await turns[0];
  t.deepEqual(begun, [0]);
  time.walk(10 * MS);
  t.is(await turns[1], 10 * MS);
  t.deepEqual(begun, [0, 10 * MS]);
  time.walk(20 * MS);
  t.is(await turns[2], 20 * MS);
});

test('the latency of a request that starts late is measured from its scheduled time', async (t) => {
  const time = new FakeTime();
  const pacer = time.pacer(0, 10 * MS);
  await pacer.turn();
  time.leap(1000 * MS); // The reply took a second.
  t.deepEqual(await Promise.all([pacer.turn(), pacer.turn(), pacer.turn()]), [10 * MS, 20 * MS, 30 * MS]);
});

test('measured latency includes a long stall of the load generator itself, but not timer jitter of up to 2 ms', async (t) => {
  const time = new FakeTime();
  const pacer = time.pacer(10 * MS, 10 * MS);
  const first = pacer.turn();
  time.leap(11.5 * MS);
  t.is(await first, 11.5 * MS);
  const second = pacer.turn();
  time.leap(500 * MS);
  t.is(await second, 22 * MS);
});

test('the request pacer wakes concurrent workers in the order of their scheduled times', async (t) => {
  const time = new FakeTime();
  const pacer = time.pacer(MS, MS);
  const order: number[] = [];
  const turns = [0, 1, 2, 3].map((loop) => pacer.turn().then(() => order.push(loop)));
  time.walk(2 * MS);
  await Promise.all(turns.slice(0, 2));
  t.deepEqual(order, [0, 1]);
  time.walk(4 * MS);
  await Promise.all(turns);
  t.deepEqual(order, [0, 1, 2, 3]);
});

test('stopping the request pacer wakes workers whose next request is scheduled far in the future', async (t) => {
  const time = new FakeTime();
  const pacer = time.pacer(3_600_000 * MS, MS);
  const turns = [pacer.turn(), pacer.turn()];
  time.stopped = true;
  time.walk(100 * MS);
  await Promise.all(turns);
  await pacer.turn();
  t.pass();
});
