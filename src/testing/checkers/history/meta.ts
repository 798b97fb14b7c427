/**
 * Parses the optional `meta` line of a history, which specifies assumptions such as clock skew and initial values. The
 * line may appear anywhere in the file.
 */

import {
  asFields,
  durationField,
  type Fields,
  flagField,
  integerField,
  LineError,
  optional,
  textField,
} from './fields.ts';

export const FORMAT = 'kvh/1';

export interface Meta {
  /**
   * The default lease duration for `acquire` operations, in nanoseconds. If undefined, each `acquire` must specify its
   * own.
   */
  readonly ttlNs: number | undefined;
  /** The maximum clock drift, in parts per million. Defaults to 0. */
  readonly driftPpm: number;
  /** The maximum difference between the clocks of two clients, in nanoseconds. Defaults to 0. */
  readonly skewNs: number;
  /**
   * The time after its invocation within which a request with an unknown outcome may still take effect, in nanoseconds.
   * Defaults to Infinity.
   */
  readonly lateNs: number;
  /** True if an `acquire` may be rejected even though the lock is free. Defaults to false. */
  readonly denyFree: boolean;
  /** The initial value of each key. Keys that are not listed did not exist at the start. */
  readonly initial: ReadonlyMap<string, string>;
}

export const defaultMeta: Meta = parseMeta({ fmt: FORMAT });

/**
 * Parses a `meta` line and fills in defaults.
 * @throws LineError if the format is not kvh/1 or a field is invalid.
 */
export function parseMeta(json: Fields): Meta {
  if (json.fmt !== FORMAT)
    throw new LineError(`"fmt" is ${JSON.stringify(json.fmt)}; the only supported format is ${FORMAT}`);
  return {
    ttlNs: optional(durationField, json, 'ttl'),
    driftPpm: driftField(json) ?? 0,
    skewNs: optional(durationField, json, 'skew') ?? 0,
    lateNs: optional(durationField, json, 'late') ?? Number.POSITIVE_INFINITY,
    denyFree: optional(flagField, json, 'denyFree') ?? false,
    initial: parseInitial(json.init),
  };
}

/**
 * Returns the shortest real time that `durationNs` on another machine's clock can take, given the maximum clock drift.
 */
export function shortestRealDuration(meta: Meta, durationNs: number): number {
  return Math.floor(durationNs * (1 - meta.driftPpm / 1e6));
}

function driftField(json: Fields): number | undefined {
  const ppm = optional(integerField, json, 'driftPpm');
  if (ppm !== undefined && (ppm < 0 || ppm >= 1e6)) throw new LineError('"driftPpm" must be from 0 to 999999');
  return ppm;
}

function parseInitial(json: unknown): ReadonlyMap<string, string> {
  const fields = json === undefined ? {} : asFields(json, '"init"');
  return new Map(Object.keys(fields).map((key) => [key, textField(fields, key)]));
}
