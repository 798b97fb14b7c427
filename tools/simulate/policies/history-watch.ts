/**
 * Checks the histories of keys against a model of their committed states (Q9 to Q12). The model follows the replica that
 * applies each entry first, and the observer checks that all other replicas have the same records (R16).
 *
 * - If a write changes a key that had a history when the write was appended, the newest record is the previous state.
 * - A key's records are its last saved states, with their values and without a hole. Only expiry may remove another.
 * - A key retains one more record than its policy's `history`, and each entry removes up to four beyond that.
 * - From cluster version 10, it retains another, equal states share a record, and a record of an absence names its kind.
 * - The times of a key's records never decrease.
 */
import { crc32 } from 'node:zlib';
import type { Policy } from '../../../src/base/policies.ts';
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import type { KeyTable } from '../../../src/keyspace/key-table.ts';
import type { Node } from '../../../src/node/node.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import { SAVE_KEY } from '../../../src/state/operations/save-version.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import { onNewPrimary, onNewState } from '../../../src/testing/observers/newest-state.ts';
import { formatRevision, revisionOf } from '../coordination/ledger.ts';
import { type RunContext, RunPart } from '../scenario/run-part.ts';
import { keyAt, policyOf, RECORD_PREFIX, readRecordName } from './names.ts';

const RULE = 'Q12: wrong history';
const REMOVALS_MAX = 4;
const decoder = new TextDecoder();
const encoder = new TextEncoder();
const RECORD_BYTES: Uint8Array = encoder.encode(RECORD_PREFIX);

/** A key's state as a history sees it. A key that is absent, ephemeral or has a TTL has the revision 0. */
interface KeyState {
  readonly revision: bigint;
  readonly valueHash: number;
}

const stateWithoutValue = (kind: string): KeyState => ({ revision: 0n, valueHash: crc32(kind) });
const ABSENT: KeyState = stateWithoutValue('absent');
const EXPIRING: KeyState = stateWithoutValue('ttl');
/** What format 1 saves for either. */
const UNKNOWN: KeyState = stateWithoutValue('');

interface Saved extends KeyState {
  /** The revision of the entry that saved the state. */
  readonly savedAt: bigint;
  readonly deadlineMs: number;
  /** The Unix time in the record's name. */
  readonly timeMs: number;
}

interface Model {
  /** The revision of the last entry that any replica has applied. */
  revision: bigint;
  isAfterSave: boolean;
  readonly states: Map<string, KeyState>;
  /** The records that each key must have, oldest first. */
  readonly saved: Map<string, Saved[]>;
  /** The cluster map that the primary had when it appended each entry that is not applied yet. */
  readonly maps: Map<bigint, ClusterMap | null>;
}

export class HistoryWatch extends RunPart<RunContext> {
  readonly #prefixes: readonly string[];
  readonly #models: readonly Model[];

