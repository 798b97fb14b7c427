/** Generates random histories of a partition as log entries, and provides replicas that apply them. */

import { Arena } from '../../../../src/base/arena.ts';
import { WriteKind } from '../../../../src/protocol/operations.ts';
import { EntryKind } from '../../../../src/replication/entry-kind.ts';
import { ReplicationLog } from '../../../../src/replication/replication-log.ts';
import { PartitionState } from '../../../../src/state/partition-state.ts';
import type { SnapshotHead } from '../../../../src/state/snapshot/state-snapshot.ts';
import * as bodies from '../../../helpers/bodies.ts';
import fc from '../../../helpers/fast-check.ts';

export const PARTITION = 7;

export interface Entry {
  readonly epoch: number;
  readonly operation: number;
  readonly kind: number;
  readonly timeMs: number;
  readonly body: Uint8Array;
}

/** A replica that applies entries one at a time. */
export class Replica {
  readonly arena: Arena;
  readonly state: PartitionState;
  readonly #log = new ReplicationLog();

  constructor(arena: Arena = new Arena(), state: PartitionState = emptyState(arena)) {
    this.arena = arena;
    this.state = state;
  }

  /** Applies the entry and returns its outcome as text. */
  apply({ epoch, operation, kind, timeMs, body }: Entry): string {
    const { state } = this;
    const position = this.#log.append(epoch, operation, kind, timeMs, body, 0, body.length);
    state.apply(this.#log, position);
    this.#log.dropBefore(position + 1);
    if (kind === EntryKind.attach) this.#age();
    const granted = state.locks.granted.slice(0, state.locks.grantedCount);
    const ended = state.locks.ended.slice(0, state.locks.endedCount);
    const outcome = [state.status, state.epoch, state.operation, state.payloadHigh, state.payloadLow];
    return `${kind}: ${outcome} granted ${granted} ended ${ended}`;
  }

  /**
   * Sets the first sequence number of a newly attached session. Some sessions start just before the 32-bit wraparound.
   */
  #age(): void {
    const { attachments } = this.state;
    const slot = attachments.find(this.state.epoch, this.state.operation);
    if (slot < 0 || attachments.outcomes.lowestUnanswered(slot) !== 0) return;
    const number = Number.parseInt(attachments.session(slot).slice(0, 2), 16) - FIRST_SESSION;
    attachments.outcomes.begin(slot, SEQUENCE_STARTS[number] as number);
  }
}

/** Returns an empty state in which an upload's number is both the length and the fill byte of its value. */
export function emptyState(arena: Arena): PartitionState {
  return new PartitionState(arena, (upload) => new Uint8Array(upload).fill(upload));
}

const small = fc.nat(255);
const weights = { attach: 3, detach: 1, put: 6, uploaded: 1, remove: 2, increment: 2, rate: 2, live: 2, expire: 1 };
const lockWeights = { acquire: 12, permits: 6, convert: 8, release: 3, cancel: 4, endDelay: 1 };
const watchWeights = { feed: 3, register: 4, ephemeral: 5 };

/** A random step. `History` turns it into an entry that suits the current state. */
export const step: fc.Arbitrary<Step> = fc.record({
  what: fc.oneof(
    ...Object.entries({ ...weights, ...lockWeights, ...watchWeights }).map(([kind, weight]) => ({
      arbitrary: fc.constant(kind),
      weight,
    })),
    fc.constantFrom('barrier', 'epoch', 'pend'),
  ),
  session: fc.nat(4),
  key: fc.nat(9),
  drawn: small,
  further: small,
});

export interface Step {
  readonly what: string;
  readonly session: number;
  readonly key: number;
  readonly drawn: number;
  readonly further: number;
}

const KEYS = ['a', 'b', 'c', 'd', 'e', 'n', 'long'.repeat(100), 'l'.repeat(20_000), '\u0000', 'é'];
/** This is one of `KEYS`, so that ordinary writes conflict with it. */
const EPHEMERAL_KEY = 'e';
const SPANS = [0, 0, 0, 50, 2 ** 40];
const UPLOADED_BYTES = [70_000, 33_000, 1, 200_000];
const DELAYS = [0, 30, 5000, 5000];
const LABELS = ['', '', 'nightly job', '\ufeffbatch ö'];
/** The fill byte of the first session's ID. */
const FIRST_SESSION = 160;
const SEQUENCE_STARTS = [1, 2 ** 31 - 5, -4, 2 ** 30, 77];

