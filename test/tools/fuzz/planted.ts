/** Fuzz targets with deliberate faults. Each one accepts its seed, and fails after a small edit of it. */
import { STATELESS, type Target } from '../../../tools/fuzz/target.ts';
import { bytes, frame, readStream } from '../../../tools/fuzz/world/frames.ts';

const OPCODE = 0x5445_5354;
const PASSWORD = 'random bytes never match this';
const BODY = `${PASSWORD}, but an edit can make the rest of the body longer`;
const retained: unknown[] = [];

/** Returns a target that calls `fault` for a well-formed frame that starts with the password and is longer than the seed. */
function planted(name: string, fault: () => Promise<void> | undefined, reset = STATELESS.reset): Target {
  return {
    ...STATELESS,
    name,
    framesFrom: 0,
    inputsPerLife: 20,
    seeds: [frame(OPCODE, 1, BODY), bytes('another seed')],
    reset,
    run: (input) => (isTrigger(input) ? fault() : undefined),
  };
}

export function isTrigger(input: Uint8Array): boolean {
  return readStream(input, 1024).frames.some(
    ({ opcode, body }) =>
      opcode === OPCODE && body.length > BODY.length && Buffer.from(body).toString().startsWith(PASSWORD),
  );
}

function fail(): never {
  throw new Error('planted fault');
}

let calls = 0;
const all: readonly Target[] = [
  planted('throws', fail),
  planted('rejects-unhandled', () => void Promise.reject(new Error('planted fault'))),
  planted('throws-uncaught', () => void process.nextTick(fail)),
  planted('never-settles', () => new Promise(() => undefined)),
  planted('loops', () => {
    for (;;);
  }),
  planted('fills-heap', () => {
    for (;;) retained.push(new Array(100_000).fill(0));
  }),
  planted(
    'leaks',
    () => undefined,
    // The pages are never touched, so they take no physical memory.
    () => void retained.push(new ArrayBuffer(8 * 1024 * 1024)),
  ),
  {
    ...planted('counts', fail, () => {
      calls = 0;
    }),
    run: (input) => {
      if (input[0] === 0) calls += 1;
      return calls === 3 ? fail() : undefined;
    },
  },
];

export function targets(names: readonly string[]): Target[] {
  return all.filter(({ name }) => names.includes(name));
}
