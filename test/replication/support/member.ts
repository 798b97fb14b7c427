/**
 * A simulated member for the random schedules. It can crash and restart, and takes its role from its own, possibly
 * outdated, view of the cluster map.
 */
import { WriteKind } from '../../../src/protocol/operations.ts';
import { AcceptStatus, Backup } from '../../../src/replication/backup.ts';
import type { EpochStart } from '../../../src/replication/epoch-starts.ts';
import { type Follower, FollowerState } from '../../../src/replication/follower.ts';
import { Primary } from '../../../src/replication/primary.ts';
import { Replica } from '../../../src/replication/replica.ts';
import { ENTRY_HEAD_BYTES } from '../../../src/replication/replication-log.ts';
import { describeEntry, plainEntry } from './entries.ts';
import type { Configuration, InSyncChange } from './tiny-map.ts';

interface SentRecord {
  readonly epoch: number;
  readonly operation: number;
  /** The encoded entry, or null if the record carries only the commit point. */
  readonly raw: Uint8Array | null;
  readonly commit: number;
}

/** A message between members. `configuration` is the epoch to which it belongs. */
export type Packet = { readonly configuration: number } & (
  | { readonly kind: 'entries'; readonly records: readonly SentRecord[] }
  | { readonly kind: 'answer'; readonly status: number; readonly epoch: number; readonly operation: number }
  | { readonly kind: 'snapshot'; readonly position: number; readonly epochs: readonly EpochStart[]; held: string[] }
  /** A position of −1 means that the snapshot was older than the receiver's state. */
  | { readonly kind: 'installed'; readonly position: number }
);

export class Member {
  readonly id: number;
  replica: Replica = new Replica();
  backup: Backup = new Backup(this.replica);
  /** Counts the restarts of this member. */
  incarnation = 0;
  alive = true;
  /** The last applied cluster map, or null until the map names this incarnation. */
  clusterMap: Configuration | null = null;
  primaryEpoch: Primary | null = null;
  /** Whether a message from the current primary has arrived. */
  heard = false;
  /** The last in-sync change that this member proposed as primary. */
  proposal: InSyncChange | null = null;
  /** All entries of the log by position, including the ones that were dropped since. */
  held: string[] = [];
  /** The incarnation of each member when a link to it was last established. */
  met: number[];
  /** Whether the primary retains log entries for followers that are out of sync. */
  patient: boolean;
  /** The rule violation that this member has detected, if any. */
  violation: string | null = null;
  readonly #min: number;
  readonly #operationsMax: number;

  constructor(id: number, members: number, min: number, operationsMax: number, patient: boolean) {
    this.id = id;
    this.met = new Array(members).fill(0);
    this.#min = min;
    this.#operationsMax = operationsMax;
    this.patient = patient;
  }

  crash(): void {
    this.alive = false;
    this.primaryEpoch = null;
    this.proposal = null;
    this.clusterMap = null;
  }

  /** Starts a new, empty incarnation that the cluster map does not name yet. */
  restart(): void {
    this.alive = true;
    this.incarnation += 1;
    this.replica = new Replica();
    this.backup = new Backup(this.replica);
    this.held = [];
    this.met = this.met.map(() => -1);
  }

  // ---- the cluster map

  learn(clusterMap: Configuration): void {
    const before = this.clusterMap;
    this.clusterMap = clusterMap;
    if (this.primaryEpoch !== null && (clusterMap.primary !== this.id || clusterMap.epoch !== this.primaryEpoch.epoch))
      this.primaryEpoch = null;
    if (clusterMap.primary === this.id) return this.#lead(clusterMap);
    if (before?.epoch === clusterMap.epoch) return;
    this.heard = false;
    this.backup = new Backup(this.replica);
    this.replica.promise(clusterMap.epoch);
  }

  #lead(clusterMap: Configuration): void {
    if (this.primaryEpoch === null) {
      this.primaryEpoch = new Primary(this.replica, clusterMap.epoch, 0, this.#operationsMax);
      this.#note();
    }
    const { primaryEpoch } = this;
    for (const [member] of clusterMap.incarnations.entries()) {
      if (member === this.id) continue;
      const follower = primaryEpoch.follower(member) ?? primaryEpoch.follow(member);
      follower.inSync = clusterMap.isr.includes(member);
      follower.proposed = false;
    }
    primaryEpoch.frozen = clusterMap.isr.length < this.#min;
    primaryEpoch.advance();
  }