/** A replica that generates its own entries from random steps. */
export class History {
  readonly replica: Replica = new Replica();
  readonly #attached: { epoch: number; operation: number }[] = [];
  readonly #sequences: number[] = [...SEQUENCE_STARTS];
  epoch = 3;
  operation = 0;
  position = 1000;
  timeMs = 1_700_000_000_000;

  get state(): PartitionState {
    return this.replica.state;
  }

  get head(): SnapshotHead {
    const { position, state } = this;
    const epochs = [
      { epoch: 3, start: 1000 },
      { epoch: this.epoch, start: position },
    ];
    return {
      partition: PARTITION,
      epoch: state.appliedEpoch,
      operation: state.appliedOperation,
      position,
      timeMs: state.appliedTimeMs,
      epochs,
    };
  }

  /** Creates and applies the entry for a step. Returns null if the step produces no entry. */
  take(one: Step): { entry: Entry; outcome: string } | null {
    this.timeMs += one.further % 40;
    if (one.what === 'epoch') {
      this.epoch += 1 + (one.drawn % 3);
      this.operation = 0;
    }
    const made = this.#make(one);
    if (made === null) return null;
    this.operation += 1;
    this.position += 1;
    const entry = { ...made, epoch: this.epoch, operation: this.operation, timeMs: this.timeMs };
    const outcome = this.replica.apply(entry);
    if (one.what === 'attach')
      this.#attached[one.session] = { epoch: this.state.epoch, operation: this.state.operation };
    return { entry, outcome };
  }

  #make(one: Step): { kind: number; body: Uint8Array } | null {
    const attached = this.#attached[one.session] ?? { epoch: 1, operation: 1 };
    const revision = Buffer.concat([bodies.u32(attached.epoch), bodies.u32(attached.operation)]);
    switch (one.what) {
      case 'attach':
        return { kind: EntryKind.attach, body: this.#attach(one.session) };
      case 'detach':
        return { kind: EntryKind.detach, body: Buffer.concat([revision, bodies.u8(one.drawn % 4 === 0 ? 0 : 1)]) };
      case 'endDelay':
        return this.#endDelay();
      case 'cancel': {
        const sequence = ((this.#sequences[one.session] as number) - (one.drawn % 8)) >>> 0;
        return {
          kind: EntryKind.cancel,
          body: Buffer.concat([revision, bodies.u32(sequence), bodies.u8(one.further & 1)]),
        };
      }
      case 'expire':
        return this.#expire();
      case 'feed': {
        const [action, isPrefix] = [one.drawn % 4 === 0 ? 2 : 1, one.further & 1];
        const range = Buffer.from(KEYS[one.key] as string).subarray(0, isPrefix === 1 ? one.further % 3 : undefined);
        return { kind: EntryKind.feed, body: Buffer.concat([Buffer.of(action, isPrefix), range]) };
      }
      case 'pend':
        this.#pend(one.session, attached);
        return null;
      case 'barrier':
      case 'epoch':
        return { kind: EntryKind.barrier, body: new Uint8Array(0) };
      default:
        return this.#write(one, attached);
    }
  }

  #attach(session: number): Uint8Array {
    const id = Buffer.alloc(16, session + FIRST_SESSION);
    const name = ['host:1', '', '\ufeff\ufeffmarked', 'n'.repeat(255), 'ö'][session] as string;
    return bodies.attach({ partition: PARTITION, session: id, leaseMs: 100 + session, name }).subarray(4);
  }

  #expire(): { kind: number; body: Uint8Array } | null {
    const { keys } = this.state;
    const slot = keys.dueSlot(this.timeMs);
    if (slot < 0) return null;
    const key = new Uint8Array(keys.keyLength(slot));
    keys.copyKey(slot, key, 0);
    const revision = [bodies.u32(keys.epoch(slot)), bodies.u32(keys.operation(slot))];
    return { kind: EntryKind.expireKey, body: Buffer.concat([...revision, bodies.bytes16(key)]) };
  }

