/** A short run of the recipes scenario on real processes, with faults for one node and for the clients. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { type ChaosOptions, chaosTool } from '../../../tools/chaos/options.ts';
import { runRecipes } from '../../../tools/chaos/scenarios/recipes.ts';
import { parseOptions } from '../../../tools/options.ts';
import { reservePort } from '../../../tools/reserve-port.ts';

const SIZES = '--nodes 3 --lock-clients 3 --lock-loops 3 --seconds 5';
const FAULTS = '--kills 1 --pauses 0 --partitions 0 --nuisances 0 --seed 13';

test('semaphores, elections and other coordination primitives stay correct under a node kill and client pauses', async (t) => {
  t.timeout(300_000, 'the scenario starts node and client processes');
  const folder = mkdtempSync(join(tmpdir(), 'keyval-chaos-test-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const args = `${SIZES} ${FAULTS} --port ${await reservePort()}`.split(' ');
  const { values: options } = (await parseOptions(chaosTool, args)) as { values: ChaosOptions };
  const stop = new AbortController();
  const { text, failures } = await runRecipes({ options, folder, say: (line) => t.log(line), stop: stop.signal });
  t.log(text);
  t.deepEqual(failures, []);
  t.regex(text, /client faults: pause longer than the lease/);
});
