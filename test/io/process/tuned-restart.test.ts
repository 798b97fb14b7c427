import { type StdioOptions, spawnSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { threadPoolFlags } from '../../../src/io/process/tuned-restart.ts';
import { needs } from '../../helpers/needs.ts';

const source = new URL('../../../src/io/process/tuned-restart.ts', import.meta.url);
const folder = mkdtempSync(join(tmpdir(), 'keyval-allocator-'));
const program = join(folder, 'program.mjs');
writeFileSync(
  program,
  `import { restartWithTuning } from '${source}';
  restartWithTuning();
  console.log(JSON.stringify([process.pid, process.env.MALLOC_MMAP_THRESHOLD_, process.argv.slice(2), process.execArgv]));`,
);
test.after.always(() => rmSync(folder, { recursive: true }));

const onLinux = needs('linux');

function run(args: string[], env: NodeJS.ProcessEnv = {}, stdio: StdioOptions = 'pipe') {
  const { pid, stdout, stderr } = spawnSync(process.execPath, [program, ...args], { env, stdio, encoding: 'utf8' });
  const [ownPid, threshold, ownArgs, flags] = JSON.parse(stdout);
  return { isSameProcess: ownPid === pid, threshold, args: ownArgs, flags, stderr };
}

onLinux('the process re-executes itself with tuned malloc settings, and keeps its PID and arguments', (t) => {
  t.deepEqual(run(['a b', '']), {
    isSameProcess: true,
    threshold: '131072',
    args: ['a b', ''],
    flags: threadPoolFlags(),
    stderr: '',
  });
});

test("on a small machine, V8's thread pool defaults to the number of cores minus one", (t) => {
  const flags = [1, 2, 4, 5, 64].map((cores) => threadPoolFlags('', cores).join());
  t.deepEqual(flags, ['--v8-pool-size=1', '--v8-pool-size=1', '--v8-pool-size=3', '', '']);
  t.deepEqual(threadPoolFlags('--no-warnings --v8_pool_size=8', 2), []);
});

onLinux(
  'a node does not re-execute itself to tune malloc if MALLOC_MMAP_THRESHOLD_ is set or it was given an extra file descriptor',
  (t) => {
    t.is(run([], { MALLOC_MMAP_THRESHOLD_: '1' }).threshold, '1');
    t.is(run(['--secret-file', '/dev/fd/63']).threshold, null);
    const fd = openSync(program, 'r');
    t.is(run([], {}, ['ignore', 'pipe', 'pipe', fd]).threshold, null);
    closeSync(fd);
  },
);

onLinux('the process re-executes itself only once if the C library removes the variables, and reports that', (t) => {
  const stripped = join(folder, 'stripped.mjs');
  writeFileSync(
    stripped,
    `import { restartWithTuning, startTuning } from '${source}';
    delete process.env.MALLOC_MMAP_THRESHOLD_;
    process.env.STARTS += 'x';
    if (process.env.STARTS.length < 4) restartWithTuning();
    console.log(process.env.STARTS, process.env.KEYVAL_RESTARTED, startTuning().allocator);`,
  );
  const { stdout } = spawnSync(process.execPath, [stripped], { env: { STARTS: '' }, encoding: 'utf8' });
  t.is(stdout, 'xx undefined default, because the C library removed its variables\n');
});
