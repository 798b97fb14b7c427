/** Defines and validates the command-line options of `npm run loadgen`. */
import { parseEndpoints } from '../../src/client/input/endpoints.ts';
import { VALUE_BYTES_MAX } from '../../src/protocol/limits.ts';
import { bytes, decimal, flag, integer, type Option, oneOf, seed, type Tool, text, usage } from '../options.ts';
import { parseMix } from './mix.ts';
import { UNIQUE_VALUE_BYTES } from './values.ts';

/** The options of a run. They are plain data, so that they can be sent to worker threads. */
export interface LoadOptions {
  readonly endpoints: string;
  readonly cluster: string;
  readonly secretFile: string | null;
  readonly threads: number;
  /** The number of loops per thread. Each has one operation in flight. */
  readonly loops: number;
  /** The duration of the run. If null, the run lasts for `ops` operations, or for ten seconds if `ops` is null too. */
  readonly seconds: number | null;
  /** The total number of operations in all threads, or null for no limit. */
  readonly ops: number | null;
  readonly keys: number;
  readonly valueBytes: number;
  readonly mix: string;
  /** The exponent of the Zipf distribution of keys. With 0, all keys are equally likely. */
  readonly zipf: number;
  /** The total operations per second of all threads, or null to send as fast as the cluster replies. */
  readonly rate: number | null;
  readonly seed: number;
  readonly verify: boolean;
  readonly history: string | null;
}

const THREADS_MAX = 64;
const LOOPS_MAX = 10_000;
const KEYS_MAX = 10_000_000;
// The limit on `--seconds` is about 23 days, because a Node.js timer cannot exceed 2^31 ms.
const SECONDS_MAX = 2_000_000;

/** The `--seconds` option, which also accepts `Infinity` to run until the process is stopped. */
const seconds: Option<number | null> = {
  shown: text('duration of the run; Infinity runs until it is stopped', '10, or no limit with --ops').shown,
  read: (values, name) =>
    values.text(name) === 'Infinity' ? Number.POSITIVE_INFINITY : decimal('', null, SECONDS_MAX).read(values, name),
};

export const loadTool: Tool<LoadOptions & { readonly output: 'table' | 'json' }> = {
  name: 'loadgen',
  about: 'Sends a random mix of operations to a cluster, and reports throughput and latency.',
  options: {
    endpoints: checked(text('comma-separated node addresses; one is enough', '127.0.0.1:6234'), parseEndpoints),
    cluster: text('cluster name', 'keyval'),
    secretFile: text('file that contains the cluster secret', null),
    threads: integer('number of worker threads, each with its own client', 1, 1, THREADS_MAX),
    loops: integer('number of concurrent request loops per thread', 64, 1, LOOPS_MAX),
    seconds,
    ops: integer('stop after this many operations in total', null),
    keys: integer('number of keys', 10_000, 1, KEYS_MAX),
    valueBytes: bytes('size of each value, such as 64, 64K or 1M', 64, VALUE_BYTES_MAX),
    mix: checked(
      text('relative weights of get, put, cas, delete, incr, lock and trylock', 'get=80,put=15,lock=5'),
      parseMix,
    ),
    zipf: decimal('Zipf exponent of the key distribution; 0 is uniform, and higher values create hot keys', 0, 10, 0),
    rate: decimal('total operations per second; latency is measured from each scheduled start time', null, 1e7),
    seed: seed('random seed that selects the keys and operations'),
    verify: flag('also increment counters, and check them for lost updates'),
    history: text('record all operations in this file, for `npm run judge`', null),
    output: oneOf('output format', ['table', 'json'], 'table'),
  },
  notes: `Examples:
  npm run loadgen                                 ten seconds of the default mix
  npm run loadgen -- --rate 20000 --zipf 0.99     a fixed rate with hot keys
  npm run loadgen -- --verify --history FILE      then: npm run judge -- FILE
  npm run loadgen -- --mix get=1 --ops 1000000    a million gets

Ctrl-C and SIGTERM stop a run early and print the results so far.
Exit codes: 0 success; 1 verification failed, or no operation succeeded; 2 invalid options.`,
};

/** Throws KV_USAGE if the options contradict each other. */
export function checkOptions({ history, valueBytes }: LoadOptions): void {
  if (history === null || valueBytes >= UNIQUE_VALUE_BYTES) return;
  throw usage(
    `--history requires unique values, so --value-bytes must be at least ${UNIQUE_VALUE_BYTES}, got ${valueBytes}`,
  );
}

/** Wraps a string option so that `check` rejects an invalid value at startup. The value itself stays a string. */
function checked(option: Option<string>, check: (value: string) => unknown): Option<string> {
  const read: typeof option.read = (values, name) => {
    const value = option.read(values, name);
    check(value);
    return value;
  };
  return { ...option, read };
}
