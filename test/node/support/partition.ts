/**
 * A partition with successive primaries and optional backups. The test advances the clock, and decides when entries and
 * acknowledgements are delivered.
 */
import { Arena } from '../../../src/base/arena.ts';
import { writeU16, writeU32 } from '../../../src/base/bytes.ts';
import type { ReplyTarget } from '../../../src/node/connection/reply.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import { AbsenceTokens } from '../../../src/node/partition/absences.ts';
import { CLEARED_PER_TURN } from '../../../src/node/partition/clearance.ts';
import { PartitionBackup } from '../../../src/node/partition/partition-backup.ts';
import { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { PartitionReplica } from '../../../src/node/partition/partition-replica.ts';
import type { PrimaryHost } from '../../../src/node/partition/primary-host.ts';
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
  /** The number of in-sync backups of the primary, which is member 0. The default is 0. */
  readonly backups?: number;
  /** Whether the backups respond from the start, so that the primary serves. The default is true. */
  readonly opens?: boolean;
  /** Largest operation number of an epoch. */
  readonly operationsMax?: number;
}

export class PartitionWorld {
  /** Monotonic milliseconds, as of the beginning of the turn. */
  nowMs = 5000;
  /** The wall clock time that a newly elected primary reads. */
  unixMs: number = UNIX_MS;
  /** How long the process has been paused since the start of the turn. */
  sleptMs = 0;
  /** Whether the node has free memory. */
  room = true;
  roomForSessions = true;
  readsStrictly = false;
  /** The blocking reason of each member that has one. */
  readonly obstacles: Map<number, string> = new Map();
  /** The indexes in `backups` of the backups that neither receive nor send anything. */
  readonly silent: Set<number> = new Set();
  /** When the lease grant of each member ends. A member without an entry has granted it forever. */
  readonly leases: Map<number, number> = new Map();
  /** Since when all members have granted their leases. */
  leasedFromMs: number = Number.NEGATIVE_INFINITY;
  /** The time until which the backups reply, even if the primary has no lease. */
  contactUntilMs: number = Number.NEGATIVE_INFINITY;
  /** The members for which the primary retains no log unless they are in sync. */
  readonly given: Set<number> = new Set();
  readonly parked: ParkedRead[] = [];
  /** The strict reads that wait for a confirmation round. */
  readonly confirming: WaitingRead[] = [];
  readonly losses: string[] = [];
  readonly uploads: Map<number, Uint8Array> = new Map();
  readonly replicas: readonly PartitionReplica[];
  primary: PartitionPrimary;
  /** The backups in member order. The primary's followers have the same order. */
  backups: readonly PartitionBackup[];
  /** The member that is primary according to the cluster map. */
  primaryMember = 0;
  /** The end of the log when the primary last requested replication. */
  replicatedUntil = 0;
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

  /** Starts an epoch in which `primaryMember` is primary and all other members follow it. */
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

  /** Ends the current epoch and makes `member` the primary of `epoch`. Messages in flight are lost. */
  elect(member: number, epoch: number): void {
    this.primaryMember = member;
    this.primary.end();
    for (const backup of this.backups) backup.ended = true;
    [this.primary, this.backups] = this.#begin(epoch);
    this.primary.changed();
  }

  /** Sets when the member's lease grant ends, and clears the primary's cached lease. */
  lease(member: number, untilMs: number): void {
    this.leases.set(member, untilMs);
    this.primary.lease.void();
  }

  /** Advances the clock, and ticks the primary at each heartbeat interval. */
  pass(ms: number): void {
    for (let leftMs = ms; ; leftMs -= HEARTBEAT_MS) {
      this.nowMs += Math.min(leftMs, HEARTBEAT_MS);
      this.primary.tick();
      this.#clear();
      if (leftMs <= HEARTBEAT_MS) return;
    }
  }

