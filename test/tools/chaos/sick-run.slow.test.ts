/** Runs a case of the sick scenario whose target has no time limit, because no majority can sync its disks in it. */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { needs } from '../../helpers/needs.ts';

const program = fileURLToPath(new URL('../../../tools/chaos/chaos.ts', import.meta.url));

needs(
  'cc',
  'ip',
  'tun',
)('a node with a hung disk is set aside, and killing the primary then loses no write', (t) => {
  t.timeout(240_000);
  const args = 'sick --faults hung-disk+kill-primary --roles backup --nodes 3 --store-modes through --seconds 1';
  const { status, stdout, stderr } = spawnSync(process.execPath, [program, ...args.split(' ')], { encoding: 'utf8' });
  t.is(status, 0, stdout + stderr);
  t.regex(stdout, /^hung-disk\+kill-primary +backup +3 +through +ok .* disk at /m);
});