  /** Returns whether the cluster map names this incarnation, so that its messages are accepted (R3). */
  names(member: number, incarnation: number): boolean {
    return this.clusterMap !== null && this.clusterMap.incarnations[member] === incarnation;
  }

  // ---- at the primary

  get writable(): boolean {
    const { primaryEpoch } = this;
    return primaryEpoch?.serving === true && !primaryEpoch.frozen && !primaryEpoch.exhausted;
  }

  append(content: number): void {
    const raw = plainEntry(content);
    this.primaryEpoch?.append(WriteKind.put, 0, raw, ENTRY_HEAD_BYTES, raw.length);
    this.primaryEpoch?.advance();
    this.#note();
  }

  /** Returns up to `entriesMax` entries for a follower, or null if there is nothing to send. */
  nextFor(member: number, entriesMax: number): Packet | null {
    const { primaryEpoch } = this;
    const follower = primaryEpoch?.follower(member) ?? null;
    if (primaryEpoch === null || follower === null) return null;
    if (follower.state === FollowerState.needsSnapshot) return this.#snapshotFor(follower, primaryEpoch);
    const { log } = this.replica;
    if (follower.sent < log.first) primaryEpoch.onMismatch(follower, 0, 0);
    const to = Math.min(log.next, follower.sent + entriesMax);
    const records: SentRecord[] = [];
    for (let position = follower.sent; position < to; position += 1)
      records.push(this.#recordOf(position, primaryEpoch));
    follower.sent = to;
    return records.length === 0 ? null : { kind: 'entries', configuration: primaryEpoch.epoch, records };
  }

  #recordOf(position: number, { epoch: serving, commitOperation }: Primary): SentRecord {
    const { log } = this.replica;
    const epoch = log.epoch(position);
    const offset = log.offset(position);
    const raw = log.data(position).slice(offset, offset + log.length(position));
    return { epoch, operation: log.operation(position), raw, commit: epoch === serving ? commitOperation : 0 };
  }

