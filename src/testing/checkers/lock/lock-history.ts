/**
 * Indexes the history of one lock for the checks: its operations, its grants in token order, and the acquires with an
 * unknown outcome.
 */

import { usage } from '../../../errors.ts';
import { compareDecimals } from '../history/decimal.ts';
import type { Meta } from '../history/meta.ts';
import type { Operation } from '../history/operation.ts';
import { countWhile, order, PrefixBest } from '../prefix-best.ts';
import { type Grant, type Interval, toGrant } from './grant.ts';

/** The `keepalive` and `close` operations of each session, sorted by invocation time. */
export type SessionEvents = ReadonlyMap<string, readonly Operation[]>;

/**
 * An `acquire` with an unknown outcome. It may have obtained the lock, with a token that the history does not record.
 */
export interface UnknownAcquire {
  readonly acquire: Operation;
  readonly possibly: Interval;
}

export class LockHistory {
  readonly meta: Meta;
  /** The operations on the lock, sorted by invocation time. */
  readonly operations: readonly Operation[];
  /** The grants of the lock, sorted by fencing token. */
  readonly grants: readonly Grant[];
  readonly unknownAcquires: readonly UnknownAcquire[];
  readonly #sessions: SessionEvents;

  /** @throws KeyvalError KV_USAGE if an `acquire` has no lease duration and the history has no default. */
  constructor(operations: readonly Operation[], sessions: SessionEvents, meta: Meta) {
    this.meta = meta;
    this.operations = [...operations].sort((a, b) => order(a.call, b.call));
    this.#sessions = sessions;
    const acquires = this.operations.filter(({ kind }) => kind === 'acquire');
    for (const acquire of acquires) requireLeaseDuration(acquire, meta);
    const granted = acquires.filter(({ certain, accepted }) => certain && accepted === true);
    this.grants = this.#toGrants(granted);
    this.unknownAcquires = toUnknownAcquires(
      acquires.filter(({ outcome }) => outcome === 'unknown'),
      granted,
    );
  }

  #toGrants(granted: Operation[]): Grant[] {
    granted.sort((a, b) => compareDecimals(a.token as string, b.token as string));
    const claims = this.operations.filter(({ kind }) => kind === 'renew' || kind === 'release');
    const own = Map.groupBy(claims, ownerKey);
    return granted.map((acquire, i) => {
      const events = own.get(ownerKey(acquire)) ?? [];
      const all = [...events, ...this.#sessionEvents(acquire, events)].sort((a, b) => order(a.call, b.call));
      return toGrant(acquire, all, granted[i + 1], this.meta);
    });
  }

  /** Returns the keepalives and closes that the holder's session sent between the `acquire` and its first release. */
  #sessionEvents(acquire: Operation, own: readonly Operation[]): readonly Operation[] {
    const events = this.#sessions.get(acquire.session as string) ?? [];
    const end = own.find(({ kind }) => kind === 'release')?.call ?? Number.POSITIVE_INFINITY;
    const countBefore = (moment: number): number => countWhile(events, ({ call }) => call < moment);
    return events.slice(countBefore(acquire.call), countBefore(end));
  }
}

/** Returns a map key that identifies a lock grant by its session and fencing token. */
export function ownerKey({ session, token }: Pick<Operation, 'session' | 'token'>): string {
  return `${token} ${session}`;
}

/**
 * Computes when each `acquire` with an unknown outcome may have held the lock. The interval ends at the first grant
 * that was requested after that `acquire` could no longer take effect.
 */
function toUnknownAcquires(unknown: readonly Operation[], granted: readonly Operation[]): UnknownAcquire[] {
  const later = new PrefixBest(
    granted,
    ({ call }) => -call,
    (a, b) => order(b.ret, a.ret),
  );
  return unknown.map((acquire) => {
    const next = later.before(-acquire.ret);
    return { acquire, possibly: { from: acquire.call, until: next?.ret ?? Number.POSITIVE_INFINITY } };
  });
}

function requireLeaseDuration(acquire: Operation, meta: Meta): void {
  if (acquire.ttl !== undefined || meta.ttlNs !== undefined) return;
  throw usage(`line ${acquire.line}: the acquire has no "ttl"; set it on the acquire or in the "meta" line`);
}
