/** Implements `keyval rollback --at`, which gives each key the state in its first record after that time. */
import { startsWith } from '../../base/bytes.ts';
import { type Absence, absenceOf, recordPrefixOf } from '../../base/history-keys.ts';
import { type HistoryRules, isRecording } from '../../base/policies.ts';
import { PrefixMatcher } from '../../base/prefix-matcher.ts';
import { type Purge, parsePurgeName, purgeNameOf } from '../../base/purges.ts';
import { keyText } from '../../client/input/key-buffer.ts';
import { haveSameValue } from '../../client/requests/history.ts';
import { awaitAllWrites } from '../../client/requests/many-keys.ts';
import type { KeyvalError } from '../../errors.ts';
import { OmitFlag } from '../../protocol/client-codec.ts';
import type { BytesClient } from '../shared/connection.ts';
import { quoted } from '../shared/key.ts';
import { durationText } from '../shared/table.ts';
import { exactTimeText } from '../shared/time.ts';
import type { ListedKey, ListedRecord } from './listed-keys.ts';
import type { HistoryPolicy, SelectedPolicy, Selection } from './selection.ts';

/** The number of keys with requests in flight. Each can hold two values that are not large. */
const KEYS_PER_BATCH = 250;

export const SKIP_REASONS = {
  truncated:
    'its history may no longer reach back to that time; look for the version with keyval history, and use --to',
  purged:
    'its history, or that of a prefix, was purged after that time; check the key, and write the right value or use --to',
  changed: 'it has changed during the rollback',
  ephemeral: 'it is now ephemeral',
  expiring: 'its value has a TTL and is therefore not in the history; --force overwrites it',
  'had-ttl': 'it had a TTL at that time or later, and the history does not save such values; --force deletes it',
  'maybe-ttl':
    'it was absent or had a TTL, and a version in the format of 0.5.0 does not say which; --force deletes it',
} as const;

/**
 * The outcome of the rollback for one key. Only `restore` and `delete` write to the key. `unrecorded` means that the key
 * has no history, and `temporary` means that it has a TTL or is ephemeral.
 */
export type Step = { readonly key: Uint8Array } & (
  | { readonly action: 'unchanged' | 'unrecorded' | 'temporary' }
  | { readonly action: 'restore' | 'delete'; readonly revision: bigint }
  | { readonly action: 'skip'; readonly reason: keyof typeof SKIP_REASONS }
);

export interface RollbackPlan {
  readonly selection: Selection;
  readonly atMs: number;
  /** Sorted by prefix. */
  readonly policies: readonly SelectedPolicy[];
  readonly isDryRun: boolean;
  /** True to overwrite the keys that have a TTL, to delete those that had one, and to restore those under purged prefixes. */
  readonly isForced: boolean;
  /** By `keyText`, the keys that are known to be ephemeral. Only a dry run needs them, because it tries no write. */
  readonly ephemeralKeys: ReadonlySet<string>;
}

/** Returns the earliest time since which the rules guarantee that no change lacks its record. */
function completeSinceMs({ historySinceMs, historyTtlMs }: HistoryRules): number {
  return Math.max(historySinceMs, Date.now() - historyTtlMs);
}

/** Returns the weakest rules that have applied since `atMs`, or else those that reach back the furthest. */
function rulesSince(policy: HistoryPolicy, atMs: number): HistoryRules {
  const { earlier = policy } = policy;
  return completeSinceMs(policy) <= Math.max(atMs, completeSinceMs(earlier)) ? policy : earlier;
}

/** Returns the reason why a policy may lack records of the changes since `atMs`, or null if it has them. */
export function findGap(policy: HistoryPolicy, atMs: number): string | null {
  const rules = rulesSince(policy, atMs);
  const sinceMs = completeSinceMs(rules);
  if (atMs >= sinceMs) return null;
  const ttl = `its TTL ${rules.historyTtlMs === policy.historyTtlMs ? 'is' : 'was'} ${durationText(rules.historyTtlMs)}`;
  const cause = sinceMs === rules.historySinceMs ? 'its recording started or restarted then' : ttl;
  return `the history of ${quoted(policy.prefix)} is complete only since ${exactTimeText(sinceMs)}, because ${cause}`;
}

