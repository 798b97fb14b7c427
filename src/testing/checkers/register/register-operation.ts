/**
 * The normalized form of an operation for the linearizability search. Values and versions are replaced by small
 * integers, and every operation kind is expressed as preconditions and effects on the key's state.
 */

import type { Operation } from '../history/operation.ts';

/** The sentinel for a value or version that is not specified. */
export const NONE = -1;

/** The rank of version 0, which means that the key does not exist. */
export const VERSION_ABSENT = 0;

export class RegisterOperation {
  readonly source: Operation;
  /** The operation's index in the key's history, which is sorted by invocation time. */
  index = 0;
  readonly call: number;
  /** The latest time at which the operation can have taken effect. It is usually Infinity if the outcome is unknown. */
  readonly ret: number;
  /** True if the operation definitely took effect. Otherwise a linearization may omit it. */
  readonly certain: boolean;
  /** True if the operation writes or deletes the key's value. */
  changes = false;
  /** True for a blind write, whose effect and response do not depend on the key's previous state. */
  blind = false;
  /**
   * The ID of the value that the key must have before the operation (possibly ABSENT), or NONE if there is no such
   * requirement.
   */
  needs: number = NONE;
  /**
   * The ID of the value that the operation writes (ABSENT for a delete), or NONE if it writes nothing or the value is
   * unknown.
   */
  makes: number = NONE;
  /**
   * True if the key must exist before the operation, with any value. An example is a delete that reported finding the
   * key.
   */
  needsPresence = false;
  /** The rank of the version that a successful compare-and-set expected, or NONE. */
  needsVersion: number = NONE;
  /**
   * True for a failed compare-and-set. `refusedValue` and `refusedVersion` are its conditions (NONE if unused), of
   * which at least one did not hold.
   */
  refused = false;
  refusedValue: number = NONE;
  refusedVersion: number = NONE;
  /**
   * The rank of the version in the response, or NONE. It is the new version for a write, and the observed version
   * otherwise.
   */
  version: number = NONE;
  /** True if the operation changes the TTL of the existing value. */
  renews = false;
  /** The minimum time until the value may expire, in nanoseconds, or Infinity if it never expires. */
  lifetime: number = Number.POSITIVE_INFINITY;
  /** The amount that an `incr` adds. */
  by = 0n;
  /**
   * An ID shared by operations that have an unknown outcome and the same effect, which makes them interchangeable in
   * the search.
   */
  signature = 0;

  constructor(source: Operation, certain: boolean) {
    this.source = source;
    this.certain = certain;
    this.call = source.call;
    this.ret = source.ret;
  }
}
