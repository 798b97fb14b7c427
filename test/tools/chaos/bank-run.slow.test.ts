/** A short run of the bank scenario on real processes: one node is killed, and then all are restarted. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { type ChaosOptions, chaosTool } from '../../../tools/chaos/options.ts';
import { runBank } from '../../../tools/chaos/scenarios/bank.ts';
import { parseOptions } from '../../../tools/options.ts';
import { reservePort } from '../../../tools/reserve-port.ts';

const COMMAND = '--nodes 3 --seconds 1 --rate 200 --kills 1 --pauses 0 --partitions 0 --nuisances 0 --seed 13';

test('a bank-transfer workload on real nodes stays consistent through a node kill and a rolling restart', async (t) => {
  t.timeout(300_000, 'the scenario starts seven node processes');
  const folder = mkdtempSync(join(tmpdir(), 'keyval-chaos-test-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const args = [...COMMAND.split(' '), '--port', `${await reservePort()}`];
  const { values: options } = (await parseOptions(chaosTool, args)) as { values: ChaosOptions };
  const stop = new AbortController();
  const { text, failures } = await runBank({ options, folder, say: (line) => t.log(line), stop: stop.signal });
  t.log(text);
  t.deepEqual(failures, []);
  t.regex(text, /nodes restarted with SIGTERM +3/);
});
