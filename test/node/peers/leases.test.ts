/** R12: a clock jump voids read leases, but clock slewing does not. */
import test from 'ava';
import { Leases } from '../../../src/node/peers/leases.ts';
import { HEARTBEAT_MS } from '../../../src/node/peers/peer.ts';
import { contextOf } from '../support/context.ts';

class Clocks {
  monotonicMs = 0;
  unixMs = 1_800_000_000_000;
  voided = 0;
  readonly leases: Leases;

  constructor() {
    const clock = { monotonicMs: () => this.monotonicMs, unixMs: () => Math.floor(this.unixMs) };
    this.leases = new Leases(contextOf({ ports: { clock } }), () => {
      this.voided += 1;
    });
  }

  /** Advances both clocks. The wall clock runs `rate` times as fast as the monotonic clock. */
  pass(ms: number, rate: number): void {
    for (let passed = 0; passed < ms; passed += HEARTBEAT_MS) {
      this.monotonicMs += HEARTBEAT_MS;
      this.unixMs += HEARTBEAT_MS * rate;
      this.leases.checkClocks();
    }
  }
}

test('R12: a gradual adjustment of the wall clock never invalidates read leases', (t) => {
  for (const rate of [1 + 1 / 6, 1 - 1 / 6]) {
    const clocks = new Clocks();
    clocks.pass(600_000, rate);
    t.is(clocks.voided, 0);
  }
});

test('R12: a jump of the wall clock invalidates read leases once', (t) => {
  const clocks = new Clocks();
  clocks.pass(1000, 1);
  clocks.unixMs += 2000;
  clocks.pass(1000, 1);
  t.is(clocks.voided, 1);
});
