/**
 * A client session on one partition, which assigns message IDs and sequences itself. Each request returns its immediate
 * replies as lines, and `read` returns later ones.
 */

import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { READ_FLAGS } from '../../../src/protocol/client-codec.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import * as bodies from '../../helpers/bodies.ts';
import { Caller, revisionOf } from './caller.ts';
import { PARTITION } from './partition.ts';

/** The padding before and after every body, so that it lies inside a larger buffer. */
const MARGIN = 5;

export interface WriteOptions {
  /** A retry names the sequence of the first attempt. */
  readonly sequence?: number;
  /** Whether a conditional request is marked as the only attempt. By default, those without `sequence` are. */
  readonly onlyAttempt?: boolean;
  readonly lowestUnanswered?: number;
  readonly flags?: number;
  readonly span?: number;
  /** A token or an expected revision, as `epoch.operation`. An expected revision also needs its flag. */
  readonly revision?: string;
  readonly payload?: Uint8Array;
}

export interface ShareOptions extends WriteOptions {
  readonly lock?: bodies.LockParts;
}

/** Token as epoch.operation, and the sequence of the request that was granted. */
export interface GrantName {
  readonly token: string;
  readonly sequence: number;
}

/** The partition that a session attaches to. */
export interface SessionWorld {
  readonly primary: PartitionPrimary;
  settle(): void;
}

export class TestSession {
  /** The session's current connection. */
  caller: Caller = new Caller();
  readonly id: Uint8Array;
  /** Revision of the attachment, once it is known. */
  attachment = 0n;
  messageId = 0;
  sequence = 0;
  /** The lowest sequence without a reply, which every write carries. */
  lowestUnanswered = 1;
  readonly #world: SessionWorld;
  readonly #leaseMs: number;

  /** `name` is one letter, which fills the ID after `owner`. The session is attached once the world has settled. */
  constructor(world: SessionWorld, name = 'a', leaseMs = 10_000, owner: Uint8Array = new Uint8Array(0)) {
    this.#world = world;
    this.id = new Uint8Array(16).fill(name.charCodeAt(0));
    this.id.set(owner);
    this.#leaseMs = leaseMs;
    this.caller.owner = this.hex;
    this.attach();
  }

  /** The session ID in hex, as the node formats it. */
  get hex(): string {
    return Buffer.from(this.id).toString('hex');
  }

