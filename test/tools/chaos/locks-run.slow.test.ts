/**
 * A short run of the locks scenario on real processes: a node is killed, and a holder is paused
 * beyond its lease. Uses port 28800.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { type ChaosOptions, chaosTool } from '../../../tools/chaos/options.ts';
import { runLocks } from '../../../tools/chaos/scenarios/locks.ts';
import { parseOptions } from '../../../tools/options.ts';

const COMMAND =
  '--scenario locks --nodes 3 --seconds 6 --kills 1 --pauses 0 --partitions 0 --nuisances 0 --lock-clients 3 --lock-loops 3 --port 28800 --seed 13';

test("under injected faults, no lock has two holders, and fencing rejects a paused holder's late write", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-chaos-test-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const { values: options } = (await parseOptions(chaosTool, COMMAND.split(' '))) as { values: ChaosOptions };
  const stop = new AbortController();
  const { text, failures } = await runLocks({ options, folder, say: (line) => t.log(line), stop: stop.signal });
  t.log(text);
  t.deepEqual(failures, []);
  t.regex(text, /a paused holder's late write is refused: [1-9]/);
  t.regex(text, /locks granted twice: 0; tokens that went back: 0; fenced writes let through: 0/);
});
