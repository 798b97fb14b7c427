/**
 * A partition at one primary after the other, under the test's control, with its backups if it has any: the clock stands
 * still until it is moved, entries and acknowledgements travel when the test says so.
 */
import { Arena } from '../../../src/base/arena.ts';
import { writeU16, writeU32 } from '../../../src/base/bytes.ts';
import type { ReplyTarget } from '../../../src/node/connection/reply.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import { CLEARED_PER_TURN } from '../../../src/node/partition/clearance.ts';
import { PartitionBackup } from '../../../src/node/partition/partition-backup.ts';
import { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { PartitionReplica } from '../../../src/node/partition/partition-replica.ts';
import { type PrimaryHost, Until } from '../../../src/node/partition/primary-host.ts';
import { HEARTBEAT_MS } from '../../../src/node/peers/peer.ts';
import * as op from '../../../src/protocol/opcode.ts';
import * as codec from '../../../src/protocol/peer-codec.ts';
import { AcceptStatus } from '../../../src/replication/backup.ts';
import { type Follower, FollowerState } from '../../../src/replication/follower.ts';
import { PartitionState } from '../../../src/state/partition-state.ts';
import { contextOf } from './context.ts';

export const PARTITION = 7;
export const EPOCH = 9;
/** Wall time at which the first epoch begins. */
export const UNIX_MS = 1_700_000_000_000;
const COMMIT_ONLY = new Uint8Array(7);

export interface WaitingRead {
  readonly to: ReplyTarget;
  readonly messageId: number;
  readonly opcode: number;
  readonly body: Uint8Array;
}

export interface ParkedRead extends WaitingRead {
  readonly until: number;
}

export interface PartitionWorldOptions {
  /** Member 0 is primary, so many behind it are its backups, all in sync; default 0. */
  readonly backups?: number;
  /** Whether everybody is heard from the beginning, so that everything serves; default true. If not, all are silent. */
  readonly opens?: boolean;
  /** Largest operation number of an epoch. */
  readonly operationsMax?: number;
}

export class PartitionWorld {
  /** Monotonic milliseconds, as of the beginning of the turn. */
  nowMs = 5000;
  /** The wall clock, as whoever is elected reads it. */
  unixMs: number = UNIX_MS;
  /** So much later it really is: the process has slept since. */
  sleptMs = 0;
  /** Whether anything more may be kept. */
  room = true;
  roomForSessions = true;
  readsStrictly = false;
  /** Of members: why they cannot be counted on. */
  readonly obstacles: Map<number, string> = new Map();
  /** Places in `backups` that nothing reaches, and that are not heard. */
  readonly silent: Set<number> = new Set();
  /** Until when members have granted their leases; those that are not here, for ever. */
  readonly leases: Map<number, number> = new Map();
  /** Since when all have. */
  leasedFromMs: number = Number.NEGATIVE_INFINITY;
  /** Members whose log is not kept for them any longer, unless they are in sync. */
  readonly given: Set<number> = new Set();
  readonly parked: ParkedRead[] = [];
  /** Reads that wait for a round. */
  readonly confirming: WaitingRead[] = [];
  readonly losses: string[] = [];
  readonly uploads: Map<number, Uint8Array> = new Map();
  readonly replicas: readonly PartitionReplica[];
  primary: PartitionPrimary;
  /** Those of the others, in the order of their members; the primary's followers stand in the same order. */
  backups: readonly PartitionBackup[];
  /** Member that the cluster map names. */
  primaryMember = 0;
  readonly #operationsMax: number | undefined;
  #clears = false;

  constructor({ backups = 0, opens = true, operationsMax }: PartitionWorldOptions = {}) {
    const takeUpload = (upload: number): Uint8Array => this.#takeUpload(upload);
    this.replicas = Array.from(
      { length: backups + 1 },
      () => new PartitionReplica(PARTITION, () => new PartitionState(new Arena(), takeUpload)),
    );
    this.#operationsMax = operationsMax;
    if (!opens) for (let backup = 0; backup < backups; backup += 1) this.silent.add(backup);
    [this.primary, this.backups] = this.#begin(EPOCH);
    this.primary.changed();
    this.settle();
    this.primary.tick();
  }

  #takeUpload(upload: number): Uint8Array {
    const value = this.uploads.get(upload);
    if (value === undefined) throw new Error(`no value was uploaded under ${upload}`);
    return value;
  }

  /** The member that the cluster map names begins its epoch, everybody else follows it. */
  #begin(epoch: number): [PartitionPrimary, PartitionBackup[]] {
    const { primaryMember, unixMs } = this;
    const limit = this.#operationsMax === undefined ? {} : { operationsMax: this.#operationsMax };
    const replica = this.replicas[primaryMember] as PartitionReplica;
    const primary = new PartitionPrimary(replica, { epoch, unixMs, ...limit }, this.#context(), this.#host());
    const others = [...this.replicas.keys()].filter((member) => member !== primaryMember);
    for (const member of others) primary.primary.follow(member).inSync = true;
    primary.lease.setGrantors(others);
    return [primary, others.map((member) => new PartitionBackup(this.keptBy(member), epoch, primaryMember))];
  }

  keptBy(member: number): PartitionReplica {
    return this.replicas[member] as PartitionReplica;
  }

  /** The cluster map names `member`: whoever was primary is told, and the next epoch begins. What was under way is lost. */
  elect(member: number, epoch: number): void {
    this.primaryMember = member;
    this.primary.end();
    for (const backup of this.backups) backup.ended = true;
    [this.primary, this.backups] = this.#begin(epoch);
    this.primary.changed();
  }

  /** The member has granted its lease until then, and no longer: what was known of it is forgotten. */
  lease(member: number, untilMs: number): void {
    this.leases.set(member, untilMs);
    this.primary.lease.void();
  }

  /** Moves the clock, and lets the partition do what is due with each heartbeat. */
  pass(ms: number): void {
    for (let leftMs = ms; ; leftMs -= HEARTBEAT_MS) {
      this.nowMs += Math.min(leftMs, HEARTBEAT_MS);
      this.primary.tick();
      this.#clear();
      if (leftMs <= HEARTBEAT_MS) return;
    }
  }

  /** Turns pass until nothing is left that can be cleared away now. */
  #clear(): void {
    while (this.#clears) {
      this.#clears = false;
      if (this.primary.clearDue(CLEARED_PER_TURN) >= CLEARED_PER_TURN) this.#clears = true;
    }
  }

  /** R7: the cluster map has left fewer in sync than may commit. */
  freeze(): void {
    this.primary.primary.frozen = true;
  }

  /** There are enough again. */
  thaw(): void {
    this.primary.primary.frozen = false;
    this.primary.advance();
  }

  // ---- replication

  follower(backup: number): Follower {
    return this.primary.primary.followers[backup] as Follower;
  }

  /** Hands a backup at most `entriesMax` entries. */
  send(backup: number, entriesMax: number = Number.POSITIVE_INFINITY): void {
    const { log } = this.primary;
    const follower = this.follower(backup);
    const from = follower.sent;
    const to = Math.min(log.next, from + entriesMax);
    for (let position = from; position < to; position += 1) {
      const offset = log.offset(position);
      const entry = log.data.subarray(offset, offset + log.length(position));
      this.#record(backup, log.epoch(position), log.operation(position), entry);
    }
    follower.sent = to;
  }

  #record(backup: number, epoch: number, operation: number, entry: Uint8Array): void {
    const { primary } = this.primary;
    const record = new Uint8Array(codec.RECORD_KIND + entry.length);
    writeU32(record, 0, record.length - 4);
    writeU16(record, codec.RECORD_PARTITION, PARTITION);
    writeU32(record, codec.RECORD_CONFIGURATION, primary.epoch);
    writeU32(record, codec.RECORD_EPOCH, epoch);
    writeU32(record, codec.RECORD_OPERATION, operation);
    writeU32(record, codec.RECORD_COMMIT, epoch === primary.epoch ? primary.commitOperation : 0);
    record.set(entry, codec.RECORD_KIND);
    this.backups[backup]?.record(record, 0, record.length, this.nowMs);
  }

  /** Tells the primary what a backup holds. */
  acknowledge(backup: number): void {
    const { backup: core, ackStatus, replica } = this.backups[backup] as PartitionBackup;
    const { epoch, operation } = ackStatus === AcceptStatus.mismatch ? core.lacking : replica.core.last;
    if (ackStatus === AcceptStatus.held) this.primary.acknowledged(this.follower(backup), epoch, operation);
    else if (ackStatus === AcceptStatus.mismatch) {
      this.primary.primary.onMismatch(this.follower(backup), epoch, operation);
    }
  }

  /** Tells a backup how far everything is committed. */
  tellCommit(backup: number): void {
    const { epoch, commitOperation } = this.primary.primary;
    this.#record(backup, epoch, commitOperation, COMMIT_ONLY);
  }

  /** Everybody who is not silent. */
  get #heard(): number[] {
    return [...this.backups.keys()].filter((backup) => !this.silent.has(backup));
  }

  /** Carries everything there and back until nothing is left to do. */
  settle(): void {
    do {
      for (const backup of this.#heard) {
        this.send(backup);
        this.acknowledge(backup);
      }
      this.#clear();
    } while (this.#heard.some((backup) => this.follower(backup).sent < this.primary.log.next));
    for (const backup of this.#heard) this.tellCommit(backup);
  }

  // ---- reads that wait

  /** Answers the reads that were put aside and need not wait any longer. */
  retryParked(): void {
    for (const read of this.parked.splice(0)) {
      const waits =
        read.until === Until.leased ? !this.primary.lease.holds : read.until >= 0 && this.primary.applied <= read.until;
      if (waits) this.parked.push(read);
      else this.#read(read, false);
    }
  }

  /** A round has confirmed the primary: answers the reads that waited for it. */
  confirmed(): void {
    for (const read of this.confirming.splice(0)) this.#read(read, true);
  }

  #read({ to, messageId, opcode, body }: WaitingRead, confirmed: boolean): void {
    const { reads } = this.primary;
    if (opcode === op.GETK) reads.get(to, messageId, body, 0, opcode, confirmed);
    else reads.scan(to, messageId, body, 0, body.length, opcode, confirmed);
  }

  // ---- what the primary asks of its node

  #context(): NodeContext {
    const world = this;
    return contextOf({
      get nowMs() {
        return world.nowMs;
      },
      touch: () => this.nowMs + this.sleptMs,
      primaryOf: () => this.primaryMember,
      memory: { admitLock: () => false },
      settings: {
        get reads() {
          return world.readsStrictly ? 'strict' : 'lease';
        },
      },
      members: {
        leaseUntilMs: (member) => this.leases.get(member) ?? Number.POSITIVE_INFINITY,
        leaseFromMs: () => this.leasedFromMs,
      },
    });
  }

  #host(): PrimaryHost {
    return {
      replicator: { replicate: () => undefined },
      followers: {
        hasMemory: () => this.room,
        hasMemoryForSession: () => this.roomForSessions,
        blockingReason: (follower) => this.#obstacle(follower),
        shouldRetainLogFor: ({ member }) => !this.given.has(member),
      },
      evictor: { isOn: false, onRejected: () => 'KV_OUT_OF_MEMORY', onApplied: () => undefined },
      largeWrites: { discardUpload: () => undefined },
      clearance: {
        wait: () => {
          this.#clears = true;
        },
      },
      leasedReplies: { may: (lease) => lease.holds, mayNow: (lease) => lease.holds },
      parked: {
        park: (_, until, to, messageId, opcode, body) => void this.parked.push({ until, to, messageId, opcode, body }),
      },
      strictReads: {
        add: (_, to, messageId, opcode, body) => void this.confirming.push({ to, messageId, opcode, body }),
      },
      losses: {
        add: (partition, session, count, key) =>
          void this.losses.push(`${partition} ${session} ${count} ${Buffer.from(key)}`),
      },
      connections: { of: () => null },
    };
  }

  #obstacle({ member, state }: Follower): string | null {
    const reason = this.obstacles.get(member);
    if (reason !== undefined) return reason;
    return state === FollowerState.following ? null : `replica ${member} has not joined yet`;
  }
}