  /** @param prefixes All prefixes that may get a history. */
  constructor(load: RunContext, prefixes: readonly string[]) {
    super(load);
    this.#prefixes = prefixes;
    this.#models = Array.from({ length: this.cluster.settings.partitions }, () => ({
      revision: 0n,
      isAfterSave: false,
      states: new Map(),
      saved: new Map(),
      maps: new Map(),
    }));
  }

  started(node: Node): void {
    onNewPrimary(node, ({ id, primary, log }) => {
      const append = primary.append.bind(primary);
      primary.append = (...entry): number => {
        const position = append(...entry);
        const revision = revisionOf(log.epoch(position), log.operation(position));
        this.#models[id]?.maps.set(revision, node.clusterMap);
        return position;
      };
    });
    onNewState(node, (state, id) => this.#watch(node, state, this.#models[id] as Model));
  }

  /** Compares all records of each replica that has applied every entry with the model. */
  compareAll(): void {
    for (const replica of this.cluster.seats.flatMap(({ node }) => node?.context.replicas ?? [])) {
      const model = replica && this.#models[replica.id];
      if (!model || replica.state.appliedRevision !== model.revision) continue;
      const all = recordsIn(replica.state.keys, RECORD_BYTES);
      for (const key of new Set([...all.keys(), ...model.saved.keys()]))
        this.#compare(model, key, all.get(key) ?? [], replica.state);
    }
  }

  #watch(node: Node, state: PartitionState, model: Model): void {
    const changed = new Set<string>();
    state.keyListeners.add((_, bytes, start, end) => changed.add(decoder.decode(bytes.subarray(start, end))));
    const apply = state.apply.bind(state);
    state.apply = (log, position): void => {
      const revision = revisionOf(log.epoch(position), log.operation(position));
      // A stopping node applies uncommitted entries to save them in its rescue file (S31).
      const isFirst = revision > model.revision && !node.dataPlane.durability.orderlyStop.isFinishing;
      if (isFirst && state.appliedRevision !== model.revision) this.#restart(model, state.keys);
      changed.clear();
      apply(log, position);
      if (isFirst) this.#onApplied(model, state, changed);
    };
  }

  /** Continues from the keys of a partition that has restarted empty or from a store, and may have lost writes. */
  #restart(model: Model, keys: KeyTable): void {
    model.isAfterSave = false;
    model.states.clear();
    model.saved.clear();
    for (let slot = keys.next(0); slot >= 0; slot = keys.next(slot + 1))
      model.states.set(keyAt(keys, slot), stateAt(keys, slot));
    for (const [key, records] of recordsIn(keys, RECORD_BYTES)) model.saved.set(key, records);
  }

  #onApplied(model: Model, state: PartitionState, changed: ReadonlySet<string>): void {
    const { kind, data, body, end } = state.entry;
    model.revision = state.appliedRevision;
    const { policies = [], settings } = model.maps.get(model.revision) ?? {};
    const isFormat2 = (settings?.clusterVersion ?? 0) >= 10;
    model.maps.delete(model.revision);
    if (model.isAfterSave && kind === EntryKind.barrier) this.counters.count('savesWithoutWrites');
    model.isAfterSave = kind === EntryKind.saveVersion;
    if (model.isAfterSave)
      this.#onSave(model, decoder.decode(data.subarray(body + SAVE_KEY, end)), state, policies, isFormat2);
    for (const key of changed) {
      if (kind === EntryKind.expireKey) this.#onExpired(model, key, state);
      if (this.#prefixes.some((prefix) => key.startsWith(prefix))) this.#onChanged(model, key, state, policies);
    }
  }

  #onSave(model: Model, key: string, state: PartitionState, policies: readonly Policy[], isFormat2: boolean): void {
    const { history, historyTtlMs = 0 } = policyOf(policies, 'history', key) ?? {};
    if (typeof history !== 'number') return this.world.fail(RULE, `'${key}' was saved, although it has no history`);
    const actual = model.states.get(key) ?? ABSENT;
    const current = actual.revision === 0n && !isFormat2 ? UNKNOWN : actual;
    const records = recordsIn(state.keys, encoder.encode(`${RECORD_PREFIX}${key}\0`)).get(key) ?? [];
    const before = model.saved.get(key) ?? [];
    // An absence need not be recorded yet. If the write ends it, `#onChanged` demands its record.
    if (current.revision !== 0n || records.at(-1)?.savedAt === model.revision) {
      const newest = before.at(-1);
      const isReplaced = isFormat2
        ? newest?.valueHash === current.valueHash && (newest.revision === 0n) === (current.revision === 0n)
        : newest?.revision === current.revision;
      const earlier = isReplaced ? before.slice(0, -1) : before;
      const saved = { ...current, savedAt: model.revision, deadlineMs: state.appliedTimeMs + historyTtlMs };
      const length = Math.max(history + (isFormat2 ? 2 : 1), before.length + 1 - REMOVALS_MAX);
      const previousMs = before.at(-1)?.timeMs ?? 0;
      const { timeMs = previousMs } = records.at(-1) ?? {};
      if (timeMs < previousMs)
        this.world.fail('Q12: time decreases', `a record of '${key}' has the time ${timeMs}, after ${previousMs}`);
      model.saved.set(key, [...earlier, { ...saved, timeMs }].slice(-length));
      this.counters.count('versionsSaved');
    }
    this.#compare(model, key, records, state);
  }

  #onExpired(model: Model, name: string, { appliedTimeMs }: PartitionState): void {
    const record = readRecordName(name);
    if (record === null) return;
    const isExpired = ({ savedAt, deadlineMs }: Saved): boolean =>
      savedAt === record.savedAt && deadlineMs <= appliedTimeMs;
    model.saved.set(record.key, model.saved.get(record.key)?.filter((saved) => !isExpired(saved)) ?? []);
    this.counters.count('versionsExpired');
  }

  #onChanged(model: Model, key: string, { keys }: PartitionState, policies: readonly Policy[]): void {
    const bytes = encoder.encode(key);
    const previous = model.states.get(key) ?? ABSENT;
    const current = stateAt(keys, keys.find(bytes, 0, bytes.length));
    model.states.set(key, current);
    if (current.revision === previous.revision || policyOf(policies, 'history', key) === undefined) return;
    const newest = model.saved.get(key)?.at(-1);
    if (newest?.revision === previous.revision && newest.savedAt >> 32n === model.revision >> 32n) return;
    const change = `entry ${formatRevision(model.revision)} replaced revision ${formatRevision(previous.revision)}`;
    this.world.fail(
      'Q9: change not recorded',
      `${change} of '${key}', whose records are ${textOf(model.saved.get(key))}`,
    );
  }

  #compare({ saved }: Model, key: string, records: readonly Saved[], state: PartitionState): void {
    const [actual, expected] = [textOf(records), textOf(saved.get(key))];
    const when = `at ${formatRevision(state.appliedRevision)}`;
    if (actual !== expected)
      this.world.fail(RULE, `${when}, '${key}' has the records ${actual} instead of ${expected}`);
  }
}

