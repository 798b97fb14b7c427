import test from 'ava';
import { KEEPS_MAX, keepExport } from '../../../src/client/bulk/export.ts';

class ManualTimers {
  #run: (() => void) | null = null;

  after(_ms: number, run: () => void): { cancel(): void } {
    this.#run = run;
    return { cancel: () => (this.#run = null) };
  }

  /** Runs the pending timer. Returns false if there is none. */
  pass(): boolean {
    const run = this.#run;
    this.#run = null;
    run?.();
    return run !== null;
  }
}

test('a paused export sends keep-alive requests to the node until its keep-alive timer is stopped', (t) => {
  const timers = new ManualTimers();
  let asked = 0;
  const stop = keepExport(timers, async () => (asked += 1));
  t.true(timers.pass() && timers.pass());
  stop();
  t.false(timers.pass());
  t.is(asked, 2);
});

test('a paused export sends only a limited number of keep-alive requests', (t) => {
  const timers = new ManualTimers();
  let asked = 0;
  keepExport(timers, async () => (asked += 1));
  while (timers.pass());
  t.is(asked, KEEPS_MAX);
});

test('a paused export stops sending keep-alive requests after one of them fails', async (t) => {
  const timers = new ManualTimers();
  keepExport(timers, () => Promise.reject(new Error('gone')));
  t.true(timers.pass());
  await Promise.resolve();
  t.false(timers.pass());
});
