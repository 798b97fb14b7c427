/** The released tests that may fail, and the lines that may not compile. Repair whatever breaks a working program. */
import type { Accepted } from './differences.ts';

const INTERNAL = "The line uses an @internal member, which the release's published types also lack.";

export const ACCEPTED: readonly Accepted[] = [
  {
    suite: 'e92ebe0/build',
    reason: 'Since 0.3.0, a callback that keeps changing a key outside its transaction fails early, with KV_USAGE.',
    files: {
      'test/client/transactions/transaction.test.ts': [
        'a transaction that always conflicts fails with KV_CONFLICT at its timeout, or earlier on abort',
      ],
    },
  },
  {
    suite: 'e92ebe0/build',
    reason: 'Since 0.3.0, transactions and messages have higher limits.',
    files: {
      'test/client/transactions/atomic.test.ts': [
        'invalid and oversized transactions are rejected before anything is sent',
        'a transaction with 128 checks and 128 writes commits and can be read back in one call',
      ],
      'test/client/transactions/transaction.test.ts': [
        'a transaction fails entirely if it has too many writes or mixes hash tags',
      ],
      'test/client/watch/subscription.test.ts': [
        'publish and subscribe reject invalid arguments and messages above 64 KiB',
      ],
    },
  },
  {
    suite: 'e92ebe0/build',
    reason: 'Since 0.3.0, a lock group is a valid fence.',
    files: {
      'test/client/locks/fences.test.ts': [
        'an invalid fence option is rejected with an explanation and writes nothing',
      ],
    },
  },
  {
    suite: 'e92ebe0/build',
    reason: 'The error has the same code, but its message also names a newer option or remedy.',
    files: {
      'test/client/input/checked-options.test.ts': [
        'methods of a lock or lock group reject invalid options, and the locks stay held',
      ],
      'test/client/locks/fences.test.ts': [
        'a write cannot be fenced by a lock in another partition, and the error suggests a hash tag',
      ],
      'test/client/transactions/atomic.test.ts': [
        'atomic() rejects keys with different hash tags, even if they are in the same partition',
      ],
    },
  },
  {
    suite: 'e92ebe0/build',
    reason: 'Since 0.3.0, connect() also publishes a span, and these tests count all spans.',
    files: {
      'test/client/call-channel.test.ts': [
        'the diagnostics tracing channel publishes each client call with its result or error',
        'the tracing channel publishes each semaphore call once, with the semaphore name as the key',
        'the tracing channel publishes a call made through a namespace once, with the prefix in its key',
      ],
    },
  },
  {
    suite: 'e92ebe0/build',
    reason: INTERNAL,
    files: {
      'test/adapters/held-responses.test.ts': ['38: TS2339'],
      'test/adapters/own-stores.slow.test.ts': ['135: TS2339', '135: TS7019'],
      'test/client/transactions/atomic.test.ts': ['207: TS2339'],
    },
  },
  {
    suite: '7f7ba0b/build',
    reason: INTERNAL,
    files: {
      'test/adapters/held-responses.test.ts': ['38: TS2339'],
      'test/adapters/own-stores.slow.test.ts': ['143: TS2339', '143: TS7019'],
      'test/client/public-calls.test.ts': ['108: TS2339', '109: TS2339', '179: TS2339', '259: TS2339'],
      'test/client/transactions/atomic.test.ts': ['207: TS2339'],
      'test/testing/unit/calls.test.ts': ['46: TS7053'],
    },
  },
  {
    suite: '7f7ba0b/build',
    reason: 'The test reads the TypeScript source, which is not part of the build.',
    files: {
      'test/client/public-calls.test.ts': ['the cases cover every asynchronous method of the exported classes'],
    },
  },
  {
    suite: '7f7ba0b/source',
    reason: "The tests count a schedule's internal keys, which now include its history.",
    files: {
      'test/client/namespaces/recipes.test.ts': [
        "listings, watches and mirrors of '{shop}/' omit the state of jobs",
        "listings, watches and mirrors of 'shop/' omit the state of jobs",
        "listings, watches and mirrors of '' omit the state of jobs",
      ],
    },
  },
  {
    suite: '8cd1ff7/build',
    reason: INTERNAL,
    files: {
      'test/adapters/held-responses.test.ts': ['38: TS2339'],
      'test/adapters/own-stores.slow.test.ts': ['143: TS2339', '143: TS7019'],
      'test/client/public-calls.test.ts': ['109: TS2339', '110: TS2339', '184: TS2339', '264: TS2339'],
      'test/client/recipes/support/schedules.ts': ['25: TS2339', '36: TS2339'],
      'test/client/transactions/atomic.test.ts': ['208: TS2339'],
      'test/helpers/node.ts': ['30: TS2339'],
      'test/testing/unit/calls.test.ts': ['46: TS7053'],
    },
  },
  {
    suite: '8cd1ff7/build',
    reason: 'The test reads the TypeScript source, which is not part of the build.',
    files: {
      'test/client/public-calls.test.ts': ['the cases cover every asynchronous method of the exported classes'],
    },
  },
];