  /** Runs turns until no cleanup is due. */
  #clear(): void {
    while (this.#clears) {
      this.#clears = false;
      if (this.primary.clearDue(CLEARED_PER_TURN) >= CLEARED_PER_TURN) this.#clears = true;
    }
  }

  /** R7: simulates a cluster map with too few in-sync replicas to commit. */
  freeze(): void {
    this.primary.primary.frozen = true;
  }

  /** Undoes `freeze`. */
  thaw(): void {
    this.primary.primary.frozen = false;
    this.primary.advance();
  }

  // ---- replication

  follower(backup: number): Follower {
    return this.primary.primary.followers[backup] as Follower;
  }

  /** Sends at most `entriesMax` entries to a backup. */
  send(backup: number, entriesMax: number = Number.POSITIVE_INFINITY): void {
    const { log } = this.primary;
    const follower = this.follower(backup);
    const from = follower.sent;
    const to = Math.min(log.next, from + entriesMax);
    for (let position = from; position < to; position += 1) {
      const offset = log.offset(position);
      const entry = log.data(position).subarray(offset, offset + log.length(position));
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

  /** Delivers a backup's acknowledgement to the primary. */
  acknowledge(backup: number): void {
    const { backup: core, ackStatus, replica } = this.backups[backup] as PartitionBackup;
    const { epoch, operation } = ackStatus === AcceptStatus.mismatch ? core.lacking : replica.core.last;
    if (ackStatus === AcceptStatus.held) this.primary.acknowledged(this.follower(backup), epoch, operation);
    else if (ackStatus === AcceptStatus.mismatch) {
      this.primary.primary.onMismatch(this.follower(backup), epoch, operation);
    }
  }

  /** Sends the commit point to a backup. */
  tellCommit(backup: number): void {
    const { epoch, commitOperation } = this.primary.primary;
    this.#record(backup, epoch, commitOperation, COMMIT_ONLY);
  }

  /** The indexes of the backups that are not silent. */
  get #heard(): number[] {
    return [...this.backups.keys()].filter((backup) => !this.silent.has(backup));
  }

  /** Delivers entries and acknowledgements until none is left. */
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

  /** Serves the parked reads that no longer have to wait. */
  retryParked(): void {
    for (const read of this.parked.splice(0)) {
      const waits = read.until >= 0 && this.primary.applied <= read.until;
      if (waits) this.parked.push(read);
      else this.#read(read, false);
    }
  }

  /** Completes a confirmation round, and serves the strict reads that waited for it. */
  confirmed(): void {
    for (const read of this.confirming.splice(0)) this.#read(read, true);
  }

  #read({ to, messageId, opcode, body }: WaitingRead, confirmed: boolean): void {
    const { reads } = this.primary;
    if (opcode === op.GETK) reads.get(to, messageId, body, 0, opcode, confirmed);
    else reads.range(to, messageId, body, 0, body.length, confirmed);
  }

  // ---- what the primary needs from its node

  #context(): NodeContext {
    const world = this;
    return contextOf({
      get nowMs() {
        return world.nowMs;
      },
      get primaries() {
        return Object.assign([], { [PARTITION]: world.primary });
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
        contactFromMs: () => this.leasedFromMs,
        contactUntilMs: () => this.contactUntilMs,
        roundTripMs: () => 0,
      },
    });
  }

  #host(): PrimaryHost {
    return {
      waveProgress: { effective: 0 },
      absenceTokens: new AbsenceTokens(),
      replicator: {
        replicate: ({ log }) => {
          this.replicatedUntil = log.next;
        },
        defer: () => undefined,
      },
      followers: {
        hasMemory: () => this.room,
        hasMemoryForSession: () => this.roomForSessions,
        causeOfRejection: () => 'memory' as const,
        blockingReason: (follower) => this.#obstacle(follower),
        shouldRetainLogFor: ({ member }) => !this.given.has(member),
      },
      evictor: { isOn: false, onRejected: () => 'KV_OUT_OF_MEMORY', onApplied: () => undefined },
      policies: { isOn: false, check: () => null, passes: () => true, onAdmitted: () => 0 },
      largeWrites: { discardUpload: () => undefined, onAcknowledged: () => undefined },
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
        leaseWaits: 0,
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
