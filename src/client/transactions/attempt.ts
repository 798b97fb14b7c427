/**
 * One optimistic attempt of a transaction. Every request repeats the earlier reads as checks, so all reads of an attempt
 * come from one state, and its writes commit only in that state (C3).
 */
import { readBigU64, readU16, readU32, readU48, writeU32 } from '../../base/bytes.ts';
import { hasReason, KeyvalError } from '../../errors.ts';
import {
  ATOMIC_LIMITS,
  ATOMIC_VALUE_BYTES_MAX,
  AtomicKind,
  type AtomicLimits,
  allowsExpiry,
  ENTRY_HEAD_BYTES,
  ENTRY_SIZE,
  ENTRY_VALUE,
  EXISTED_BITS,
  EXPIRED_END,
  FAILED_REASON,
  isGetKind,
  TTL_BYTES,
  VALUE_LIMIT_BYTES,
  VALUE_PREFIX_BYTES,
} from '../../protocol/atomic-codec.ts';
import { DONE_EPOCH, DONE_OUTCOME, DONE_PAYLOAD, DoneOutcome } from '../../protocol/client-codec.ts';
import { ATOM, MGET } from '../../protocol/opcode.ts';
import { TurnFlag, withTurn } from '../../protocol/turn-codec.ts';
import type { PagedRead } from '../order/paged-read.ts';
import type { Conflict, Contention } from './contention.ts';
import {
  changedKeyError,
  encodeSteps,
  entryCheck,
  failedIndex,
  failureError,
  isWrite,
  plainStep,
  requireSharedTag,
  revisionCheck,
  type Step,
  tagOf,
} from './operations.ts';

/** The number of operations up to which a request is filled with keys that the callback has not asked for. */
const READ_AHEAD_OPERATIONS_MAX = 128;

/** The turn to which a request belongs. */
export interface RequestTurn {
  /** The turn's ID for ATOM, and its `TurnFlag` bits for MGET. */
  readonly field: number;
  /** The hashes of the keys on which the request does not wait for the client's earlier writes. */
  readonly overtakes: ReadonlySet<number> | null;
  /** True if the MGET also reads keys that the callback has not asked for, which are not worth a wait for the store. */
  readonly readsAhead?: boolean;
  /** The read-only call to which the MGET belongs. */
  readonly pageOf?: PagedRead;
  /** True if the reply to the ATOM must list which of its keys existed (C53). */
  readonly reportsKeys?: boolean;
  /** Called if the ATOM is sent immediately. */
  readonly onSent?: () => void;
}

/** Sends the requests of one transaction with its options. */
export interface TransactionLink {
  /** The number of partitions in the cluster, or 0 if it is not known yet. */
  readonly partitions: () => number;
  /** Sends ATOM or MGET to the partition of the first step, and returns the body of the reply. */
  send(opcode: number, first: Step, payload: Uint8Array, turn?: RequestTurn): Promise<Uint8Array>;
  /** Sends an MGET that ends a turn, even if the transaction was aborted, and ignores its outcome. */
  endTurn(first: Step, payload: Uint8Array): void;
  /** Receives the total size of the values that an attempt has read or returns. It may throw to prevent the commit. */
  onRead?(bytes: number): void;
  /** Returns the size above which `readEntries` omits a key's value, instead of 64 KiB. */
  valueLimitOf?(key: string): number;
  /** Replaces ATOMIC_LIMITS. A node accepts more only from an internal client. */
  limits?: AtomicLimits;
  /** If true, keys from `readEntries` may expire during later reads (C44). */
  allowsExpiry?: boolean;
  /** Returns whether `readEntries` gives a key an `absence` if it does not exist (C52). */
  tracksAbsence?(key: string): boolean;
}

export interface Committed {
  readonly revision: bigint;
  readonly sum: bigint;
  /** The checked and written keys that existed just before the commit, or null without `reportsKeys`. */
  readonly existed: ReadonlySet<string> | null;
}

/** A key as an attempt has read it. */
export interface ReadEntry {
  /** 0n if the key does not exist. */
  readonly revision: bigint;
  /** The value, which is empty if `readEntries` has omitted it. */
  readonly value: Uint8Array;
  readonly size: number;
  /** The key's deadline on its partition's clock, 0 if it has no TTL, or null if the read did not include the TTL. */
  readonly deadlineMs: number | null;
  /** The remaining time to live, or 0 if there is no deadline. */
  readonly ttlMs: number;
  /** For a tracked key that does not exist, a token that differs after any write of the key. Otherwise it is 0 or unset. */
  readonly absence?: number | undefined;
}