  #snapshotFor(follower: Follower, { epoch: configuration }: Primary): Packet | null {
    if (follower.snapshotAt >= 0) return null;
    const { commit: position, epochs } = this.replica;
    follower.snapshotAt = position;
    const starts = epochs.list.filter(({ start }) => start < position);
    return { kind: 'snapshot', configuration, position, epochs: starts, held: this.held.slice(0, position) };
  }

  commitFor(member: number): Packet | null {
    const { primaryEpoch } = this;
    if (primaryEpoch === null || primaryEpoch.commitOperation === 0) return null;
    if (primaryEpoch.follower(member)?.state !== FollowerState.following) return null;
    const { epoch, commitOperation: commit } = primaryEpoch;
    return { kind: 'entries', configuration: epoch, records: [{ epoch, operation: commit, raw: null, commit }] };
  }

  /** Handles a new link to the given incarnation of `member`. */
  linked(member: number, incarnation: number): void {
    const follower = this.primaryEpoch?.follower(member) ?? null;
    if (follower !== null && this.met[member] !== incarnation) this.primaryEpoch?.resetFollower(follower);
    this.met[member] = incarnation;
    if (follower === null) return;
    follower.snapshotAt = -1;
    this.primaryEpoch?.resend(follower);
  }

  /** R19: returns whether the follower can be proposed for the in-sync set now. */
  hasCaughtUp(follower: Follower): boolean {
    const { primaryEpoch } = this;
    if (primaryEpoch === null || follower.mustHold || follower.state !== FollowerState.following) return false;
    if (!this.names(follower.member, this.met[follower.member] as number)) return false;
    return follower.match >= primaryEpoch.commit && follower.match > primaryEpoch.barrier;
  }

  /** Drops the log entries that no follower needs. */
  drop(): void {
    const { replica, primaryEpoch } = this;
    let from = replica.commit;
    for (const follower of primaryEpoch?.followers ?? []) {
      if (follower.mustHold || this.patient) from = Math.min(from, follower.neededFrom);
    }
    if (from > replica.log.first) replica.dropBefore(from);
  }

  // ---- messages

  /** Handles a packet from member `from` and returns the reply. */
  take(from: number, packet: Packet): Packet | null {
    const { clusterMap } = this;
    if (clusterMap === null || packet.configuration > clusterMap.epoch) return null;
    if (packet.kind === 'entries') return this.#taken(packet.configuration, packet.records);
    if (packet.kind === 'snapshot') return this.#install(from, packet);
    const follower = this.primaryEpoch?.follower(from) ?? null;
    if (this.primaryEpoch === null || follower === null || packet.configuration !== this.primaryEpoch.epoch)
      return null;
    if (packet.kind === 'installed') {
      follower.snapshotAt = -1;
      if (packet.position < 0 || follower.state !== FollowerState.needsSnapshot) return null;
      follower.state = FollowerState.unknown;
      follower.sent = packet.position;
    } else this.#answered(this.primaryEpoch, follower, packet.status, packet.epoch, packet.operation);
    return null;
  }

  #answered(primaryEpoch: Primary, follower: Follower, status: number, epoch: number, operation: number): void {
    if (!primaryEpoch.hasAppended(epoch, operation)) {
      this.violation = 'R6: a follower acknowledged an entry that was never appended';
      return;
    }
    if (status === AcceptStatus.held) primaryEpoch.onAcknowledged(follower, epoch, operation);
    else if (status === AcceptStatus.mismatch) {
      if (epoch === primaryEpoch.epoch) primaryEpoch.onAcknowledged(follower, epoch, operation);
      primaryEpoch.onMismatch(follower, epoch, operation);
    }
  }

  /** Appends the received entries. The status of the last one determines the reply. */
  #taken(configuration: number, records: readonly SentRecord[]): Packet | null {
    const { backup, replica } = this;
    if (this.primaryEpoch !== null && configuration === this.primaryEpoch.epoch) return null;
    let status = -1;
    if (configuration === this.clusterMap?.epoch) this.heard = true;
    for (const { epoch, operation, raw, commit } of records) {
      if (raw !== null) {
        if (
          configuration === replica.promised &&
          backup.wouldTruncateCommitted(backup.appendPositionOf(epoch, operation, raw, 0))
        ) {
          this.violation = 'R15: a primary would truncate committed entries';
          return null;
        }
        status = backup.accept(configuration, epoch, operation, raw, 0, raw.length, 0);
        if (status === AcceptStatus.held && configuration < replica.promised) {
          this.violation = 'R2: a backup acknowledged an epoch below the one that it has promised';
        }
        this.#note();
      }
      if (configuration === replica.promised) backup.committed(epoch, commit);
    }
    const { epoch, operation } = status === AcceptStatus.mismatch ? backup.lacking : replica.last;
    return status < 0 ? null : { kind: 'answer', configuration, status, epoch, operation };
  }

  /** Reports the end of the log to a new primary. The member repeats this until the primary responds. */
  announce(): Packet | null {
    if (this.clusterMap === null || this.primaryEpoch !== null) return null;
    const { epoch, operation } = this.replica.last;
    return { kind: 'answer', configuration: this.clusterMap.epoch, status: AcceptStatus.mismatch, epoch, operation };
  }

  #install(from: number, packet: Packet & { kind: 'snapshot' }): Packet | null {
    const { configuration, position, epochs, held } = packet;
    const { replica, clusterMap } = this;
    if (clusterMap?.primary !== from || clusterMap.epoch !== configuration) return null;
    if (position < replica.commit) return { kind: 'installed', configuration, position: -1 };
    const last = epochs.at(-1) ?? { epoch: 0, start: 0 };
    const isHeld = replica.epochs.after(last.epoch, position - last.start, replica.log.next) === position;
    if (!isHeld) {
      replica.restart(position, epochs, 0, 0);
      this.held = [...held];
    }
    this.heard = false;
    return { kind: 'installed', configuration, position };
  }

  /** Updates `held` from the log. */
  #note(): void {
    const { log } = this.replica;
    this.held.length = Math.min(this.held.length, log.next);
    for (let position = log.first; position < log.next; position += 1) {
      this.held[position] = describeEntry(log, position);
    }
  }
}
