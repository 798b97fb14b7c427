/** The state directory on a real disk: durable writes, the lock against other processes, and error messages. */
import { spawn } from 'node:child_process';
import fs, {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { hostname, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import test, { type ExecutionContext } from 'ava';
import type { DiskStep } from '../../../src/base/ports.ts';
import { StateDirectory } from '../../../src/io/fs/state-directory.ts';
import { DurableLog } from '../../../src/raft/durable-log.ts';
import { type Identity, readIdentity } from '../../../src/raft/identity.ts';
import { needs } from '../../helpers/needs.ts';
import { entry } from '../../raft/support/messages.ts';

function folder(t: ExecutionContext): string {
  const path = mkdtempSync(join(tmpdir(), 'keyval-state-'));
  t.teardown(() => rmSync(path, { recursive: true, force: true }));
  return path;
}

function written(disk: StateDirectory, ...steps: readonly DiskStep[]): Promise<Error | null> {
  return new Promise((resolve) => disk.write(steps, resolve));
}

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

test('the state directory performs file operations in order and leaves no temporary files', async (t) => {
  const path = join(folder(t), 'deep', 'data');
  const disk = StateDirectory.open(path);
  t.is(disk.read('a'), null);
  const failure = await written(
    disk,
    { kind: 'create', name: 'a', bytes: bytes('one') },
    { kind: 'append', name: 'a', bytes: bytes(' two') },
    { kind: 'append', name: 'a', bytes: bytes(' three') },
    { kind: 'cut', name: 'a', length: 7 },
    { kind: 'append', name: 'a', bytes: bytes('!') },
    { kind: 'create', name: 'b', bytes: bytes('x') },
    { kind: 'append', name: 'b', bytes: bytes('y') },
    { kind: 'remove', name: 'b' },
    { kind: 'create', name: 'c', bytes: bytes('first') },
    { kind: 'create', name: 'c', bytes: bytes('second') },
  );
  t.is(failure, null);
  t.deepEqual(disk.list().sort(), ['a', 'c', 'lock', 'lock-origin', 'lock.db']);
  t.deepEqual(disk.read('a'), bytes('one two!'));
  t.deepEqual(disk.read('c'), bytes('second'));
  await disk.close();
  t.deepEqual(readdirSync(path).sort(), ['a', 'c', 'lock-origin', 'lock.db']);
});

test('a Raft log in the state directory survives a restart', async (t) => {
  const path = folder(t);
  const identity: Identity = { node: 7, cluster: 'test', promise: new Uint8Array(0) };
  const first = StateDirectory.open(path);
  t.is(readIdentity(first), null);
  const snapshot = { index: 0, term: 0, configuration: { voters: [7], learners: [] }, data: new Uint8Array(0) };
  t.is(await new Promise((resolve) => DurableLog.create(first, identity, snapshot, resolve)), null);
  const { log } = DurableLog.open(first, identity);
  const ready = { hardState: { term: 3, vote: 7, commit: 1 }, snapshot: null, isInstalled: false };
  const rest = { entries: [entry(1, 3, 'x')], messages: [], committed: [], reads: [] };
  t.is(await new Promise((resolve) => log.persist({ ...ready, ...rest }, resolve)), null);
  await first.close();
  const second = StateDirectory.open(path);
  const { state } = DurableLog.open(second, readIdentity(second) as Identity);
  t.deepEqual(state.hardState, ready.hardState);
  t.deepEqual(state.entries, rest.entries);
  await second.close();
});

const holder = `
  const { StateDirectory } = await import(process.argv[1]);
  const disk = StateDirectory.open(process.argv[2]);
  disk.list();
  console.log('held');
  setInterval(() => {}, 1000);
`;
const source = fileURLToPath(new URL('../../../src/io/fs/state-directory.ts', import.meta.url));

/** Starts a process that locks the directory at `path`. */
async function holderOf(t: ExecutionContext, path: string): Promise<{ pid: number; kill: () => Promise<void> }> {
  const args = ['--input-type=module', '-e', holder, source, path];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] });
  t.teardown(() => child.kill('SIGKILL'));
  let said = '';
  child.stderr.on('data', (chunk) => {
    said += chunk;
  });
  await new Promise((resolve) => child.stdout.once('data', resolve));
  const ended = new Promise<void>((resolve) => child.once('close', () => resolve()));
  return {
    pid: child.pid as number,
    kill: async () => {
      child.kill('SIGKILL');
      await ended;
      t.is(said, '', 'no warning of Node.js either');
    },
  };
}

test('a state directory cannot be opened until the process that has locked it exits', async (t) => {
  const path = folder(t);
  const { pid, kill } = await holderOf(t, path);
  t.throws(() => StateDirectory.open(path), {
    code: 'KV_USAGE',
    message: new RegExp(`held by process ${pid}; stop it, or use another directory`),
  });
  await kill();
  const disk = StateDirectory.open(path);
  t.is(disk.lockUnsupportedReason, '');
  t.regex(readFileSync(join(path, 'lock'), 'utf8'), new RegExp(`^${process.pid} \\d* ${hostname()}\n$`));
  await disk.close();
});

