/** One of three real nodes has a bad disk. `npm run chaos -- sick --faults disks` also covers the other roles. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { root } from '../../../tools/cluster/checkout.ts';
import { needs } from '../../helpers/needs.ts';

const CASE = '--roles primary+commander --nodes 3 --store-modes through --seconds 6 --ignore-gaps';

for (const fault of ['full-disk', 'slow-disk:500', 'hung-disk']) {
  needs('cc', 'ip', 'tun').serial(
    `with the default store and the fault ${fault} on a primary that is also the commander, no call fails`,
    async (t) => {
      t.timeout(240_000);
      const args = ['tools/chaos/chaos.ts', 'sick', '--faults', fault, ...CASE.split(' ')];
      const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root }).catch((error) => error);
      t.regex(stdout, /sick: passed/);
    },
  );
}
