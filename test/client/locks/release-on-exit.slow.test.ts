// An exiting program frees its locks immediately. Their lease is a minute, which is longer than any wait here.
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import type { Client, RunningNode } from '../../../src/index.ts';
import type { Ending } from '../../helpers/ending-program.ts';
import { FileNode } from '../../helpers/node.ts';
import { cleanEnvironment } from '../../helpers/processes.ts';

const script = fileURLToPath(new URL('../../helpers/ending-program.ts', import.meta.url));
const leaseMs = 60_000;
const file = new FileNode();
let node: RunningNode;
let kv: Client;

test.before(async () => {
  node = await file.node();
  kv = await file.client();
});

class Program {
  readonly child: ChildProcess;
  /** The exit code, or the signal that ended the process. */
  readonly end: Promise<number | NodeJS.Signals>;
  readonly #lines: AsyncIterator<string>;

  constructor(t: ExecutionContext, ending: Omit<Ending, 'endpoint' | 'key'>) {
    const given = { ...ending, connect: { leaseMs, ...ending.connect }, endpoint: node.address, key: t.title };
    const stdio = ['ignore', 'pipe', 'ignore'] as const;
    this.child = spawn(process.execPath, [script, JSON.stringify(given)], { stdio: [...stdio], env: cleanEnvironment });
    this.end = once(this.child, 'exit').then(([code, signal]) => code ?? signal);
    this.#lines = createInterface({ input: this.child.stdout as NodeJS.ReadableStream })[Symbol.asyncIterator]();
    t.teardown(() => this.child.kill('SIGKILL'));
  }

  async says(): Promise<string> {
    return (await this.#lines.next()).value;
  }
}

async function isFree(t: ExecutionContext): Promise<boolean> {
  try {
    await kv.lock(t.title, { waitMs: 20_000 }, () => undefined);
    return true;
  } catch {
    return false;
  }
}

test.serial('process.exit() releases held locks and preserves the exit code', async (t) => {
  t.is(await new Program(t, { how: 'exit', connect: {} }).end, 3);
  t.true(await isFree(t));
});

test.serial('process.exit() releases held locks when leases are renewed on the main thread', async (t) => {
  t.is(await new Program(t, { how: 'exit', connect: { renewal: 'main' } }).end, 3);
  t.true(await isFree(t));
});

test.serial('process.exit() releases a lock that was acquired with a custom leaseMs', async (t) => {
  t.is(await new Program(t, { how: 'exit', connect: {}, lock: { leaseMs: 50_000 } }).end, 3);
  t.true(await isFree(t));
});

test.serial('an uncaught exception releases held locks', async (t) => {
  t.is(await new Program(t, { how: 'throw', connect: {} }).end, 1);
  t.true(await isFree(t));
});

test.serial('process.exit() cancels a waiting lock request', async (t) => {
  const lock = await kv.lock(t.title);
  t.is(await new Program(t, { how: 'exit', connect: {}, lock: { label: 'in line' } }).end, 3);
  await lock.release();
  t.true(await isFree(t));
});

test.serial(
  'L13: a lock released by process.exit() cannot be acquired until its lock-delay (delayMs) has passed',
  async (t) => {
    t.is(await new Program(t, { how: 'exit', connect: {}, lock: { delayMs: 3_600_000 } }).end, 3);
    let { losses } = await kv.admin().lock(t.title);
    while (losses.length === 0) ({ losses } = await kv.admin().lock(t.title));
    t.is(losses[0]?.cause, 'given-back');
    t.is(await kv.tryLock(t.title), null);
  },
);

for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) {
  test.serial(`with releaseOnExit: true, ${signal} releases the lock and still terminates the process`, async (t) => {
    const program = new Program(t, { how: 'wait', connect: { releaseOnExit: true } });
    await program.says();
    program.child.kill(signal);
    t.is(await program.end, signal);
    t.true(await isFree(t));
  });
}

test.serial('by default the client installs no signal handler, so a lock stays held after SIGTERM', async (t) => {
  const program = new Program(t, { how: 'wait', connect: {} });
  t.is(await program.says(), 'waiting with 0 listeners');
  program.child.kill('SIGTERM');
  t.is(await program.end, 'SIGTERM');
  t.is(await kv.tryLock(t.title), null);
});

test.serial('with releaseOnExit: false, a lock stays held after process.exit()', async (t) => {
  t.is(await new Program(t, { how: 'exit', connect: { releaseOnExit: false } }).end, 3);
  t.is(await kv.tryLock(t.title), null);
});

test.serial('a program with its own signal handler retains its lock until it exits', async (t) => {
  const program = new Program(t, { how: 'handle', connect: { releaseOnExit: true } });
  await program.says();
  for (let times = 0; times < 2; times += 1) {
    program.child.kill('SIGTERM');
    t.is(await program.says(), 'handled');
    t.is(await kv.tryLock(t.title), null);
  }
  program.child.kill('SIGINT');
  t.is(await program.end, 4);
  t.true(await isFree(t));
});

test.serial(
  "if an application's SIGTERM handler ends the process only when no other handler is installed, it still does so with releaseOnExit: true",
  async (t) => {
    const program = new Program(t, { how: 'cleanUp', connect: { releaseOnExit: true } });
    await program.says();
    program.child.kill('SIGTERM');
    t.is(await program.says(), 'cleaned up');
    t.is(await program.end, 'SIGTERM');
  },
);