  /** Advances the time to the end of the earliest lock delay, and returns the entry that ends it. */
  #endDelay(): { kind: number; body: Uint8Array } | null {
    const { locks } = this.state;
    const { requests } = locks;
    const [first] = [...requests.abandoned].sort((one, other) => requests.untilMs(one) - requests.untilMs(other));
    if (first === undefined) return null;
    this.timeMs = Math.max(this.timeMs, requests.untilMs(first));
    const key = new Uint8Array(locks.keyLength(requests.lock(first)));
    locks.copyKey(requests.lock(first), key, 0);
    const token = [bodies.u32(requests.tokenEpoch(first)), bodies.u32(requests.tokenOperation(first))];
    return { kind: EntryKind.endDelay, body: Buffer.concat([...token, bodies.bytes16(key)]) };
  }

  /** Marks the session's next request as pending, as a primary does when it appends the request. */
  #pend(session: number, { epoch, operation }: { epoch: number; operation: number }): void {
    const { outcomes } = this.state.attachments;
    const slot = this.state.attachments.find(epoch, operation);
    const sequence = ((this.#sequences[session] as number) + 1) | 0;
    if (slot < 0 || outcomes.isAnswered(slot, sequence) || outcomes.status(slot, sequence) !== 0) return;
    outcomes.markPending(slot, sequence, this.position + 5);
  }

  /** Returns a new sequence number, or sometimes a recent one to simulate a retry. */
  #sequence({ session, drawn }: Step, attached: { epoch: number; operation: number }): number {
    const last = this.#sequences[session] as number;
    if (drawn % 8 === 7 && attached.epoch > 1) return (last - (drawn >> 4)) | 0;
    this.#sequences[session] = (last + 1) | 0;
    return this.#sequences[session] as number;
  }

  #write(one: Step, attached: { epoch: number; operation: number }): { kind: number; body: Uint8Array } {
    const key = KEYS[one.key] as string;
    const lock = KEYS[one.key % 4] as string;
    const sequence = this.#sequence(one, attached);
    const parts = {
      attachment: (BigInt(attached.epoch) << 32n) | BigInt(attached.operation),
      sequence: sequence >>> 0,
      lowestUnanswered: ((this.#sequences[one.session] as number) - (one.further % 24)) >>> 0,
      key,
    };
    const body = (more: Partial<bodies.WriteParts>): Uint8Array => bodies.write({ ...parts, ...more }).subarray(4);
    const span = SPANS[one.drawn % SPANS.length] as number;
    switch (one.what) {
      case 'uploaded': {
        const bytes = UPLOADED_BYTES[one.drawn % UPLOADED_BYTES.length] as number;
        const payload = bodies.uploadReference(bytes, bytes);
        return { kind: WriteKind.put, body: body({ flags: bodies.UPLOADED, span, payload }) };
      }
      case 'remove':
        return { kind: WriteKind.remove, body: body({ flags: one.drawn & 1, revision: this.#revisionOf(key) }) };
      case 'increment':
        return {
          kind: WriteKind.increment,
          body: body({ key: 'n', span, payload: bodies.i64(BigInt(one.drawn) - 128n) }),
        };
      case 'rate': {
        const action = one.drawn % 8 === 0 ? 1 : 0;
        const payload = bodies.rateOf(action, { cost: 1 + (one.further % 5), refill: 3 });
        return { kind: WriteKind.rate, body: body({ key: 'r', span: action * 2 ** 33, payload }) };
      }
      case 'live':
        return {
          kind: WriteKind.timeToLive,
          body: body({ flags: one.drawn & 1, span, revision: this.#revisionOf(key) }),
        };
      case 'acquire': {
        const payload = one.drawn % 5 === 0 ? Buffer.alloc(0) : this.#asked(one);
        return { kind: WriteKind.acquire, body: body({ key: lock, span: one.drawn % 3 === 0 ? 0 : 1000, payload }) };
      }
      case 'permits': {
        const payload = bodies.permitsOf(1 + (one.further % 3), one.drawn % 4 === 0 ? 5 : 4, {
          mixesLimits: one.drawn % 3 !== 0,
          delayMs: DELAYS[one.drawn % 4] as number,
        });
        // Most semaphores have their own key, because exclusive locks would leave them few holders.
        return { kind: WriteKind.acquire, body: body({ key: one.key < 7 ? 's' : lock, span: 1000, payload }) };
      }
      case 'register': {
        const payload = bodies.lockOf(0x85, { delayMs: DELAYS[one.drawn % 4] as number });
        return { kind: WriteKind.acquire, body: body({ key: EPHEMERAL_KEY, span: 1000, payload }) };
      }
      case 'ephemeral':
        return { kind: WriteKind.atomic, body: body(this.#ephemeralPut(key, one)) };
      case 'convert': {
        const { token, sequence: granted } = this.#grantOf(lock, one);
        const payload = bodies.conversionOf(one.further % 6, granted);
        return { kind: WriteKind.acquire, body: body({ key: lock, span: one.drawn % 4, revision: token, payload }) };
      }
      case 'release': {
        const { token, sequence: granted } = this.#grantOf(lock, one);
        const payload = bodies.u32(granted >>> 0);
        return {
          kind: WriteKind.release,
          body: body({ key: lock, revision: token, flags: bodies.NAMES_GRANT, payload }),
        };
      }
      default: {
        const conditional = one.drawn % 4 === 0;
        const payload = Buffer.alloc(one.further % 16 === 0 ? one.drawn * 40 : one.drawn % 30, one.drawn);
        const condition = conditional ? { flags: bodies.IF_REVISION, revision: this.#revisionOf(key) } : {};
        return { kind: WriteKind.put, body: body({ ...condition, span, payload }) };
      }
    }
  }

  /** A transaction that writes the ephemeral key under its lock, if that is held, and sometimes checks another key. */
  #ephemeralPut(checked: string, one: Step): Partial<bodies.WriteParts> {
    const put: bodies.OperationParts = [6, EPHEMERAL_KEY, Buffer.of(one.drawn)];
    const operations = bodies.operationsPayload(one.drawn % 4 === 0 ? [put, [3, checked]] : [put]);
    const fence = bodies.fence(this.#grantOf(EPHEMERAL_KEY, one).token, EPHEMERAL_KEY);
    return { flags: bodies.FENCED, payload: Buffer.concat([operations, fence]) };
  }

  #revisionOf(key: string): bigint {
    const bytes = Buffer.from(key);
    const slot = this.state.keys.find(bytes, 0, bytes.length);
    return slot < 0 ? 0n : (BigInt(this.state.keys.epoch(slot)) << 32n) | BigInt(this.state.keys.operation(slot));
  }

  #asked({ drawn, further }: Step): Uint8Array {
    const delayMs = DELAYS[drawn % 4] as number;
    return bodies.lockOf([3, 3, 1, 1, 2, 4, 5, 0][further % 8] as number, {
      flow: drawn,
      delayMs,
      label: LABELS[drawn % 4] as string,
    });
  }

  /** Returns one of the session's grants of the lock, or another holder's grant if the session has none. */
  #grantOf(key: string, { session, drawn }: Step): { token: bigint; sequence: number } {
    const { locks, attachments } = this.state;
    const bytes = Buffer.from(key);
    const slot = locks.find(bytes, 0, bytes.length);
    if (slot < 0) return { token: 5n, sequence: 1 };
    const all: number[] = [];
    for (let held = locks.firstGranted(slot); held >= 0; held = locks.grantedAfter(held)) all.push(held);
    const attached = this.#attached[session];
    const own = attached && attachments.find(attached.epoch, attached.operation);
    const mine = all.filter((held) => locks.requests.attachment(held) === own);
    const chosen = (mine[drawn % Math.max(1, mine.length)] ?? all[0]) as number;
    const { requests } = locks;
    const token = (BigInt(requests.tokenEpoch(chosen)) << 32n) | BigInt(requests.tokenOperation(chosen));
    return { token, sequence: requests.sequence(chosen) };
  }
}
