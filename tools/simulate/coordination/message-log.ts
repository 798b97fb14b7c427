/** Records each partition's committed pub/sub messages from its log, independently of the delivery code (C31). */

import type { Node } from '../../../src/node/node.ts';
import { AtomicKind, AtomicReader } from '../../../src/protocol/atomic-codec.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { ApplyStatus, type PartitionState } from '../../../src/state/partition-state.ts';
import { onNewState } from '../../../src/testing/observers/newest-state.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import { formatRevision, type Ledger, type PartitionLedger, revisionOf } from './ledger.ts';

/** A committed pub/sub message. If `channel` is null, the entry instead marks a restart of the partition. */
export interface LoggedMessage {
  readonly revision: bigint;
  readonly channel: string | null;
  readonly value: string;
  /** True if the message's transaction also changed a key. */
  readonly hasWrites: boolean;
}

const decoder = new TextDecoder();

export class MessageLog extends RunPart {
  /** For each partition, its committed pub/sub messages and its restarts, ordered by revision. */
  readonly partitions: readonly LoggedMessage[][];
  readonly #ledger: Ledger;
  /**
   * Maps each message's unique text to its revision, or to null if its publisher was told that it was not published.
   */
  readonly #outcomes: Map<string, bigint | null> = new Map();

  constructor(load: Workload, ledger: Ledger) {
    super(load);
    this.#ledger = ledger;
    this.partitions = ledger.partitions.map(() => []);
    ledger.listeners.push({
      onVersion: (id, { isRestart, revision }) => {
        if (isRestart) this.partitions[id]?.push({ revision, channel: null, value: '', hasWrites: false });
      },
    });
  }

  /**
   * Starts recording the messages that a node commits. Call it after `Ledger.started`, which detects whether a log
   * entry is new or was already applied by another replica.
   */
  started(node: Node): void {
    onNewState(node, (state, id) => {
      const partition = this.#ledger.partitions[id] as PartitionLedger;
      const apply = state.apply.bind(state);
      state.apply = (log, position): void => {
        const before = partition.revision;
        apply(log, position);
        const { revision } = partition;
        if (revision === before || log.kind(position) !== WriteKind.atomic) return;
        // Record each transaction once. If this log entry is a retry of a transaction that has already committed,
        // `state` reports the revision of the original commit, which differs from this entry's revision.
        if (state.status === ApplyStatus.applied && revisionOf(state.epoch, state.operation) === revision)
          this.#record(id, state, revision);
      };
    });
  }

  #record(id: number, { entry: { data, keyEnd, end } }: PartitionState, revision: bigint): void {
    const messages: { channel: string; value: string }[] = [];
    let hasWrites = false;
    for (const operation = new AtomicReader().reset(data, keyEnd, end); operation.next();) {
      hasWrites ||= operation.kind === AtomicKind.put;
      if (operation.kind !== AtomicKind.publish) continue;
      const channel = decoder.decode(data.subarray(operation.keyStart, operation.keyEnd));
      messages.push({ channel, value: decoder.decode(data.subarray(operation.keyEnd, operation.end)) });
    }
    for (const { channel, value } of messages) {
      if (this.#outcomes.has(value)) this.#fail(value, 'was committed twice, or after it was rejected');
      this.#outcomes.set(value, revision);
      this.partitions[id]?.push({ revision, channel, value, hasWrites });
    }
  }

  /**
   * Checks the result that a publisher received against the log. `revision` is the reported revision of the message, or
   * null if the publisher was told that the message was not published.
   */
  onReported(value: string, revision: bigint | null): void {
    if ((this.#outcomes.get(value) ?? null) !== revision)
      this.#fail(value, revision === null ? 'was rejected but committed' : `is not at ${formatRevision(revision)}`);
    this.#outcomes.set(value, revision);
  }

  #fail(value: string, text: string): void {
    this.world.fail('C31: wrong publish', `the message '${value.slice(0, 40)}' ${text}`);
  }
}
