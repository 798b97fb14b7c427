/** Records each partition's committed pub/sub messages from its log, independently of the delivery code (C31). */

import type { Node } from '../../../src/node/node.ts';
import { AtomicKind, AtomicReader } from '../../../src/protocol/atomic-codec.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { ApplyStatus, type PartitionState } from '../../../src/state/partition-state.ts';
import { onNewState } from '../../../src/testing/observers/newest-state.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import { formatRevision, type Ledger, type PartitionLedger, revisionOf } from './ledger.ts';

/** A committed message, or a restart of the partition if `channel` is null. */
export interface LoggedMessage {
  readonly revision: bigint;
  readonly channel: string | null;
  readonly value: string;
  /** True if the message's transaction also changed a key. */
  readonly hasWrites: boolean;
}

const decoder = new TextDecoder();

export class MessageLog extends RunPart {
  /** By partition: the messages and restarts in the order of their revisions. */
  readonly partitions: readonly LoggedMessage[][];
  readonly #ledger: Ledger;
  /** Maps each message's unique text to its revision, or to null if its publisher received an error. */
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

  /** Starts observing a node. Call it after `Ledger.started`, which tells new log entries from repeated ones. */
  started(node: Node): void {
    onNewState(node, (state, id) => {
      const partition = this.#ledger.partitions[id] as PartitionLedger;
      const apply = state.apply.bind(state);
      state.apply = (log, position): void => {
        const before = partition.revision;
        apply(log, position);
        const { revision } = partition;
        if (revision === before || log.kind(position) !== WriteKind.atomic) return;
        // Skip a retried transaction, which reports the revision of its first attempt instead of this entry's.
        if (state.status === ApplyStatus.applied && revisionOf(state.epoch, state.operation) === revision)
          this.#record(id, state, revision);
      };
    });
  }

  #record(id: number, { entry: { data, keyEnd, end } }: PartitionState, revision: bigint): void {
    const messages: { channel: string; value: string }[] = [];
    let hasWrites = false;
    for (const operation = new AtomicReader().reset(data, keyEnd, end); operation.next(); ) {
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

  /** Checks what a publisher was told: the revision of its message, or null if the message had no effect. */
  onReported(value: string, revision: bigint | null): void {
    if ((this.#outcomes.get(value) ?? null) !== revision)
      this.#fail(value, revision === null ? 'was rejected but committed' : `is not at ${formatRevision(revision)}`);
    this.#outcomes.set(value, revision);
  }

  #fail(value: string, text: string): void {
    this.world.fail('C31: wrong publish', `the message '${value.slice(0, 40)}' ${text}`);
  }
}
