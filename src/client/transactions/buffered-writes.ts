/** Combines the writes of a transaction's callback to one key, because a commit changes each key only once (C1, C44). */
import { AtomicKind } from '../../protocol/atomic-codec.ts';
import type { Attempt } from './attempt.ts';
import type { Step } from './operations.ts';

export interface BufferedWrite extends Step {
  /** Set for a put that retains the TTL of an earlier `expire`, which has no effect on a missing key. */
  readonly hasTtlIfKeyExists?: boolean;
}

/** Returns the one write that has the effect of `earlier` followed by `later`. */
export function combineWrites(earlier: BufferedWrite | undefined, later: Step): BufferedWrite {
  if (earlier === undefined) return later;
  if (later.kind === AtomicKind.expire) {
    if (earlier.kind === AtomicKind.remove) return earlier;
    return earlier.kind === AtomicKind.expire ? later : { ...later, kind: AtomicKind.put, argument: earlier.argument };
  }
  if (later.kind !== AtomicKind.putKeepingTtl || earlier.kind === AtomicKind.putKeepingTtl) return later;
  const hasTtlIfKeyExists = earlier.hasTtlIfKeyExists ?? (earlier.kind === AtomicKind.expire && earlier.ttlMs !== 0);
  return { ...later, kind: AtomicKind.put, ttlMs: earlier.ttlMs, hasTtlIfKeyExists };
}

/** Returns the TTL that a put or an `expire` sets, or 0 for none. With `hasTtlIfKeyExists`, the key must have been read. */
export function ttlOf({ key, ttlMs, hasTtlIfKeyExists }: BufferedWrite, attempt: Attempt): number {
  return hasTtlIfKeyExists && attempt.revisionOf(key) === 0n ? 0 : ttlMs;
}

/** Commits `writes`, after reading the keys whose new TTL depends on whether they exist. */
export async function commitWrites(attempt: Attempt, writes: readonly BufferedWrite[]): Promise<unknown> {
  const keys = writes.filter((write) => write.hasTtlIfKeyExists).map(({ key }) => key);
  if (keys.length === 0) return await attempt.commit(writes, []);
  await attempt.readEntries(keys);
  const steps = writes.map((write) => ({ ...write, ttlMs: ttlOf(write, attempt) }));
  return await attempt.commit(steps, []);
}
