/**
 * Extracts the lock grants from a history, sorted by fencing token for each lock, together with the release or loss
 * that ended each grant.
 */
import type { Operation } from '../../../src/testing/checkers/index.ts';
import { partsOf } from './hot-keys.ts';

export interface LockGrant {
  readonly acquire: Operation;
  readonly token: bigint;
  /** The name of the lock holder. For example, `p2.5/3` is loop 3 of client 2, after that client's fifth start. */
  readonly owner: string;
  /** The operation that records the release or the loss of the lock, or null if there is none. */
  readonly end: Operation | null;
}

/** The acquisitions of each lock. The map's key is the lock's number, such as 3 for `chaos:lock:{3}`. */
export type Grants = ReadonlyMap<number, readonly LockGrant[]>;

export function grantsIn(operations: readonly Operation[]): Grants {
  const ends = endsIn(operations);
  const all = operations
    .filter(({ kind, accepted, key }) => kind === 'acquire' && accepted === true && partsOf(key) !== null)
    .map((acquire): LockGrant => {
      const end = ends.get(endKey(acquire)) ?? null;
      return { acquire, token: BigInt(acquire.token as string), owner: acquire.session as string, end };
    });
  const grants = Map.groupBy(all, ({ acquire }) => partsOf(acquire.key)?.tag as number);
  for (const list of grants.values()) list.sort((a, b) => (a.token < b.token ? -1 : 1));
  return grants;
}

function endKey({ key, session, token }: Operation): string {
  return `${key} ${session} ${token}`;
}

/** Maps each lock grant to the earliest release that the history records for it. */
function endsIn(operations: readonly Operation[]): ReadonlyMap<string, Operation> {
  // In a Map, the last entry of a key wins, so the earliest release must come last.
  const releases = operations.filter(({ kind }) => kind === 'release').sort((a, b) => a.call - b.call);
  return new Map(releases.reverse().map((release) => [endKey(release), release]));
}

/** Returns the process part of a lock holder's name: `p2.5/3` (client 2, start 5, loop 3) becomes `p2.5`. */
export function lifeOf(owner: string): string {
  return owner.split('/')[0] as string;
}

/** Removes the start count from a lock holder's name: `p2.5/3` (client 2, start 5, loop 3) becomes `p2/3`. */
export function loopOf(owner: string): string {
  return owner.replace(/\.\d+/, '');
}
