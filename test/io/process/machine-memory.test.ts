/** Which limit of memory counts: control groups as a folder of the test's shows them. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import test from 'ava';
import { machineMemoryBytes } from '../../../src/io/process/machine-memory.ts';
import { defaultMemoryLimit } from '../../../src/node/memory-limits.ts';

const GIB = 2 ** 30;
const MACHINE = 64 * GIB;
/** What version 1 shows where there is no limit. */
const NO_LIMIT = '9223372036854771712';

const cases: readonly (readonly [name: string, files: Readonly<Record<string, string>>, bytes: number])[] = [
  ['no groups at all', {}, MACHINE],
  [
    'version 2, no limit',
    { 'proc/self/cgroup': '0::/a\n', 'sys/fs/cgroup/a/memory.max': 'max\n', 'sys/fs/cgroup/a/memory.high': 'max\n' },
    MACHINE,
  ],
  ['version 2, a container', { 'proc/self/cgroup': '0::/\n', 'sys/fs/cgroup/memory.max': `${GIB}\n` }, GIB],
  [
    'version 2, the limit is that of a group further out',
    {
      'proc/self/cgroup': '0::/pods/pod1/main\n',
      'sys/fs/cgroup/pods/pod1/main/memory.max': 'max\n',
      'sys/fs/cgroup/pods/pod1/memory.max': `${2 * GIB}\n`,
      'sys/fs/cgroup/pods/memory.max': `${8 * GIB}\n`,
    },
    2 * GIB,
  ],
  [
    'version 2, slowed down above less than the limit',
    {
      'proc/self/cgroup': '0::/a\n',
      'sys/fs/cgroup/a/memory.max': `${4 * GIB}`,
      'sys/fs/cgroup/a/memory.high': `${GIB}`,
    },
    GIB,
  ],
  [
    'version 2, begun outside the mount',
    { 'proc/self/cgroup': '0::/../b\n', 'sys/fs/cgroup/memory.max': `${GIB}` },
    GIB,
  ],
  [
    'version 1, no limit',
    {
      'proc/self/cgroup': '5:cpu,cpuacct:/a\n4:memory:/a\n',
      'sys/fs/cgroup/memory/memory.limit_in_bytes': `${NO_LIMIT}\n`,
      'sys/fs/cgroup/memory/a/memory.limit_in_bytes': `${NO_LIMIT}\n`,
    },
    MACHINE,
  ],
  [
    'version 1 beside version 2, a limit further out',
    {
      'proc/self/cgroup': '4:memory,hugetlb:/a/b\n1:name=systemd:/a\n0::/\n',
      'sys/fs/cgroup/memory/a/memory.limit_in_bytes': `${3 * GIB}\n`,
      'sys/fs/cgroup/memory/a/b/memory.limit_in_bytes': `${NO_LIMIT}\n`,
    },
    3 * GIB,
  ],
  [
    'version 1, the path is that of the machine outside',
    { 'proc/self/cgroup': '4:memory:/docker/0123\n', 'sys/fs/cgroup/memory/memory.limit_in_bytes': `${GIB}\n` },
    GIB,
  ],
  [
    'a limit above what the machine has',
    { 'proc/self/cgroup': '0::/', 'sys/fs/cgroup/memory.max': `${2 * MACHINE}` },
    MACHINE,
  ],
  ['nothing that makes sense', { 'proc/self/cgroup': 'x\n0::/\n', 'sys/fs/cgroup/memory.max': '-1\n' }, MACHINE],
];

for (const [name, files, bytes] of cases) {
  test(name, (t) => {
    const root = mkdtempSync(join(tmpdir(), 'keyval-'));
    t.teardown(() => rmSync(root, { recursive: true }));
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), text);
    }
    t.is(machineMemoryBytes(root, MACHINE), bytes);
  });
}

test('this very machine has some', (t) => {
  t.true(machineMemoryBytes() > 0 && machineMemoryBytes() <= totalmem());
});

test('a node counts up to half of it; where there is little, what is left beside itself; nodes of one machine share it', (t) => {
  t.is(defaultMemoryLimit(64 * GIB), 32 * GIB);
  t.is(defaultMemoryLimit(GIB / 2), GIB / 4);
  t.is(defaultMemoryLimit(GIB * 0.375), GIB / 8);
  t.is(defaultMemoryLimit(GIB / 8), 16 * 2 ** 20, 'never less than keyval-node takes as --max-memory');
  t.is(defaultMemoryLimit(12 * GIB, 3), 2 * GIB);
});
