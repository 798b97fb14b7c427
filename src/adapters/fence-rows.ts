/** Maps a fence to its rows in PostgreSQL's table `keyval_fence`, and builds the statements for that table. */
import { describeValue } from '../base/option-table.ts';
import { textToBytes } from '../base/raw-text.ts';
import { type Fence, fenceProblem } from '../client/input/fence.ts';
import { formatKey } from '../client/input/key-in-errors.ts';
import { usage } from '../errors.ts';

/** A fence that has the full name of its lock. Every lock, group, permit and other handle of keyval is one. */
export interface NamedFence extends Fence {
  /** The key of the lock with its namespace's prefix. */
  readonly fullKey: string;
  readonly locks?: readonly NamedFence[];
  /** The slots of a semaphore's permit. */
  readonly slots?: readonly { readonly index: number; readonly token: bigint }[];
  /** The mode of the lock. By default, the lock is taken to be exclusive. */
  readonly mode?: string;
  /** False once the lock is released or lost. */
  readonly held?: boolean;
}

/** @internal The token of one lock, or of one slot of a semaphore. */
export interface FenceRow {
  readonly key: Uint8Array;
  readonly slot: number;
  readonly token: bigint;
}

/** The slot of a lock that is not a semaphore. */
const NO_SLOT = -1;
/** The modes that only one holder can have at a time. */
const SOLE_MODES: readonly unknown[] = ['exclusive', 'protected-write'];

/** @internal The primary key is a digest, because an index entry cannot hold a long key. */
export const CREATE_TABLE = `CREATE TABLE IF NOT EXISTS keyval_fence (
  digest bytea, slot integer, name bytea NOT NULL, token numeric(20) NOT NULL, used_at timestamptz NOT NULL,
  PRIMARY KEY (digest, slot)
)`;

/**
 * @internal Returns the statement that locks the rows and records their tokens. Its row count omits each row that has a
 * higher token. All transactions lock the rows in one order, so they cannot deadlock on them.
 *
 * The values are literals, because a statement with parameters cannot share a round trip with BEGIN. They consist only
 * of integers and hexadecimal digits.
 */
export function formatRecordStatement(rows: readonly FenceRow[]): string {
  const list = (format: (row: FenceRow) => unknown): string => `'{${rows.map(format).join()}}'`;
  const [names, slots, tokens] = [list(hexOf), list(({ slot }) => slot), list(({ token }) => token)];
  return `INSERT INTO keyval_fence AS seen (digest, slot, name, token, used_at)
SELECT sha256(decode(name, 'hex')), slot, decode(name, 'hex'), token, now()
FROM unnest(${names}::text[], ${slots}::integer[], ${tokens}::numeric[]) AS held (name, slot, token) ORDER BY 1, 2
ON CONFLICT (digest, slot) DO UPDATE SET token = excluded.token, used_at = now() WHERE seen.token <= excluded.token`;
}

function hexOf({ key }: FenceRow): string {
  return Buffer.from(key).toString('hex');
}

/** @internal Returns a text that is equal for two rows only if they have the same primary key. */
export function rowIdOf(row: FenceRow): string {
  return `${hexOf(row)} ${row.slot}`;
}

/**
 * @internal Returns a row for each lock of a group, and for each slot of a permit.
 * @throws KeyvalError KV_USAGE if the fence is malformed, has no full name or has a shared mode.
 */
export function rowsOf(fence: NamedFence): FenceRow[] {
  requireValid(fence);
  const rows = (fence.locks ?? [fence]).flatMap(rowsOfLock);
  if (new Set(rows.map(rowIdOf)).size < rows.length) throw usage('fenced: the fence lists a lock or a slot twice');
  return rows;
}

function rowsOfLock({ fullKey, token, mode, slots = [{ index: NO_SLOT, token }] }: NamedFence): FenceRow[] {
  if (typeof fullKey !== 'string' || fullKey === '') {
    const text = `fenced: fence.fullKey must be the lock's key with its namespace's prefix, got ${describeValue(fullKey)}; pass the lock itself, or copy its fullKey`;
    throw usage(text);
  }
  const key = textToBytes(fullKey);
  if (mode !== undefined && !SOLE_MODES.includes(mode)) {
    const text = `fenced: the lock on ${formatKey(key)} has the mode ${describeValue(mode)}, whose holders cannot fence each other; acquire it in the mode 'exclusive'`;
    throw usage(text);
  }
  if (!Array.isArray(slots) || slots.length === 0 || !slots.every((slot) => Number.isSafeInteger(slot?.index)))
    throw usage('fenced: fence.slots must be a list of { index, token }; pass the permit itself');
  return slots.map(({ index, token }) => {
    requireValid({ key, token });
    return { key, slot: index, token };
  });
}

function requireValid(fence: Fence): void {
  const problem = fenceProblem(fence);
  if (problem !== null) throw usage(`fenced: ${problem}`);
}
