/** Computes the statistics of a history, such as operation counts and duration, for the summary table of a report. */

import type { History } from './history/history-reader.ts';
import type { Operation, OperationKind } from './history/operation.ts';
import { operationKinds, spanOf } from './history/operation.ts';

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

type Mutable = { -readonly [Field in keyof Counts]: number };

export function summarize({ operations }: History): Summary {
  const counts = new Map<OperationKind, Mutable>(operationKinds.map((kind) => [kind, noCounts()]));
  const keys = new Set<string>();
  const clients = new Set<string>();
  const total = noCounts();
  for (const operation of operations) {
    add(counts.get(operation.kind) as Mutable, operation);
    add(total, operation);
    if (operation.key !== '') keys.add(operation.key);
    clients.add(operation.client);
  }
  return {
    ...total,
    byKind: [...counts].filter(([, { calls }]) => calls > 0).map(([kind, count]) => ({ kind, ...count })),
    keys: keys.size,
    clients: clients.size,
    durationNs: spanOf(operations),
    unknownShare: total.unknown / total.calls,
  };
}

function noCounts(): Mutable {
  return { calls: 0, ok: 0, fail: 0, unknown: 0 };
}

function add(counts: Mutable, { outcome }: Operation): void {
  counts.calls++;
  counts[outcome]++;
}