export class TimedRollback {
  readonly #client: BytesClient;
  readonly #plan: RollbackPlan;
  readonly #prefixes: PrefixMatcher;
  /** Settles when the last key with a large value is done. Those run one at a time, to limit the memory. */
  #largeKeys: Promise<unknown> = Promise.resolve();
  /** The purges that may have deleted records of the selected keys from after the time (Q16). */
  #purges: readonly Purge[] = [];
  /** The purge names of the keys that have been skipped for them. */
  readonly #skippedNames = new Set<string>();

  constructor(client: BytesClient, plan: RollbackPlan) {
    this.#client = client;
    this.#plan = plan;
    this.#prefixes = new PrefixMatcher(plan.policies.map(({ prefix }) => prefix));
  }

  /** Rolls the keys back, and yields their steps in order. After a failure, it waits for the writes in flight. */
  async *run(keys: AsyncIterable<ListedKey>): AsyncGenerator<Step> {
    const batch: ListedKey[] = [];
    const { selection, atMs } = this.#plan;
    const purgesOf = purgeNameOf(selection.name, selection.isPrefix);
    const runBatch = async (): Promise<Step[]> => {
      // A purge marks before it deletes, so the marks that are read after a listing explain what it has missed.
      const { purges = [] } = await this.#client.admin().policiesAnswer({ purgesOf });
      this.#purges = purges.filter(({ untilMs }) => untilMs > atMs);
      return awaitAllWrites(batch.splice(0).map((listed) => this.#rollBack(listed)));
    };
    for await (const listed of keys) if (batch.push(listed) === KEYS_PER_BATCH) yield* await runBatch();
    yield* await runBatch();
    // No listing has a purged key that is deleted and has no records.
    for (const name of this.#purgedNames()) {
      const { bytes: key, isPrefix } = parsePurgeName(name);
      if (!isPrefix && !this.#skippedNames.has(name)) yield this.#rollBack({ key, current: null, records: [] });
    }
  }

  /** After `run`, returns the purged prefixes with a history, under which deleted keys may have left no trace. */
  purgedPrefixes(): Uint8Array[] {
    const { policies } = this.#plan;
    const hasHistory = (bytes: Uint8Array): boolean =>
      isRecording(policies[this.#prefixes.match(bytes, 0, bytes.length)]) ||
      policies.some((policy) => isRecording(policy) && startsWith(Buffer.from(policy.prefix), bytes));
    const names = this.#purgedNames().map(parsePurgeName);
    return names.flatMap(({ bytes, isPrefix }) => (isPrefix && hasHistory(bytes) ? [bytes] : []));
  }

  /**
   * Returns the names of the purges, narrowed to the selection. A forced rollback of one key gets the original names,
   * because it does not skip a key under a purged prefix, and must report that prefix instead.
   */
  #purgedNames(): string[] {
    const { selection, isForced } = this.#plan;
    const own = isForced && !selection.isPrefix ? '' : purgeNameOf(selection.name, selection.isPrefix);
    return [...new Set(this.#purges.map(({ name }) => (name.length > own.length ? name : own)))];
  }

  async #rollBack(listed: ListedKey): Promise<Step> {
    const { key, current, records } = listed;
    const { atMs, policies, isForced, ephemeralKeys } = this.#plan;
    const policy = policies[this.#prefixes.match(key, 0, key.length)];
    if (!isRecording(policy) || (records.length === 0 && recordPrefixOf(key) === null))
      return { key, action: current === null ? 'unchanged' : 'unrecorded' };
    const purgeName = purgeNameOf(key);
    if (this.#purges.some(({ name }) => (isForced ? purgeName === name : purgeName.startsWith(name)))) {
      this.#skippedNames.add(purgeName);
      return { key, action: 'skip', reason: 'purged' };
    }
    if (findGap(policy, atMs) !== null) return { key, action: 'skip', reason: 'truncated' };
    const isEphemeral = ephemeralKeys.size > 0 && ephemeralKeys.has(keyText(key));
    const isExpiring = current !== null && current.ttlMs !== null;
    const record = records.find(({ timeMs }) => timeMs > atMs);
    if (record !== undefined && !(await this.#reachesBack(listed, record, policy)))
      return { key, action: 'skip', reason: 'truncated' };
    if ((isExpiring || isEphemeral) && (record?.revision ?? 0n) === 0n) return { key, action: 'temporary' };
    if (record?.revision === 0n && !isForced) {
      const absence = await this.#readAbsence(record);
      if (absence === null) return { key, action: 'skip', reason: 'changed' };
      if (absence === 'ttl') return { key, action: 'skip', reason: 'had-ttl' };
      if (absence === 'unknown' && current !== null) return { key, action: 'skip', reason: 'maybe-ttl' };
    }
    const isSaved = record?.revision === (current?.revision ?? 0n);
    if (record === undefined || (isSaved && !isExpiring)) return { key, action: 'unchanged' };
    if (isEphemeral) return { key, action: 'skip', reason: 'ephemeral' };
    if (isExpiring && !isSaved && !isForced) return { key, action: 'skip', reason: 'expiring' };
    try {
      return await (record.revision === 0n ? this.#delete(listed) : this.#restore(listed, record));
    } catch (error) {
      const { code } = error as KeyvalError;
      if (code === 'KV_CONFLICT') return { key, action: 'skip', reason: 'changed' };
      if (code !== 'KV_FENCED') throw error;
      return record.revision === 0n ? { key, action: 'temporary' } : { key, action: 'skip', reason: 'ephemeral' };
    }
  }

  /**
   * Returns whether `record` is certainly the first one after the time, and whether that is still certain after the
   * rollback has saved the current state, so that a repetition has the same result (Q12).
   */
  async #reachesBack(
    { key, current, records }: ListedKey,
    record: ListedRecord,
    policy: HistoryPolicy,
  ): Promise<boolean> {
    // An earlier count matters only for the oldest record, because any other one has a predecessor before the time.
    const { history } = record === records[0] ? rulesSince(policy, this.#plan.atMs) : policy;
    const retained = history + (record.isFormat2 ? 2 : 1);
    if (record === records[0] && records.length >= retained) return false;
    const surplus = records.length - records.indexOf(record) - history;
    if (surplus <= 0) return true;
    const isCurrent = async ({ revision, name }: ListedRecord): Promise<boolean> => {
      if (current === null) return revision === 0n;
      return revision !== 0n && current.ttlMs === null && haveSameValue(this.#client, key, name, {});
    };
    // The surplus is harmless if the rollback writes nothing.
    if (await isCurrent(record)) return true;
    // One more record is also harmless if the rollback's own record replaces the newest one. A lowered count leaves more.
    const newest = records.at(-1) as ListedRecord;
    if (surplus > 1 || !(await isCurrent(newest))) return false;
    return current !== null || (await this.#readAbsence(newest)) === 'absent';
  }

  /** Returns null if the record is gone. */
  async #readAbsence({ name }: ListedRecord): Promise<Absence | null> {
    const value = await this.#client.get(name);
    return value && absenceOf(value);
  }

  async #delete({ key, current }: ListedKey): Promise<Step> {
    if (!this.#plan.isDryRun) await this.#client.delete(key, { ifRevision: current?.revision ?? 0n });
    return { key, action: 'delete', revision: 0n };
  }

  async #restore({ key, current }: ListedKey, { name, revision }: ListedRecord): Promise<Step> {
    const client = this.#client;
    const [saved, present] = await Promise.all([
      client.outline(name, {}, OmitFlag.large),
      current?.ttlMs === null ? client.outline(key, {}, OmitFlag.large) : null,
    ]);
    if (saved === null) return { key, action: 'skip', reason: 'changed' };
    const write = async (): Promise<Step> => {
      const value = saved.value ?? (await client.get(name));
      if (value === null) return { key, action: 'skip', reason: 'changed' };
      // Writing the same value again would change the key's revision whenever the command is repeated.
      const comparable = present?.size === saved.size ? (present.value ?? (await client.get(key))) : null;
      if (comparable !== null && Buffer.compare(comparable, value) === 0) return { key, action: 'unchanged' };
      if (!this.#plan.isDryRun) await client.put(key, value, { ifRevision: current?.revision ?? 0n });
      return { key, action: 'restore', revision };
    };
    if (saved.value !== null) return write();
    const written = this.#largeKeys.then(write);
    this.#largeKeys = written.catch(() => undefined);
    return written;
  }
}
