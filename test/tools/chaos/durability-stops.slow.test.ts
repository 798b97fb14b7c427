/**
 * Stops real nodes gracefully under load, once with a healthy store and once during a store outage.
 */
import test from 'ava';
import { stops } from '../../../tools/chaos/durability/stops.ts';
import { needs } from '../../helpers/needs.ts';

for (const [store, port] of [
  ['sqlite', 25_970],
  ['postgres', 25_980],
] as const) {
  (store === 'postgres' ? needs('postgres') : test)(
    `with a ${store} store, a graceful shutdown loses no acknowledged write`,
    async (t) => {
      t.timeout(300_000);
      const [healthy, outage] = await stops({ store, mode: 'behind', rounds: 2, seed: 1, killFirst: false, port });
      for (const round of [healthy, outage]) {
        t.deepEqual(round?.faults, []);
        t.like(round, { lost: 0, isKnownComplete: true });
        t.not(round?.acknowledged, 0);
      }
      t.true(outage?.exitCodes.includes(1));
      t.not(outage?.rescueFilesApplied, 0);
    },
  );
}
