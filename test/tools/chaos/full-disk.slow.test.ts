/** Real nodes on full disks. `npm run chaos -- full-disk` runs the same steps for five minutes. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { root } from '../../../tools/cluster/checkout.ts';
import { needs } from '../../helpers/needs.ts';

needs('user-namespaces', 'ip')(
  'on full disks, nodes reject durable writes clearly, grant locks, fail over, and resume without loss when there is space',
  async (t) => {
    t.timeout(400_000);
    const args = ['tools/chaos/chaos.ts', 'full-disk', '--seconds', '1', '--lease-ms', '60000'];
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root });
    t.regex(stdout, /full-disk: passed/);
  },
);