export const ABSENT: ReadEntry = { revision: 0n, value: new Uint8Array(0), size: 0, deadlineMs: 0, ttlMs: 0 };
const NO_KEYS: readonly string[] = [];

export class Attempt {
  /** The error that was thrown when a key changed after it had been read, or null if none has. */
  conflict: KeyvalError | null = null;
  /** The revision of the state in which the reads were last validated. */
  revision = 0n;
  /** If true, the commit reports which of its keys existed. Only an internal client may set it, after a conflict. */
  reportsKeys = false;
  readonly #link: TransactionLink;
  /** The contention that earlier attempts met, or null in the first attempt, which does not queue for a turn. */
  readonly #contention: Contention | null;
  readonly #values: Map<string, ReadEntry> = new Map();
  readonly #checks: Map<string, Step> = new Map();
  /** The keys that the last reply contained although the callback has not asked for them yet (C41). */
  #readAhead: Map<string, ReadEntry> | null = null;
  /** The ID of the turn at the primary and a key that routes to it, or null if the attempt has no turn to end. */
  #turn: { readonly id: number; readonly key: string } | null = null;
  #failure: Conflict | null = null;
  /** The keys of the read in flight. */
  #wanted: readonly string[] = NO_KEYS;
  /** An index of `#wanted`, which is built on demand and may still have keys that have been read since. */
  #wantedSet: ReadonlySet<string> | null = null;
  #readBytes = 0;

  constructor(link: TransactionLink, contention: Contention | null) {
    this.#link = link;
    this.#contention = contention;
  }

  get hasRead(): boolean {
    return this.#checks.size > 0;
  }

  /** Returns whether a key has been read or is being read. */
  hasRequested(key: string): boolean {
    this.#wantedSet ??= new Set(this.#wanted);
    return this.#values.has(key) || this.#wantedSet.has(key);
  }

  /** The keys that were involved in `conflict`, which must not be null. */
  get failure(): Conflict {
    return this.#failure as Conflict;
  }