test('a state directory cannot be opened while a process in another container has locked it', async (t) => {
  const path = folder(t);
  const { kill } = await holderOf(t, path);
  const cases: readonly [string, RegExp][] = [
    [`${process.pid} 1 ${hostname()}\n`, new RegExp(`held by process ${process.pid} of another container;`)],
    ['1 1 3f2a90c3\n', /held by process 1 of 3f2a90c3;/],
    ['', /held by another process;/],
  ];
  for (const [text, message] of cases) {
    writeFileSync(join(path, 'lock'), text);
    t.throws(() => StateDirectory.open(path), { code: 'KV_USAGE', message });
  }
  rmSync(join(path, 'lock'));
  t.throws(() => StateDirectory.open(path), { code: 'KV_USAGE', message: /held by another process;/ });
  await kill();
  await StateDirectory.open(path).close();
});

test('a state directory cannot be opened while another thread of this process has locked it', async (t) => {
  const path = folder(t);
  const disk = StateDirectory.open(path);
  const code = `
    import(process.argv[2]).then(({ StateDirectory }) => StateDirectory.open(process.argv[3])).catch((error) => {
      require('node:worker_threads').parentPort.postMessage(error.message);
    });
  `;
  const worker = new Worker(code, { eval: true, argv: [source, path] });
  const refusal = await new Promise((resolve) => worker.once('message', resolve).once('exit', resolve));
  t.regex(String(refusal), /held by this process/);
  await disk.close();
});

needs('linux')(
  "the state directory's PID file stays compatible with older releases that use no kernel lock",
  async (t) => {
    const path = folder(t);
    const stat = readFileSync(`/proc/${process.ppid}/stat`, 'utf8');
    const begin = stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19];
    writeFileSync(join(path, 'lock'), `${process.ppid} ${begin}\n`);
    t.throws(() => StateDirectory.open(path), {
      code: 'KV_USAGE',
      message: new RegExp(`held by process ${process.ppid};`),
    });
    t.is(readFileSync(join(path, 'lock'), 'utf8'), `${process.ppid} ${begin}\n`, 'it is left as it is');
    // With a host name, the holder used the kernel lock. That lock is free, so the holder is dead and its PID reused.
    writeFileSync(join(path, 'lock'), `${process.ppid} ${begin} ${hostname()}\n`);
    const disk = StateDirectory.open(path);
    const [pid, begun] = readFileSync(join(path, 'lock'), 'utf8').split(' ');
    const own = readFileSync('/proc/self/stat', 'utf8');
    t.deepEqual([Number(pid), begun], [process.pid, own.slice(own.lastIndexOf(')') + 2).split(' ')[19]]);
    await disk.close();
  },
);

test('without kernel file locks, the PID file still keeps a second process out of the directory', async (t) => {
  // SQLite cannot open a path of this length.
  const path = join(folder(t), ...Array.from({ length: 3 }, () => 'x'.repeat(200)));
  const { pid, kill } = await holderOf(t, path);
  t.throws(() => StateDirectory.open(path), { code: 'KV_USAGE', message: new RegExp(`held by process ${pid};`) });
  await kill();
  const disk = StateDirectory.open(path);
  t.not(disk.lockUnsupportedReason, '');
  t.deepEqual(disk.list().sort(), ['lock', 'lock-origin']);
  await disk.close();
});

test('opening a new state directory fsyncs its parent directories, and sync() fsyncs the given files', async (t) => {
  const path = join(folder(t), 'deep', 'data');
  const opened = new Map<number, string>();
  const synced: string[] = [];
  const { openSync, fsyncSync } = fs;
  const watched = <T>(run: () => T): T => {
    fs.openSync = (file, ...rest) => {
      const descriptor = openSync(file, ...rest);
      opened.set(descriptor, String(file));
      return descriptor;
    };
    fs.fsyncSync = (descriptor) => {
      synced.push(opened.get(descriptor) ?? '');
      fsyncSync(descriptor);
    };
    syncBuiltinESMExports();
    try {
      return run();
    } finally {
      Object.assign(fs, { openSync, fsyncSync });
      syncBuiltinESMExports();
    }
  };
  const disk = watched(() => StateDirectory.open(path));
  for (const one of [dirname(path), dirname(dirname(path))]) t.true(synced.includes(one), one);
  await written(disk, { kind: 'create', name: 'a', bytes: bytes('one') });
  synced.length = 0;
  watched(() => disk.sync(['a']));
  t.deepEqual(synced, [join(path, 'a'), path]);
  await disk.close();
});

