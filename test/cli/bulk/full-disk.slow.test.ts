/** An export or a backup that cannot write leaves no files. A file size limit of zero fails writes as a full disk does. */
import { spawn } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { programEntry } from '../../../tools/cluster/checkout.ts';
import { needs } from '../../helpers/needs.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { cleanEnvironment } from '../../helpers/processes.ts';

const ENTRY = programEntry('keyval');

for (const command of ['export', 'backup']) {
  needs('linux').serial(`${command} leaves no partial file if writing its output fails`, async (t) => {
    const { address } = await readyNode(t);
    const cwd = folderFor(t);
    const line = [process.execPath, ENTRY, command, 'out', '--endpoints', address, '--timeout', '30s'];
    const env = { ...cleanEnvironment, NODE_DISABLE_COMPILE_CACHE: '1' };
    const child = spawn('sh', ['-c', 'ulimit -f 0; exec "$@"', 'sh', ...line], { cwd, env });
    t.regex(await text(child.stderr), /^keyval: KV_USAGE: cannot write: .*out\./);
    t.deepEqual(readdirSync(cwd), []);
  });
}
