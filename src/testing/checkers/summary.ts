/** Computes the statistics of a history, such as operation counts and duration, for the summary table of a report. */

import type { History } from './history/history-reader.ts';
import { type Operation, type OperationKind, operationKinds, spanOf } from './history/operation.ts';

export interface Counts {
  readonly calls: number;
  readonly ok: number;
  readonly fail: number;
  /** The number of operations with an unknown outcome, including those that got no response. */
  readonly unknown: number;
}

export interface Summary extends Counts {
  /** The counts for each operation kind that occurs in the history, in the order of `operationKinds`. */
  readonly byKind: readonly (Counts & { readonly kind: OperationKind })[];
  readonly keys: number;
  readonly clients: number;
  /** The time from the first request to the last recorded timestamp, in nanoseconds. */
  readonly durationNs: number;
  /**
   * The fraction of operations with an unknown outcome, from 0 to 1. The higher it is, the less a passing verdict
   * proves.
   */
  readonly unknownShare: number;
}

export function summarize({ operations }: History): Summary {
  const byKind = Map.groupBy(operations, ({ kind }) => kind);
  const total = countsOf(operations);
  return {
    ...total,
    byKind: operationKinds.filter((kind) => byKind.has(kind)).map((kind) => ({ kind, ...countsOf(byKind.get(kind)) })),
    keys: new Set(operations.map(({ key }) => key).filter((key) => key !== '')).size,
    clients: new Set(operations.map(({ client }) => client)).size,
    durationNs: spanOf(operations),
    unknownShare: total.unknown / total.calls,
  };
}

function countsOf(operations: readonly Operation[] = []): Counts {
  const counts = { calls: operations.length, ok: 0, fail: 0, unknown: 0 };
  for (const { outcome } of operations) counts[outcome]++;
  return counts;
}
