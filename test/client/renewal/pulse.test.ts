import test from 'ava';
import { Pulse } from '../../../src/client/renewal/pulse.ts';

test('the main thread and the lease renewal thread measure the same duration for a main-thread stall', (t) => {
  const main = Pulse.create(1000);
  const thread = new Pulse(main.cells, 1100);
  main.tick(350);
  thread.ran(200, 200);
  t.is(main.stalledMs, 0);
  thread.ran(200, 400);
  t.is(main.stalledMs, 150);
  thread.ran(99.7, 500);
  t.is(main.stalledMs, 250);
  t.is(thread.stalledMs, 250);
  main.tick(850);
  t.is(thread.stalledMs, 0);
});

test('a pause of the entire process does not count as a main-thread stall', (t) => {
  const pulse = Pulse.create(0);
  pulse.tick(100);
  pulse.ran(50, 60_000);
  t.is(pulse.stalledMs, 50);
});

test('a stall is measured correctly while the 32-bit clock wraps around', (t) => {
  for (const originMs of [2 ** 31, 2 ** 32, 2 ** 40]) {
    const pulse = Pulse.create(originMs - 100);
    pulse.tick(50);
    pulse.ran(300, 300);
    t.is(pulse.stalledMs, 250);
  }
});
