/** Runs a few rows of the benchmark table briefly. The test checks that it measures and reports, not any speed. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { root } from '../../../tools/cluster/checkout.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { needs } from '../../helpers/needs.ts';

needs('linux', 'redis')('the table compares each selected row with its reference and the other checkout', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-table-test-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const options = `--rounds 2 --seconds 0.01 --warm-up 0 --port ${await reservePort()}`.split(' ');
  const args = ['table', '^redis SET, pipe', '^http lock', ...options, '--folder', folder, '--against', root];
  const { stdout } = await promisify(execFile)(process.execPath, [join(root, 'tools/bench/run.ts'), ...args]);
  const lines = stdout.split('\n').filter((line) => line.startsWith('| '));
  const rows = lines.slice(2).map((line) => line.split(/ *\| */).slice(1, -1));
  t.regex(stdout, /^keyval has its default store/m);
  t.deepEqual(
    rows.map(([name, , other]) => `${name}: ${other}`),
    [
      'http lock: native lock',
      'http lock: the other checkout',
      'redis SET, pipe: Redis',
      'redis SET, pipe: the other checkout',
    ],
  );
  for (const [, own = '', , other = '', ...ratios] of rows) {
    for (const costs of [own, other])
      t.true(
        costs.split(' + ').every((cost) => Number.parseFloat(cost) > 0),
        costs,
      );
    for (const ratio of ratios) t.regex(ratio, /^[\d.,]+ \([\d.,]+–[\d.,]+\)$/);
  }
  t.deepEqual(readdirSync(folder), [], 'the benchmark deletes its files');
});
