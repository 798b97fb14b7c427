/**
 * Runs a batch of reads and plain SETs on this node's replica, which saves its read from the primary (X25). The replica
 * may be outdated, so the commit checks the revision of each key that was read, as it does after any other read.
 */
import { ABSENT, Attempt, type ReadEntry } from '../../client/transactions/attempt.ts';
import { revisionCheck, type Step } from '../../client/transactions/operations.ts';
import { KeyvalError } from '../../errors.ts';
import { type ReplicaReader, replicaReaderOf } from '../../gateway/local-reads.ts';
import type { Node } from '../../node/node.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { OutageError, replyOfError } from '../errors.ts';
import type { LargeValues } from './large-values.ts';
import { bytesOf, inScratch, type NativeKeys } from './native-keys.ts';
import { NO_TTL, stepOfChange } from './overlay.ts';
import type { Pacer } from './pacer.ts';
import { Run, type Source } from './run.ts';
import type { Scheduler } from './scheduler.ts';
import type { Outcome, Unit } from './unit.ts';

/**
 * The most that a run may read. It is the limit of one native GET, because these runs neither reserve memory nor wait
 * for the pacer.
 */
const READ_BYTES_MAX: number = INLINE_VALUE_BYTES_MAX;
const SKIPPED_BATCHES_MAX = 256;

/**
 * The keys of a replica, without their TTLs. The values are not copied, so they are valid only until the next write.
 */
class ReplicaSource implements Source {
  readonly keys: readonly string[];
  readonly entries: Map<string, ReadEntry> = new Map();
  readonly #read: ReplicaReader;
  #bytes = 0;

  constructor(read: ReplicaReader, keys: readonly string[]) {
    this.#read = read;
    this.keys = keys;
  }

  covers(): boolean {
    return true;
  }

  /**
   * Returns a key's entry, which it reads from the replica on first use.
   * @throws KeyvalError KV_TOO_LARGE if the run has read too much.
   */
  entryOf(key: string): ReadEntry {
    const entry = this.entries.get(key) ?? this.#find(key);
    this.entries.set(key, entry);
    return entry;
  }

  #find(key: string): ReadEntry {
    const found = this.#read(inScratch(key), key.length);
    if (found === null) return ABSENT;
    const { revision, value } = found;
    const size = value.length;
    this.#bytes += size;
    if (this.#bytes > READ_BYTES_MAX) throw new KeyvalError('KV_TOO_LARGE', 'the values must be read from the primary');
    return { revision, value, size, deadlineMs: null, ttlMs: NO_TTL };
  }
}

export class ReplicaRuns {
  readonly #node: Node;
  readonly #keys: NativeKeys;
  readonly #pacer: Pacer;
  readonly #large: LargeValues;
  /** For each connection, how many more batches skip the replica (`left`), and how many will after another failure. */
  readonly #backoffs: WeakMap<Scheduler, { next: number; left: number }> = new WeakMap();

  constructor(node: Node, keys: NativeKeys, pacer: Pacer, large: LargeValues) {
    this.#node = node;
    this.#keys = keys;
    this.#pacer = pacer;
    this.#large = large;
  }

  /**
   * Returns the outcomes of the leading units that fit, or null, without any effect, if the units need a read.
   * @throws KeyvalError if the commit meets an outage.
   */
  async run(units: readonly Unit[], keys: readonly string[]): Promise<Outcome[] | null> {
    const read = replicaReaderOf(this.#node, bytesOf(keys[0] as string));
    if (read === null) return null;
    const scheduler = (units[0] as Unit).scheduler as Scheduler;
    const backoff = this.#backoffs.get(scheduler);
    if (backoff !== undefined && backoff.left > 0) {
      backoff.left -= 1;
      return null;
    }
    try {
      const outcomes = await this.#runOn(new ReplicaSource(read, keys), units);
      if (backoff !== undefined) backoff.next >>= 1;
      return outcomes;
    } catch (error) {
      if (!(error instanceof KeyvalError) || replyOfError(error) instanceof OutageError) throw error;
      // A failed commit costs more than a read, and a backup often lacks a connection's latest writes.
      const left = backoff?.next ?? 0;
      this.#backoffs.set(scheduler, { left, next: Math.min(4 * left + 4, SKIPPED_BATCHES_MAX) });
      return null;
    }
  }

  async #runOn(source: ReplicaSource, units: readonly Unit[]): Promise<Outcome[] | null> {
    const run = new Run(source, this.#node.context.ports.clock);
    this.#pacer.charge(() => run.execute(units));
    if (run.changes.size === 0) return null;
    for (const usesTtl of run.used.values()) if (usesTtl) return null;
    const steps: Step[] = [];
    for (const [key, { revision }] of source.entries) steps.push(revisionCheck(key, revision));
    for (const [key, change] of run.changes) steps.push(stepOfChange(key, change));
    const { revision } = await new Attempt(this.#keys.client.transactionParts(), null).commit(steps, []);
    for (const [key, change] of run.changes) this.#large.onCommitted(key, change, revision);
    return run.outcomes;
  }
}