  attach(): string[] {
    const { id: session } = this;
    const body = framed(
      bodies.attach({ partition: PARTITION, session, leaseMs: this.#leaseMs, name: `host:${this.hex}` }),
    );
    this.#world.primary.attach(this.caller, this.#nextId(), body, MARGIN, body.length - MARGIN);
    this.#world.settle();
    const lines = this.caller.read();
    const [, revision = ''] = /applied (\S+)/.exec(lines[0] ?? '') ?? [];
    if (revision !== '') this.attachment = revisionOf(revision);
    return lines;
  }

  #nextId(): number {
    this.messageId += 1;
    return this.messageId;
  }

  read(): string[] {
    return this.caller.read();
  }

  /** Switches to a new connection, and returns the closed one. */
  reconnect(): Caller {
    const broken = this.caller;
    broken.closed = true;
    this.caller = new Caller();
    this.caller.owner = this.hex;
    return broken;
  }

  #write(kind: number, key: string, options: WriteOptions): string[] {
    const {
      sequence = this.#nextSequence(),
      lowestUnanswered = this.lowestUnanswered,
      revision = '0.0',
      ...rest
    } = options;
    const { flags = 0, span = 0 } = rest;
    const isConditional = kind === WriteKind.acquire ? span === 0 : (flags & bodies.IF_REVISION) !== 0;
    const isOnlyAttempt = isConditional && (options.onlyAttempt ?? options.sequence === undefined);
    const written = {
      ...rest,
      flags: isOnlyAttempt ? flags | bodies.ONLY_ATTEMPT : flags,
      attachment: this.attachment,
      sequence: sequence >>> 0,
      lowestUnanswered: lowestUnanswered >>> 0,
      key,
    };
    const body = framed(bodies.write({ ...written, revision: revisionOf(revision) }));
    const { primary } = this.#world;
    if (kind === EntryKind.cancel)
      primary.locks.cancel(this.caller, this.#nextId(), body, MARGIN, body.length - MARGIN);
    else primary.write(kind, this.caller, this.#nextId(), body, MARGIN, body.length - MARGIN);
    return this.read();
  }

  #nextSequence(): number {
    this.sequence += 1;
    return this.sequence;
  }

  put(key: string, value: string, options: WriteOptions = {}): string[] {
    return this.#write(WriteKind.put, key, { payload: Buffer.from(value), ...options });
  }

  /** Put only if the key has the revision; 0.0: if it is absent. */
  cas(key: string, revision: string, value: string, options: WriteOptions = {}): string[] {
    return this.put(key, value, { flags: bodies.IF_REVISION, revision, ...options });
  }

  /** Puts the value that was uploaded under the number `upload`. */
  putUploaded(key: string, upload: number, options: WriteOptions = {}): string[] {
    return this.put(key, '', { flags: bodies.UPLOADED, payload: bodies.uploadReference(upload, 0), ...options });
  }

  del(key: string, options: WriteOptions = {}): string[] {
    return this.#write(WriteKind.remove, key, options);
  }

  expire(key: string, ttlMs: number, options: WriteOptions = {}): string[] {
    return this.#write(WriteKind.timeToLive, key, { span: ttlMs, ...options });
  }

  incr(key: string, by: bigint = 1n, options: WriteOptions = {}): string[] {
    return this.#write(WriteKind.increment, key, { payload: bodies.i64(by), ...options });
  }

  /** Requests an exclusive lock, and waits at most `waitMs` for it. */
  lock(key: string, waitMs: number, options: WriteOptions = {}): string[] {
    return this.#write(WriteKind.acquire, key, { span: waitMs, ...options });
  }

  /** Requests a lock in a `LockMode`. */
  share(key: string, mode: number, waitMs: number, { lock, ...options }: ShareOptions = {}): string[] {
    return this.lock(key, waitMs, { payload: bodies.lockOf(mode, lock), ...options });
  }

  /** Converts a grant to another mode. A grant sequence of 0 means the exclusive grant. */
  convert(key: string, grant: GrantName, mode: number, waitMs: number, options: WriteOptions = {}): string[] {
    const payload = bodies.conversionOf(mode, grant.sequence);
    return this.lock(key, waitMs, { revision: grant.token, payload, ...options });
  }

  unlock(key: string, token: string, options: WriteOptions = {}): string[] {
    return this.#write(WriteKind.release, key, { revision: token, ...options });
  }

  /** Releases a grant by token and sequence, which is needed for modes other than exclusive. */
  unlockGrant(key: string, { token, sequence }: GrantName, options: WriteOptions = {}): string[] {
    return this.unlock(key, token, { flags: bodies.NAMES_GRANT, payload: bodies.u32(sequence >>> 0), ...options });
  }

  /** Cancels the lock request with this sequence, or releases its grant. */
  cancel(key: string, sequence: number): string[] {
    return this.#write(EntryKind.cancel, key, { sequence, payload: bodies.u32(sequence >>> 0) });
  }

  /** Reads a key. `flags` is a `ReadsFlag`, which selects the consistency. */
  get(key: string, flags = 0): string[] {
    const body = framed(bodies.getk(key));
    body[MARGIN + READ_FLAGS] = flags;
    this.#world.primary.reads.get(this.caller, this.#nextId(), body, MARGIN, op.GETK);
    return this.read();
  }

  scan(parts: Partial<bodies.RangeParts> = {}): string[] {
    const body = framed(bodies.range({ partitions: [PARTITION], ...parts }));
    this.#world.primary.reads.range(this.caller, this.#nextId(), body, MARGIN, body.length - MARGIN);
    return this.read();
  }
}

/** Sessions attached one after the other; each has its own caller. */
export function sessions(world: SessionWorld, ...names: string[]): TestSession[] {
  return names.map((name) => new TestSession(world, name));
}

function framed(body: Uint8Array): Uint8Array {
  const whole = new Uint8Array(body.length + 2 * MARGIN).fill(0xee);
  whole.set(body, MARGIN);
  return whole;
}
