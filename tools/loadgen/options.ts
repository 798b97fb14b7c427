/** Defines and validates the command-line options of `npm run loadgen`. */
import { parseEndpoints } from '../../src/client/input/endpoints.ts';
import { VALUE_BYTES_MAX } from '../../src/protocol/limits.ts';
import { bytes, decimal, flag, type Option, oneOf, seed, type Tool, text, usage, whole } from '../options.ts';
import { parseMix } from './mix.ts';
import { UNIQUE_VALUE_BYTES } from './values.ts';

/** What a run needs to know; plain data, so that it can be sent to threads. */
export interface LoadOptions {
  readonly endpoints: string;
  readonly cluster: string;
  readonly secretFile: string | null;
  readonly threads: number;
  /** Loops of each thread; each has one operation under way. */
  readonly loops: number;
  /** Null: until `ops` are done, or ten. */
  readonly seconds: number | null;
  /** Operations of all threads together; null: as many as the time allows. */
  readonly ops: number | null;
  readonly keys: number;
  readonly valueBytes: number;
  readonly mix: string;
  /** Exponent of Zipf's law; 0: every key as often as any other. */
  readonly zipf: number;
  /** Operations a second of all threads together; null: as fast as the answers come. */
  readonly rate: number | null;
  readonly seed: number;
  readonly verify: boolean;
  readonly history: string | null;
}

const THREADS_MAX = 64;
const LOOPS_MAX = 10_000;
const KEYS_MAX = 10_000_000;
const SECONDS_MAX = 2_000_000; // 23 days: a timer holds no more milliseconds than 2^31

/** Also `Infinity`: until it is stopped. */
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
    threads: whole('number of worker threads, each with its own client', 1, 1, THREADS_MAX),
    loops: whole('number of concurrent request loops per thread', 64, 1, LOOPS_MAX),
    seconds,
    ops: whole('stop after this many operations in total', null),
    keys: whole('number of keys', 10_000, 1, KEYS_MAX),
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

/** @throws KeyvalError KV_USAGE when options do not go together */
export function checkOptions({ history, valueBytes }: LoadOptions): void {
  if (history === null || valueBytes >= UNIQUE_VALUE_BYTES) return;
  throw usage(
    `--history requires unique values, so --value-bytes must be at least ${UNIQUE_VALUE_BYTES}, got ${valueBytes}`,
  );
}

/** A text that another part reads again; a wrong one is told at once. */
function checked(option: Option<string>, check: (value: string) => unknown): Option<string> {
  const read: typeof option.read = (values, name) => {
    const value = option.read(values, name);
    check(value);
    return value;
  };
  return { ...option, read };
}