function stateAt(keys: KeyTable, slot: number): KeyState {
  if (slot < 0) return ABSENT;
  if (keys.deadlineMs(slot) !== 0 || keys.isEphemeral(slot)) return EXPIRING;
  return { revision: revisionOf(keys.epoch(slot), keys.operation(slot)), valueHash: valueHashAt(keys, slot) };
}

function valueHashAt(keys: KeyTable, slot: number): number {
  const start = keys.valueOffset(slot);
  return crc32(keys.valueChunk(slot).subarray(start, start + keys.valueLength(slot)));
}

/** Returns the records whose names start with `prefix`, by their key and oldest first. It does not use the key order. */
function recordsIn(keys: KeyTable, prefix: Uint8Array): Map<string, Saved[]> {
  const records: (Saved & { readonly key: string })[] = [];
  for (let slot = keys.next(0); slot >= 0; slot = keys.next(slot + 1)) {
    const name = keys.keyStartsWith(slot, prefix, 0, prefix.length) ? readRecordName(keyAt(keys, slot)) : null;
    if (name !== null) records.push({ ...name, valueHash: valueHashAt(keys, slot), deadlineMs: keys.deadlineMs(slot) });
  }
  records.sort((one, other) => Number(one.savedAt - other.savedAt));
  return Map.groupBy(records, ({ key }) => key);
}

function textOf(records: readonly Saved[] = []): string {
  const texts = records.map(
    ({ revision, savedAt, valueHash, deadlineMs }) =>
      `${formatRevision(revision)} (saved at ${formatRevision(savedAt)} until ${deadlineMs}, value ${valueHash})`,
  );
  return `[${texts.join(', ')}]`;
}
