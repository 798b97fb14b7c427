/** Tests the simulated disk. A busy machine cannot break the lower bounds that it checks. */
import { execFileSync } from 'node:child_process';
import { mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { compile, isolation } from '../../../tools/hosts/system.ts';
import { needs } from '../../helpers/needs.ts';

const SYNC_MS = 120;
const PROGRAM = `const { O_CREAT, O_DSYNC, O_WRONLY } = fs.constants;
const [plain, a, b] = [0, O_DSYNC, O_DSYNC].map((flag, index) => fs.openSync('file' + index, O_CREAT | O_WRONLY | flag));
const syncs = [() => fs.fsyncSync(plain), () => fs.fdatasyncSync(plain), () => fs.writeSync(a, 'a'), () => fs.writeSync(b, 'b', 0)];
syncs.map((sync) => {
  const startMs = performance.now();
  sync();
  return performance.now() - startMs >= ${SYNC_MS};
}).join()`;

needs(
  'cc',
  'ip',
  'tun',
)('the disk delays fsync, fdatasync and writes with O_DSYNC, and stores their data', (t) => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'keyval-disk-'));
  const cwd = folder.path;
  writeFileSync(join(cwd, 'setting'), Float64Array.of(SYNC_MS));
  const [program, ...args] = [...isolation(), compile('disk', cwd), 'setting', process.execPath, '--print', PROGRAM];
  t.is(execFileSync(program, args, { cwd, encoding: 'utf8' }), 'true,true,true,true\n');
  t.deepEqual(
    ['file1', 'file2'].map((name) => readFileSync(join(cwd, name), 'utf8')),
    ['a', 'b'],
  );
});
