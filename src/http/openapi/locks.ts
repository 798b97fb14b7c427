/** The schemas of the responses of the routes under `/locks`. Their types are in documents/lock-json.ts. */
import { array, base64, count, digits, flag, nullable, object, text } from './schema.ts';

const ms = { type: 'number', minimum: 0 };
const mode = {
  enum: ['null', 'concurrent-read', 'concurrent-write', 'protected-read', 'protected-write', 'exclusive'],
};
const kind = { enum: ['lock', 'semaphore', 'leader', 'registration', 'barrier'] };
const keyName = { key: text, key64: base64 };
const keyLength = { keyBytes: count, isKeyTruncated: flag };
const client = { session: text, name: text, flow: count, mode, label: text };
const request = { ...client, from: nullable(text) };
const missing = { silentPartitions: count, errors: array(object({ endpoint: text, code: text, message: text })) };

const holder = object(
  {
    ...request,
    token: digits,
    heldMs: ms,
    leaseMs: nullable(ms),
    leaseLeftMs: nullable(ms),
    delayMs: ms,
    abandonedForMs: nullable(ms),
  },
  { permits: count, limit: count },
);

const waiter = object({ ...request, waitedMs: ms, holds: nullable(digits) }, { permits: count, limit: count });

const loss = object({
  ...client,
  cause: { enum: ['expired', 'closed', 'given-back', 'broken', 'delay-ended'] },
  token: digits,
  lostMs: ms,
  heldMs: ms,
  delayMs: ms,
  by: text,
});

const heldLock = object(
  {
    ...keyLength,
    kind,
    partition: count,
    holders: array(holder),
    holderCount: count,
    waiters: array(waiter),
    waiterCount: count,
  },
  { ...keyName, limit: count, permitsHeld: count },
);

const owner = object({ id: text, name: text, flow: count });

const wait = object(
  {
    ...keyLength,
    kind,
    from: owner,
    to: nullable(owner),
    wanted: mode,
    held: nullable(mode),
    heldMs: nullable(ms),
    waitedMs: ms,
    cycle: nullable(count),
  },
  keyName,
);

function reference(name: string): object {
  return { $ref: `#/components/schemas/${name}` };
}

const lock = reference('HeldLock');
const losses = array(reference('LockLoss'));

export const lockSchemas: Readonly<Record<string, object>> = {
  HeldLock: heldLock,
  LockLoss: loss,
  LockQuery: { oneOf: [reference('LockList'), reference('LockState')] },
  LockList: object({ locks: array(lock), matching: count, truncated: flag, unsearched: count, ...missing }),
  LockState: object({ partition: count, lock: nullable(lock), losses, lossesKnownMs: ms }, keyName),
  BrokenLock: object({ broken: losses, lock: nullable(lock) }, keyName),
  WaitGraph: object({
    waits: array(wait),
    waitCount: count,
    cycles: array(object({ length: count, isCertain: flag })),
    cycleCount: count,
    isComplete: flag,
    ...missing,
  }),
};
