import { type StdioOptions, spawnSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';

const source = new URL('../../../src/io/process/allocator.ts', import.meta.url);
const folder = mkdtempSync(join(tmpdir(), 'keyval-allocator-'));
const program = join(folder, 'program.mjs');
writeFileSync(
  program,
  `import { restartWithTunedAllocator } from '${source}';
  restartWithTunedAllocator();
  console.log(JSON.stringify([process.pid, process.env.MALLOC_MMAP_THRESHOLD_, process.argv.slice(2)]));`,
);
test.after.always(() => rmSync(folder, { recursive: true }));

const onLinux = process.platform === 'linux' ? test : test.skip;

function run(args: string[], env: NodeJS.ProcessEnv = {}, stdio: StdioOptions = 'pipe') {
  const { pid, stdout, stderr } = spawnSync(process.execPath, [program, ...args], { env, stdio, encoding: 'utf8' });
  const [ownPid, threshold, ownArgs] = JSON.parse(stdout);
  return { isSameProcess: ownPid === pid, threshold, args: ownArgs, stderr };
}

onLinux('the process restarts silently with a tuned allocator, and keeps its ID and arguments', (t) => {
  t.deepEqual(run(['a b', '']), { isSameProcess: true, threshold: '131072', args: ['a b', ''], stderr: '' });
});

onLinux("the process does not restart if it would lose a descriptor or the operator's own setting", (t) => {
  t.is(run([], { MALLOC_MMAP_THRESHOLD_: '1' }).threshold, '1');
  t.is(run(['--secret-file', '/dev/fd/63']).threshold, null);
  const fd = openSync(program, 'r');
  t.is(run([], {}, ['ignore', 'pipe', 'pipe', fd]).threshold, null);
  closeSync(fd);
});
