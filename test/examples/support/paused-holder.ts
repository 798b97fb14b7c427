/** A lock holder that its parent process pauses between its last check of the lock and its write. */
import { readSync, writeSync } from 'node:fs';
import { asHolder } from '../../../examples/fenced-service.ts';
import { connect, type Lock } from '../../../src/index.ts';
import type { HolderTask, Late } from './paused.ts';

const STDIN = 0;
const STDOUT = 1;

const { address, key, leaseMs, write, url } = JSON.parse(process.argv[2] as string) as HolderTask;

const writes: Readonly<Record<HolderTask['write'], (lock: Lock) => Promise<unknown>>> = {
  request: ({ token }) => asHolder(url, { token, signal: new AbortController().signal }, 'late'),
  requestWithSignal: (lock) => asHolder(url, lock, 'late'),
};

function tell(message: Late): Promise<void> {
  return new Promise((resolve) => process.send?.(message, () => resolve()));
}

process.on('disconnect', () => process.exit());
const kv = await connect(address, { leaseMs });
const lock = await kv.lock(key);
lock.assertHeld();
writeSync(STDOUT, `${lock.token}\n`);
readSync(STDIN, Buffer.alloc(1)); // The process blocks here until the parent has paused and resumed it.
const outcome = await writes[write](lock).then(
  () => 'done',
  (error: Error) => error.constructor.name,
);
await tell({ outcome, held: lock.held, another: (await kv.tryLock(key)) === null });
await kv.close();
process.disconnect?.();
