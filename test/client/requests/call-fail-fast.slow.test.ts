/** The `failFast` option of a single call, on a simulated cluster. All times are simulated. */
import type { Client } from '../../../src/client/client.ts';
import type { RequestOptions } from '../../../src/client/input/request-options.ts';
import { LOCAL_BEHIND, scenario } from '../../node/support/stored-cluster.ts';
import { OUTAGES, timed } from '../support/outages.ts';

const STORED = { store: LOCAL_BEHIND, partitions: 2 };
const CALLS: Record<string, (kv: Client, options: RequestOptions) => Promise<unknown>> = {
  get: (kv, options) => kv.get('a', options),
  getMany: (kv, options) => kv.getMany(['a', 'b'], options),
  put: (kv, options) => kv.put('a', '', options),
  getAndDelete: (kv, options) => kv.getAndDelete('c', options),
  deletePrefix: (kv, options) => kv.deletePrefix('d/', options),
  digest: (kv, options) => kv.digest('e', options),
  scan: (kv, options) => Array.fromAsync(kv.scan(options)),
  export: (kv, options) => Array.fromAsync(kv.export(options)),
  atomic: (kv, options) => kv.atomic([{ put: 'f', value: '' }], options),
  transaction: (kv, options) => kv.transaction((tx) => tx.get('g'), options),
  lock: (kv, options) => kv.lock('h', options),
  lockGroup: (kv, options) => kv.lock(['i', 'j'], options),
  semaphore: (kv, options) => kv.semaphore('k', 2).acquire(options),
  latch: (kv, options) => kv.latch('l', 2).countDown('part', options),
  namespaceGet: (kv, options) => kv.namespace('n/').get('a', options),
  namespacePut: (kv, options) => kv.namespace('n/').put('b', '', options),
  namespaceLock: (kv, options) => kv.namespace('n/').lock('c', options),
};

for (const outage of ['all nodes are stopped', 'only a backup survives']) {
  scenario(`R28: a call's failFast overrides the client's when ${outage}`, STORED, async (t, c) => {
    const [patient, hasty] = [c.sim.addClient({}), c.sim.addClient({ failFast: true })];
    for (const { client } of [patient, hasty]) await client.put('first', '');
    await OUTAGES[outage]?.(c, patient);
    // The first such call starts the client's probes.
    const first = await timed(c, () => patient.client.get('first', { failFast: true }));
    t.true(first.ms < 3000, `${first.ms}`);
    await c.sleep(1000);
    for (const [name, call] of Object.entries(CALLS)) {
      const results = await Promise.all([
        timed(c, () => call(patient.client, { timeoutMs: 500 })),
        timed(c, () => call(patient.client, { timeoutMs: 500, failFast: true })),
        timed(c, () => call(hasty.client, { timeoutMs: 500, failFast: false })),
        timed(c, () => call(hasty.client, { timeoutMs: 500 })),
      ]);
      for (const { code } of results) t.regex(code, /^KV_(UNREACHABLE|NO_QUORUM|DEADLINE)$/, name);
      t.deepEqual(
        results.map(({ ms }) => ms < 400),
        [false, true, false, true],
        name,
      );
    }
  });
}
