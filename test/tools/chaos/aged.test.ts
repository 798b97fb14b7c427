/** The check that an aged run of the service scenario has crossed its limits. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { AgedRun } from '../../../tools/chaos/service/aged.ts';

test('an aged run fails for each counter that no process has reported', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-aged-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  using run = new AgedRun(2, folder);
  writeFileSync(join(folder, 'crossed-limits.txt'), 'date\nsequence\ndate\n');
  const { text, failures } = run.judge();
  t.is(text, 'limits crossed: sequence (2^31), date (2^31s)');
  t.is(failures.length, 7);
  t.is(failures[0], 'logPosition (2^32) did not cross its limit in any process');
});