  /** Returns the value of a key that has been read, or null if the key does not exist. */
  valueOf(key: string): Uint8Array | null {
    return this.revisionOf(key) === 0n ? null : (this.#values.get(key) as ReadEntry).value;
  }

  /** Returns the revision of a key that has been read, or 0n if the key does not exist. */
  revisionOf(key: string): bigint {
    return this.#values.get(key)?.revision ?? 0n;
  }

  /**
   * Reads the keys that have not been read yet. Only one call may be in flight. `checks` must also hold, and `indexes`
   * are their positions for error messages.
   * @throws KeyvalError KV_CONFLICT if a check fails or an earlier read is outdated.
   */
  read(keys: readonly string[], checks: readonly Step[] = [], indexes: readonly number[] = []): Promise<void> {
    const wanted = [...new Set(keys)].filter((key) => !this.#values.has(key));
    const fetched = this.#fetch(AtomicKind.get, wanted, checks, indexes);
    return keys.some((key) => this.#isOmitted(key)) ? fetched.then(() => this.readOmittedValues(keys)) : fetched;
  }

  /**
   * Like `read`, but also reads the TTLs, and reports only the size of a value above 64 KiB. To
   * make later reads and the commit depend on a TTL, call `checkTtl` before them.
   */
  readEntries(keys: readonly string[]): Promise<void> {
    const wanted = [...new Set(keys)].filter((key) => (this.#values.get(key)?.deadlineMs ?? null) === null);
    return this.#fetch(AtomicKind.getEntry, wanted, [], []);
  }

  /** Reads the values that `readEntries` has omitted, except those that are too large for a transaction. */
  readOmittedValues(keys: readonly string[]): Promise<void> {
    return this.#fetch(
      AtomicKind.get,
      [...new Set(keys)].filter((key) => this.#isOmitted(key)),
      [],
      [],
    );
  }

  #isOmitted(key: string): boolean {
    const entry = this.#values.get(key);
    return entry !== undefined && entry.value.length < entry.size && entry.size <= ATOMIC_LIMITS.valueBytes;
  }

  /** Reads `wanted` with gets of this kind, unless the last reply has read all of them ahead. */
  async #fetch(kind: number, wanted: string[], checks: readonly Step[], indexes: readonly number[]): Promise<void> {
    if (this.conflict !== null) throw this.conflict;
    const hasTtls = kind === AtomicKind.getEntry;
    this.#wanted = wanted;
    this.#wantedSet = null;
    this.#takeReadAhead(wanted, hasTtls);
    while (wanted.length > 0) {
      const extra = this.#completesEntries(wanted, hasTtls) ? NO_KEYS : this.#keysToReadAhead(wanted, checks.length);
      const gets = [...wanted, ...extra].map((key) => this.#stepOfGet(kind, key));
      try {
        const count = wanted.length;
        const isCompletion = this.#completesEntries(wanted, hasTtls);
        const earlier = this.#checksForRead(isCompletion);
        const reply = await this.#request(MGET, earlier, [...checks, ...gets], indexes, extra.length > 0);
        this.#takeValues(reply, this.#takeExpired(reply, earlier, isCompletion), wanted, extra, hasTtls);
        // The rest of the keys must come from a state with the same TTLs.
        if (hasTtls && wanted.length > 0)
          for (const { key } of gets.slice(0, count - wanted.length)) this.checkTtl(key);
      } catch (error) {
        // A key that the callback may not need any more must not fail the transaction.
        const { code } = error as KeyvalError;
        const concernsOneKey = code === 'KV_TOO_LARGE' || code === 'KV_FORBIDDEN' || hasReason(error, 'store-stall');
        if (extra.length === 0 || !concernsOneKey) throw error;
        (this.#contention as Contention).readKeys = [];
      }
    }
  }

  /** Returns true for a read of omitted values. It skips the checks of their TTLs, so it validates no newer state. */
  #completesEntries(wanted: readonly string[], hasTtls: boolean): boolean {
    return !hasTtls && this.#values.has(wanted[0] as string);
  }

  /**
   * Returns the checks with which a read repeats the earlier ones. If the link allows it, a key may have expired since:
   * a completion of omitted values still yields the earlier state, and any other read continues without that key.
   */
  #checksForRead(isCompletion: boolean): Step[] {
    // A key that is read again must not count twice against the limit, so `#record` compares its revision instead.
    const gets = this.hasRead ? new Set(this.#wanted) : null;
    const checks = [...this.#checks.values()].filter(({ key }) => !gets?.has(key));
    if (!this.#link.allowsExpiry) return checks;
    return checks.map((check) => {
      if (check.kind !== AtomicKind.checkEntry) return isCompletion ? this.#orExpired(check.key) : check;
      return this.entryOf(check.key).deadlineMs ? { ...check, kind: AtomicKind.checkEntryOrExpired } : check;
    });
  }

  /** Returns a check of a key's revision that the key also passes by expiring. */
  #orExpired(key: string, kind: number = AtomicKind.checkRevisionOrExpired): Step {
    const { revision, deadlineMs } = this.entryOf(key);
    return deadlineMs ? entryCheck(key, revision, deadlineMs, kind) : revisionCheck(key, revision);
  }

  /** Records the keys that a reply lists as expired, and returns the offset of its values. */
  #takeExpired(reply: Uint8Array, checks: readonly Step[], isCompletion: boolean): number {
    let at = FAILED_REASON;
    if (!this.#link.allowsExpiry || !checks.some(({ kind }) => allowsExpiry(kind))) return at;
    for (; at + 2 <= reply.length && readU16(reply, at) !== EXPIRED_END; at += 2) {
      const key = checks[readU16(reply, at)]?.key;
      if (key === undefined) throw malformedError();
      if (isCompletion) continue;
      this.#values.set(key, ABSENT);
      this.#checks.set(key, revisionCheck(key, 0n));
    }
    return at + 2;
  }

  #stepOfGet(kind: number, key: string): Step {
    if (kind === AtomicKind.get || this.#link.valueLimitOf === undefined) return plainStep(kind, key);
    const argument = new Uint8Array(VALUE_LIMIT_BYTES);
    writeU32(argument, 0, this.#link.valueLimitOf(key));
    return { kind: this.#link.tracksAbsence?.(key) ? AtomicKind.getTracked : kind, key, ttlMs: 0, argument };
  }

  /** Records and empties `wanted` if the last reply has read all of its keys ahead. */
  #takeReadAhead(wanted: string[], needsTtls: boolean): void {
    const readAhead = this.#readAhead;
    if (readAhead === null) return;
    const isUsable = (entry: ReadEntry | undefined): boolean =>
      entry !== undefined && (needsTtls ? entry.deadlineMs !== null : entry.size === entry.value.length);
    if (!wanted.every((key) => isUsable(readAhead.get(key)))) return;
    for (const key of wanted.splice(0)) {
      const entry = readAhead.get(key) as ReadEntry;
      // Later requests do not check a TTL that the caller has not asked for, so it could become outdated.
      this.#record(key, needsTtls ? entry : { ...entry, deadlineMs: null, ttlMs: 0 });
    }
  }

  /** Returns a key that has been read. */
  entryOf(key: string): ReadEntry {
    return this.#values.get(key) as ReadEntry;
  }

  /** Makes the later requests fail if the TTL or the `absence` of a key from `readEntries` has changed. */
  checkTtl(key: string): void {
    const { revision, deadlineMs, absence } = this.entryOf(key);
    this.#checks.set(key, entryCheck(key, revision, absence || (deadlineMs as number)));
  }

  /**
   * Lets the commit succeed if a key from `readEntries` has expired, provided that the link allows that. With
   * `checksTtl`, the TTL must not have changed, and the `sum` of a commit without increments is its log time.
   */
  allowExpiry(key: string, checksTtl: boolean): void {
    const kind = checksTtl ? AtomicKind.checkEntryOrExpired : AtomicKind.checkRevisionOrExpired;
    if (this.#link.allowsExpiry) this.#checks.set(key, this.#orExpired(key, kind));
  }

  /** Lets the commit succeed even if a key has changed, because the caller has not used what it read. */
  ignore(key: string): void {
    this.#checks.delete(key);
  }

  /** Returns the keys of earlier attempts that fit into a request for `wanted` with this many other checks. */
  #keysToReadAhead(wanted: readonly string[], checks: number): readonly string[] {
    const count = READ_AHEAD_OPERATIONS_MAX - this.#checks.size - checks - wanted.length;
    if (this.#contention === null || count <= 0) return NO_KEYS;
    const tag = this.#link.partitions() === 1 ? null : tagOf(wanted[0] as string);
    return this.#contention.readKeys
      .filter((key) => !this.#values.has(key) && !wanted.includes(key) && (tag === null || tagOf(key) === tag))
      .slice(0, count);
  }

  /** Records the values from `offset` on, and removes their keys from `wanted`. The values of `extra` follow those. */
  #takeValues(reply: Uint8Array, offset: number, wanted: string[], extra: readonly string[], hasTtls: boolean): void {
    if (!this.#completesEntries(wanted, hasTtls)) {
      this.revision = readBigU64(reply, DONE_EPOCH);
      // The values that an earlier reply has read ahead were not checked in this state.
      this.#readAhead = this.#contention?.usesReadAhead ? new Map() : null;
    }
    let taken = 0;
    let extras = 0;
    let at = offset;
    do {
      const start = at + (hasTtls ? ENTRY_VALUE : ENTRY_HEAD_BYTES);
      const size = start > reply.length ? 0 : readU32(reply, at + ENTRY_SIZE);
      const key = wanted[taken++] ?? extra[extras++];
      const limit = this.#link.valueLimitOf?.(key ?? '');
      const isCut = hasTtls && size > (limit ?? ATOMIC_VALUE_BYTES_MAX);
      const end = start + (isCut ? Math.min(size, limit === undefined ? 0 : VALUE_PREFIX_BYTES) : size);
      if (key === undefined || end > reply.length) throw malformedError();
      const revision = readBigU64(reply, at);
      const deadlineMs = hasTtls ? readU48(reply, at + ENTRY_HEAD_BYTES) : null;
      const absence = revision === 0n ? (deadlineMs ?? 0) : 0;
      const entry = {
        revision,
        value: reply.subarray(start, end),
        size,
        deadlineMs: absence === 0 ? deadlineMs : 0,
        absence,
        ttlMs: hasTtls ? readU48(reply, start - TTL_BYTES) : 0,
      };
      if (extras === 0) this.#record(key, entry);
      else this.#readAhead?.set(key, entry);
      at = end;
    } while (at < reply.length);
    wanted.splice(0, taken);
    this.#link.onRead?.(this.#readBytes);
  }

  #record(key: string, entry: ReadEntry): void {
    this.#readBytes += entry.value.length;
    const known = this.#values.get(key);
    if (this.#checks.has(key) && known?.revision !== entry.revision) {
      this.conflict = changedKeyError(key, entry.revision);
      this.#failure = { changedKey: key, readKeys: [...this.#checks.keys()], writtenKeys: null };
      throw this.conflict;
    }
    // An omitted value completes its entry, whose TTL and check still apply.
    if (known?.revision === entry.revision && entry.deadlineMs === null)
      return void this.#values.set(key, { ...known, value: entry.value });
    this.#values.set(key, entry);
    this.#checks.set(key, revisionCheck(key, entry.revision));
  }

  /**
   * Commits `steps` if no key has changed since it was read. `indexes` are their positions for error messages.
   * @throws KeyvalError KV_CONFLICT, KV_NOT_INTEGER or KV_FENCED if the transaction did not commit.
   */
  async commit(steps: readonly Step[], indexes: readonly number[]): Promise<Committed> {
    const checks = [...this.#checks.values()];
    const reply = await this.#request(ATOM, checks, steps, indexes);
    this.#contention?.onCommitted(writtenKeysOf(steps));
    return {
      revision: readBigU64(reply, DONE_EPOCH),
      sum: BigInt.asIntN(64, readBigU64(reply, DONE_PAYLOAD)),
      existed: this.reportsKeys ? existingKeysOf([...checks, ...steps], reply) : null,
    };
  }

  /** Gives up the turn at the primary, unless a commit has done so. */
  end(): void {
    if (this.#turn === null) return;
    const check = plainStep(AtomicKind.checkExists, this.#turn.key);
    this.#link.endTurn(check, withTurn(encodeSteps([check]), this.#turn.id, []));
    this.#turn = null;
  }

  async #request(
    opcode: number,
    checks: readonly Step[],
    steps: readonly Step[],
    indexes: readonly number[],
    readsAhead = false,
  ): Promise<Uint8Array> {
    const reads = checks.length;
    const all = reads === 0 ? steps : [...checks, ...steps];
    requireSharedTag(all, this.#link.partitions());
    const reply = await (this.#contention === null
      ? this.#link.send(opcode, all[0] as Step, encodeSteps(all, this.#link.limits))
      : this.#sendInTurn(opcode, all, this.#contention, readsAhead));
    if (reply[DONE_OUTCOME] === DoneOutcome.applied) return reply;
    if (reply[DONE_OUTCOME] !== DoneOutcome.refused)
      throw new KeyvalError('KV_BAD_FRAME', `malformed transaction reply: unknown outcome ${reply[DONE_OUTCOME]}`);
    const failed = failedIndex(reply);
    const error = failureError(reply, all[failed], indexes[failed - reads]);
    if (failed >= reads) throw error;
    this.conflict = error;
    this.#failure = {
      changedKey: (all[failed] as Step).key,
      readKeys: all.filter(({ kind }, index) => index < reads || isGetKind(kind)).map(({ key }) => key),
      writtenKeys: opcode === ATOM ? writtenKeysOf(steps) : null,
    };
    throw error;
  }

  /** Sends a request of a repeated attempt. Its first read asks for a turn, and its commit ends that turn (C40). */
  async #sendInTurn(
    opcode: number,
    steps: readonly Step[],
    contention: Contention,
    readsAhead: boolean,
  ): Promise<Uint8Array> {
    const { turn: localTurn, contendedKeys, needsGuard } = contention;
    const first = steps[0] as Step;
    const operations = encodeSteps(steps, this.#link.limits);
    // The guard delays the client's own writes too, so waiting for them would outlast it (C42).
    const overtakes = needsGuard && this.#turn !== null ? contention.orderedKeys : null;
    localTurn?.onRequestSent();
    try {
      if (opcode === ATOM) {
        const turn = {
          field: this.#turn?.id ?? 0,
          overtakes,
          reportsKeys: this.reportsKeys,
          onSent: () => localTurn?.passOn(),
        };
        const reply = await this.#link.send(ATOM, first, operations, turn);
        this.#turn = null;
        return reply;
      }
      const queued = this.hasRead ? [] : [...steps.keys()].filter((at) => contendedKeys.has((steps[at] as Step).key));
      this.#turn ??= { id: contention.newTurnId(), key: first.key };
      const field = needsGuard ? TurnFlag.named | TurnFlag.guards : TurnFlag.named;
      const reply = await this.#link.send(MGET, first, withTurn(operations, this.#turn.id, queued), {
        field,
        overtakes,
        readsAhead,
      });
      contention.addOrderedKeys(steps.map(({ key }) => key));
      return reply;
    } finally {
      localTurn?.onRequestEnded();
    }
  }
}

function malformedError(): KeyvalError {
  return new KeyvalError('KV_BAD_FRAME', 'malformed transaction reply: its values do not match the request');
}

function existingKeysOf(steps: readonly Step[], reply: Uint8Array): Set<string> {
  if (reply.length < EXISTED_BITS + steps.length / 8) throw malformedError();
  const isSet = (index: number): boolean => (((reply[EXISTED_BITS + (index >> 3)] as number) >> (index & 7)) & 1) === 1;
  return new Set(steps.filter((_, index) => isSet(index)).map(({ key }) => key));
}

function writtenKeysOf(steps: readonly Step[]): string[] {
  return steps.filter((step) => isWrite(step) && step.kind !== AtomicKind.publish).map(({ key }) => key);
}