test('a process cannot open the same state directory twice', async (t) => {
  const path = folder(t);
  const disk = StateDirectory.open(path);
  t.throws(() => StateDirectory.open(path), { code: 'KV_USAGE', message: /this process/ });
  await disk.close();
  await StateDirectory.open(path).close();
});

needs('linux')('a stale lock file is replaced if its PID now belongs to an unrelated process', async (t) => {
  const path = folder(t);
  writeFileSync(join(path, 'lock'), `${process.ppid} 1\n`);
  await t.notThrowsAsync(StateDirectory.open(path).close());
});

test('a lock file is replaced if it is empty, malformed or left by an earlier process with the same PID', async (t) => {
  for (const text of ['', 'what', `${process.pid} 1\n`]) {
    const path = folder(t);
    writeFileSync(join(path, 'lock'), text);
    await t.notThrowsAsync(StateDirectory.open(path).close());
  }
});

needs('linux')(
  'a write to a full disk fails with KV_STATE and advises freeing space if the node is stopping',
  async (t) => {
    const path = folder(t);
    const disk = StateDirectory.open(path);
    disk.stopWaiting();
    symlinkSync('/dev/full', join(path, 'log.part'));
    const failure = await written(disk, { kind: 'create', name: 'log', bytes: bytes('x') });
    t.like(failure, { name: 'KeyvalError', code: 'KV_STATE' });
    t.regex(failure?.message ?? '', /the disk is full; free some space/);
    await disk.close();
  },
);

test('opening a directory that cannot be used fails with KV_STATE and states the reason', (t) => {
  const path = folder(t);
  writeFileSync(join(path, 'file'), '');
  t.throws(() => StateDirectory.open(join(path, 'file')), {
    code: 'KV_STATE',
    message: /the path refers to a file/,
  });
  t.throws(() => StateDirectory.open(join(path, 'file', 'deeper')), {
    code: 'KV_STATE',
    message: /refers to a file/,
  });
  t.throws(() => StateDirectory.open(join(path, 'x'.repeat(300))), {
    code: 'KV_STATE',
    message: /the path is too long; specify a shorter one with --data/,
  });
  symlinkSync(join(path, 'nowhere', 'deeper'), join(path, 'link'));
  t.throws(() => StateDirectory.open(join(path, 'link')), { code: 'KV_STATE', message: /cannot be used: .*--data/ });
  mkdirSync(join(path, 'other', 'lock'), { recursive: true });
  t.throws(() => StateDirectory.open(join(path, 'other')), {
    code: 'KV_STATE',
    message: /it contains a directory where a file is expected; specify another directory with --data/,
  });
  t.deepEqual(readdirSync(join(path, 'other')).sort(), ['lock', 'lock.db'], 'nothing is taken away');
  writeFileSync(join(path, 'other', 'lock.db'), 'x'.repeat(200));
  t.throws(() => StateDirectory.open(join(path, 'other')), {
    code: 'KV_STATE',
    message: /lock\.db cannot be locked \(file is not a database\); remove it while no node is running/,
  });
  // Root ignores permissions, so it needs a path in which the kernel itself rejects writes.
  const closed = process.getuid?.() === 0 && process.platform === 'linux' ? '/sys/keyval-data' : join(path, 'closed');
  if (!closed.startsWith('/sys')) {
    mkdirSync(closed);
    chmodSync(closed, 0o500);
  }
  t.throws(() => StateDirectory.open(closed), { code: 'KV_STATE', message: /cannot be used: .*(?:--data)/ });
});

test('the state directory accepts further writes after a failed one', async (t) => {
  const disk = StateDirectory.open(folder(t));
  t.not(await written(disk, { kind: 'cut', name: 'nothing', length: 1 }), null);
  t.is(await written(disk, { kind: 'create', name: 'a', bytes: bytes('x') }), null);
  await disk.close();
});

async function opensAsCopy(path: string): Promise<boolean> {
  const disk = StateDirectory.open(path);
  await disk.close();
  return disk.wasCopied;
}

test("L15: a node's state directory is not mistaken for a copy of the original when it is reopened or renamed", async (t) => {
  const path = join(folder(t), 'data');
  t.false(await opensAsCopy(path));
  t.false(await opensAsCopy(path));
  renameSync(path, `${path}-moved`);
  t.false(await opensAsCopy(`${path}-moved`));
});

test("L15: a copy of a node's state directory is recognized as a copy every time it is opened, not only the first time", async (t) => {
  const [path, copy] = [join(folder(t), 'data'), join(folder(t), 'copy')];
  await opensAsCopy(path);
  cpSync(path, copy, { recursive: true, preserveTimestamps: true });
  t.true(await opensAsCopy(copy));
  t.true(await opensAsCopy(copy));
  t.false(await opensAsCopy(path));
  writeFileSync(join(path, 'lock-origin'), readFileSync(join(copy, 'lock-origin')));
  t.true(await opensAsCopy(path));
});
