import test from 'ava';
import { ExportKeeper, KEEPS_MAX } from '../../../src/client/bulk/export.ts';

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

test('ExportKeeper sends keep-alive requests until it is stopped', (t) => {
  const timers = new ManualTimers();
  let asked = 0;
  const keeper = new ExportKeeper(timers, async () => (asked += 1));
  t.true(timers.pass() && timers.pass());
  keeper.stop();
  t.false(timers.pass());
  t.is(asked, 2);
});

test('ExportKeeper stops after a maximum number of keep-alive requests', (t) => {
  const timers = new ManualTimers();
  let asked = 0;
  new ExportKeeper(timers, async () => (asked += 1));
  while (timers.pass());
  t.is(asked, KEEPS_MAX);
});

test('ExportKeeper stops when a keep-alive request fails', async (t) => {
  const timers = new ManualTimers();
  new ExportKeeper(timers, () => Promise.reject(new Error('gone')));
  t.true(timers.pass());
  await Promise.resolve();
  t.false(timers.pass());
});
