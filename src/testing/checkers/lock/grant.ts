/**
 * Computes two time intervals for each grant of a lock in a history.
 *
 * The lock is definitely held (`surely`) from the response to the `acquire` until the holder sends a release or close,
 * or its lease expires. The lease counts from when the holder sent the `acquire` or the last acknowledged renewal (L4).
 *
 * The lock is possibly held (`possibly`) from when the `acquire` was sent until a release, a close or the next grant is
 * acknowledged. Lease expiry does not end this interval, because a failover restarts the lease (L3).
 */

import { type Meta, shortestRealDuration } from '../history/meta.ts';
import type { Operation } from '../history/operation.ts';

export interface Interval {
  readonly from: number;
  readonly until: number;
}

export interface Grant {
  readonly acquire: Operation;
  readonly session: string;
  readonly token: string;
  readonly surely: Interval;
  readonly possibly: Interval;
  /** The last operation that extended the lease, or null if there was none. It is used only in reports. */
  readonly renewal: Operation | null;
  readonly end: Operation | null;
}

/**
 * Builds the grant for a successful `acquire`.
 * @param events The grant's renewals and releases and its session's keepalives and closes, sorted by invocation time.
 * @param next The `acquire` that was granted the next higher token, if any.
 */
export function toGrant(
  acquire: Operation,
  events: readonly Operation[],
  next: Operation | undefined,
  meta: Meta,
): Grant {
  const [until, renewal] = leaseEnd(acquire, events, meta);
  const end = events.find((event) => isAcknowledgedEnd(event, acquire)) ?? null;
  return {
    acquire,
    session: acquire.session as string,
    token: acquire.token as string,
    surely: { from: acquire.ret, until },
    possibly: {
      from: acquire.call,
      until: Math.min(end?.ret ?? Number.POSITIVE_INFINITY, next?.ret ?? Number.POSITIVE_INFINITY),
    },
    renewal,
    end,
  };
}

/**
 * Returns the time until which the holder may rely on its lock, and the last renewal that extended the lease, if any.
 */
function leaseEnd(acquire: Operation, events: readonly Operation[], meta: Meta): [until: number, by: Operation | null] {
  const ttl = acquire.ttl ?? meta.ttlNs ?? 0;
  let until = acquire.call + shortestRealDuration(meta, ttl);
  let by: Operation | null = null;
  for (const event of events) {
    if (isGivingUp(event)) return [Math.min(until, event.call), by];
    if (!isRenewal(event, until)) continue;
    const prolonged = event.call + shortestRealDuration(meta, event.ttl ?? ttl);
    if (prolonged > until) [until, by] = [prolonged, event];
  }
  return [until, by];
}

/**
 * Returns true if the holder must stop relying on the lock after this operation: a release or close with any outcome,
 * or a rejected renewal.
 */
function isGivingUp({ kind, certain, accepted }: Operation): boolean {
  return kind === 'release' || kind === 'close' || (kind === 'renew' && certain && accepted === false);
}

/**
 * Returns true if the operation extended a lease that was valid until `until`. An accepted `renew` always does. A
 * `keepalive` does not identify a lock, so it counts only if it was acknowledged before the lease expired.
 */
function isRenewal({ kind, certain, accepted, ret }: Operation, until: number): boolean {
  return certain && accepted === true && (kind === 'renew' || (kind === 'keepalive' && ret <= until));
}

function isAcknowledgedEnd({ kind, certain, accepted, call }: Operation, acquire: Operation): boolean {
  if (!certain || accepted !== true) return false;
  return kind === 'release' || (kind === 'close' && call >= acquire.ret);
}
