/** A program that takes a lock and then exits in a given way, without releasing the lock or closing its client. */
import { writeSync } from 'node:fs';
import { type ConnectOptions, connect, type LockOptions } from '../../src/index.ts';

type Way = 'exit' | 'throw' | 'wait' | 'handle' | 'cleanUp';

export interface Ending {
  readonly endpoint: string;
  readonly key: string;
  readonly connect: ConnectOptions;
  readonly lock?: LockOptions;
  readonly how: Way;
}

function tell(what: string): void {
  writeSync(1, `${what}\n`);
}

/** This imitates clean-up packages, which raise the signal again if it has no other listener. */
function cleanUp(signal: NodeJS.Signals): void {
  if (process.listenerCount(signal) > 1) return tell('others listen');
  tell('cleaned up');
  process.off(signal, cleanUp);
  process.kill(process.pid, signal);
}

const ways: Readonly<Record<Way, () => void>> = {
  exit: () => process.exit(3),
  throw: () => {
    throw new Error('a mistake');
  },
  wait: () => tell(`waiting with ${process.listenerCount('SIGTERM')} listeners`),
  handle: () => {
    process.on('SIGTERM', () => tell('handled'));
    process.on('SIGINT', () => process.exit(4));
    tell('waiting');
  },
  cleanUp: () => {
    process.on('SIGTERM', cleanUp);
    tell('waiting');
  },
};

const { endpoint, key, connect: options, lock, how } = JSON.parse(process.argv[2] as string) as Ending;
const kv = await connect(endpoint, options);
if (how === 'exit' && lock?.label === 'in line') {
  void kv.lock(key, lock);
  await kv.put('in line', 'yes');
} else await kv.lock(key, lock);
ways[how]();
