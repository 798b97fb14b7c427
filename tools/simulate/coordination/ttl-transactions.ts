/**
 * Runs transactions that read, retain and change the TTL of one key, and checks each commit against a model (C44). The
 * ledger does not record deadlines, so this check reads the key itself after every log entry.
 */

import type { Transaction, TransactionEntry } from '../../../src/client/transactions/transaction.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import { GROUPS, type KeyGroup } from './keys.ts';
import { formatValue, type Ledger, revisionOf, textAt } from './ledger.ts';

/** The keys have the tag of the first group, and are outside the watched prefix. Each commit writes its ID to `MARKER`. */
const KEY = 'ttl/{a}/key';
const MARKER = 'ttl/{a}/marker';
const THINK_MS = { least: 50, most: 1500 } as const;
const TTL_MS = { least: 200, most: 20_000 } as const;
const KINDS = ['put', 'keep', 'keep', 'expire', 'expire', 'expire', 'delete'] as const;

/** A `ttlMs` of 0 means no TTL. */
type Write = { readonly kind: (typeof KINDS)[number]; readonly ttlMs: number };
/** A key, or null if it is missing. A `deadlineMs` of 0 means no TTL. */
type State = { readonly text: string; readonly revision: bigint; readonly deadlineMs: number } | null;

/** One run of a callback. */
interface Run {
  readonly id: string;
  readonly writes: readonly Write[];
  /** The states that `getEntry` may have read, or null if the run did not call it. */
  read: readonly State[] | null;
}

export class TtlTransactions extends RunPart {
  readonly #runs: Map<string, Run> = new Map();
  /** Every committed state of the key. */
  readonly #states: State[] = [null];

  constructor(load: Workload, ledger: Ledger) {
    super(load);
    const { id } = ledger.of((GROUPS[0] as KeyGroup).marker);
    let hasRestarted = false;
    ledger.listeners.push({
      onVersion: (partition, { isRestart }) => {
        hasRestarted ||= partition === id && isRestart;
      },
      onEntry: (partition, state) => {
        if (partition !== id) return;
        const [before = null, after] = [this.#states.at(-1), stateOf(state, KEY)];
        if (!hasRestarted) this.#checkEntry(state, before, after);
        hasRestarted = false;
        if (!isSame(before, after)) this.#states.push(after);
      },
    });
  }

  start(side: SideClient): void {
    side.repeat('TTL transactions', async () => {
      await side.attempt(
        'ttlTransaction',
        side.client.transaction((tx) => this.#run(side, tx)),
      );
      await side.sleep(spread(side.random, THINK_MS.least, THINK_MS.most));
      return true;
    });
  }

  async #run(side: SideClient, tx: Transaction): Promise<void> {
    const { random } = side;
    const writes = Array.from({ length: 1 + random.below(3) }, () => ({
      kind: pick(random, KINDS),
      ttlMs: chance(random, 0.2) ? 0 : Math.round(spread(random, TTL_MS.least, TTL_MS.most)),
    }));
    const run: Run = { id: `r${this.#runs.size}`, writes, read: null };
    this.#runs.set(run.id, run);
    if (chance(random, 0.5)) {
      const from = this.#states.length - 1;
      const entry = await tx.getEntry(KEY);
      run.read = this.#states.slice(from).filter((state) => matches(entry, state));
      if (run.read.length === 0) this.#fail('wrong read', run, `read ${formatValue(entry)}`);
      await side.sleep(spread(random, 1, 600));
    }
    tx.put(MARKER, run.id);
    for (const { kind, ttlMs } of writes) {
      const limitMs = ttlMs === 0 ? Number.POSITIVE_INFINITY : ttlMs;
      if (kind === 'delete') tx.delete(KEY);
      else if (kind === 'expire') tx.expire(KEY, limitMs);
      else tx.put(KEY, run.id, kind === 'keep' ? { keepTtl: true } : { ttlMs: limitMs });
    }
  }

  #checkEntry(state: PartitionState, before: State, after: State): void {
    const revision = revisionOf(state.appliedEpoch, state.appliedOperation);
    const marker = stateOf(state, MARKER);
    const run = marker?.revision === revision ? this.#runs.get(marker.text) : undefined;
    const change = (): string => `turned ${formatValue(before)} into ${formatValue(after)}`;
    if (run === undefined) {
      // Only a key with a TTL can expire or be evicted.
      if (!isSame(before, after) && (after !== null || before?.deadlineMs === 0))
        this.world.fail('C44: TTL changed without a commit', `an unrelated entry ${change()}`);
      return;
    }
    this.counters.count('ttlTransactions');
    if (run.read?.every((read) => !isSame(read, before)))
      this.#fail('outdated TTL', run, `read one of ${formatValue(run.read)}, but ${change()}`);
    if (!isSame(replay(run, before, revision, state.entry.timeMs), after)) this.#fail('wrong commit', run, change());
  }

  #fail(rule: string, { id, writes }: Run, text: string): void {
    this.world.fail(`C44: ${rule}`, `transaction ${id} ${formatValue(writes)} ${text}`);
  }
}

/** Returns the state after applying the writes of a run one by one. */
function replay({ id, writes }: Run, before: State, revision: bigint, timeMs: number): State {
  let state = before;
  for (const { kind, ttlMs } of writes) {
    const deadlineMs = ttlMs === 0 ? 0 : timeMs + ttlMs;
    if (kind === 'delete') state = null;
    else if (kind === 'expire') state &&= { text: state.text, revision: state.revision, deadlineMs };
    else state = { text: id, revision, deadlineMs: kind === 'keep' ? (state?.deadlineMs ?? 0) : deadlineMs };
  }
  return state;
}

function stateOf({ keys }: PartitionState, key: string): State {
  const slot = keys.find(Buffer.from(key), 0, key.length);
  if (slot < 0) return null;
  const revision = revisionOf(keys.epoch(slot), keys.operation(slot));
  return { text: textAt(keys, slot), revision, deadlineMs: keys.deadlineMs(slot) };
}

function isSame(one: State, other: State): boolean {
  return one?.text === other?.text && one?.revision === other?.revision && one?.deadlineMs === other?.deadlineMs;
}

function matches(entry: TransactionEntry<string> | null, state: State): boolean {
  if (entry === null || state === null) return entry === state;
  const hasSameTtl = (entry.ttlMs === null) === (state.deadlineMs === 0);
  return entry.value === state.text && entry.revision === state.revision && hasSameTtl;
}
