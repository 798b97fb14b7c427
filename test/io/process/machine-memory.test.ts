/** The memory limit that applies to a process, tested with cgroup files in a temporary folder. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import test from 'ava';
import { machineMemoryBytes } from '../../../src/io/process/machine-memory.ts';
import { defaultMemoryLimit } from '../../../src/node/memory-limits.ts';

const GIB = 2 ** 30;
const MACHINE = 64 * GIB;
/** The value that cgroup v1 shows if there is no limit. */
const NO_LIMIT = '9223372036854771712';

const cases: readonly (readonly [name: string, files: Readonly<Record<string, string>>, bytes: number])[] = [
  ['the total memory if there are no cgroups', {}, MACHINE],
  [
    'the total memory if cgroup v2 sets no limit',
    { 'proc/self/cgroup': '0::/a\n', 'sys/fs/cgroup/a/memory.max': 'max\n', 'sys/fs/cgroup/a/memory.high': 'max\n' },
    MACHINE,
  ],
  ['the cgroup v2 limit of a container', { 'proc/self/cgroup': '0::/\n', 'sys/fs/cgroup/memory.max': `${GIB}\n` }, GIB],
  [
    'the lowest limit among the ancestors in cgroup v2',
    {
      'proc/self/cgroup': '0::/pods/pod1/main\n',
      'sys/fs/cgroup/pods/pod1/main/memory.max': 'max\n',
      'sys/fs/cgroup/pods/pod1/memory.max': `${2 * GIB}\n`,
      'sys/fs/cgroup/pods/memory.max': `${8 * GIB}\n`,
    },
    2 * GIB,
  ],
  [
    'memory.high if it is below memory.max',
    {
      'proc/self/cgroup': '0::/a\n',
      'sys/fs/cgroup/a/memory.max': `${4 * GIB}`,
      'sys/fs/cgroup/a/memory.high': `${GIB}`,
    },
    GIB,
  ],
  [
    'the limit of the mount root if the cgroup v2 path is outside the mount',
    { 'proc/self/cgroup': '0::/../b\n', 'sys/fs/cgroup/memory.max': `${GIB}` },
    GIB,
  ],
  [
    'the total memory if cgroup v1 sets no limit',
    {
      'proc/self/cgroup': '5:cpu,cpuacct:/a\n4:memory:/a\n',
      'sys/fs/cgroup/memory/memory.limit_in_bytes': `${NO_LIMIT}\n`,
      'sys/fs/cgroup/memory/a/memory.limit_in_bytes': `${NO_LIMIT}\n`,
    },
    MACHINE,
  ],
  [
    'the limit of a cgroup v1 ancestor if both versions are mounted',
    {
      'proc/self/cgroup': '4:memory,hugetlb:/a/b\n1:name=systemd:/a\n0::/\n',
      'sys/fs/cgroup/memory/a/memory.limit_in_bytes': `${3 * GIB}\n`,
      'sys/fs/cgroup/memory/a/b/memory.limit_in_bytes': `${NO_LIMIT}\n`,
    },
    3 * GIB,
  ],
  [
    'the limit of the mount root if the cgroup v1 path is that of the host',
    { 'proc/self/cgroup': '4:memory:/docker/0123\n', 'sys/fs/cgroup/memory/memory.limit_in_bytes': `${GIB}\n` },
    GIB,
  ],
  [
    'the total memory if the cgroup limit exceeds it',
    { 'proc/self/cgroup': '0::/', 'sys/fs/cgroup/memory.max': `${2 * MACHINE}` },
    MACHINE,
  ],
  [
    'the total memory if the cgroup files are malformed',
    { 'proc/self/cgroup': 'x\n0::/\n', 'sys/fs/cgroup/memory.max': '-1\n' },
    MACHINE,
  ],
];

for (const [name, files, bytes] of cases) {
  test(`machineMemoryBytes returns ${name}`, (t) => {
    const root = mkdtempSync(join(tmpdir(), 'keyval-'));
    t.teardown(() => rmSync(root, { recursive: true }));
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), text);
    }
    t.is(machineMemoryBytes(root, MACHINE), bytes);
  });
}

test('machineMemoryBytes on this machine is positive and at most the total memory', (t) => {
  t.true(machineMemoryBytes() > 0 && machineMemoryBytes() <= totalmem());
});

test("a node's default memory limit is at most half of the machine's memory, divided by the nodes on that machine", (t) => {
  t.is(defaultMemoryLimit(64 * GIB), 32 * GIB);
  t.is(defaultMemoryLimit(GIB / 2), GIB / 4);
  t.is(defaultMemoryLimit(GIB * 0.375), GIB / 8);
  t.is(defaultMemoryLimit(GIB / 8), 16 * 2 ** 20, 'never less than keyval-node takes as --max-memory');
  t.is(defaultMemoryLimit(12 * GIB, 3), 2 * GIB);
});
