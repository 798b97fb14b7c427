/** R13: the values and ages that replicas report for stale reads, and which backups a primary confirms as current. */
import test from 'ava';
import { CLOCK_DRIFT } from '../../../src/base/clock-drift.ts';
import { type ClusterMap, NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import { Uploads } from '../../../src/node/connection/uploads.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import { StaleReads } from '../../../src/node/partition/stale-reads.ts';
import { Peer } from '../../../src/node/peers/peer.ts';
import { AGE_UNKNOWN } from '../../../src/protocol/client-codec.ts';
import { FollowerState } from '../../../src/replication/follower.ts';
import * as bodies from '../../helpers/bodies.ts';
import { mapOf, withPartition } from '../../helpers/cluster-maps.ts';
import { Caller } from '../support/caller.ts';
import { contextOf } from '../support/context.ts';
import { PARTITION, PartitionWorld } from '../support/partition.ts';
import { TestSession } from '../support/session.ts';

const HEARTBEAT_MS = 100;
const ADDRESSES = ['a:1', 'b:1', 'c:1'];
const founded = mapOf({ addresses: ADDRESSES, partitions: 8 });
const ISR = [0, 1, 2];

/** Serves stale reads on one of three members. Member 0 is the primary. */
class Member {
  readonly context: NodeContext;
  readonly reads: StaleReads;
  readonly caller: Caller = new Caller();
  readonly #world: PartitionWorld;

  constructor(world: PartitionWorld, self: number) {
    this.#world = world;
    const kept = world.keptBy(self);
    const peers = ISR.filter((slot) => slot !== self).map((slot, index) => {
      const peer = new Peer(index, ADDRESSES[slot] as string, { host: 'n', port: slot }, new Uploads(1, () => true));
      peer.slot = slot;
      return peer;
    });
    this.context = contextOf({
      get nowMs() {
        return world.nowMs;
      },
      touch: () => world.nowMs + world.sleptMs,
      clusterMap: withPartition(founded, PARTITION, { primary: 0, isr: ISR }),
      get primaries() {
        return sparse(self === world.primaryMember ? world.primary : null);
      },
      get backups() {
        return sparse(world.backups.find((backup) => backup.replica === kept) ?? null);
      },
      replicas: sparse(kept),
      peers,
      members: { self, peerOf: (slot) => this.peerOf(slot) },
    });
    this.reads = new StaleReads(this.context, { onStaleRead: () => undefined });
  }

  peerOf(slot: number): Peer | null {
    return this.context.peers.find((peer) => peer.slot === slot) ?? null;
  }

  /** Returns the value, TTL and age in the reply, or null if the member does not reply. */
  get(key: string): { value: string | null; ttlMs: number; ageMs: number } | null {
    const body = bodies.getk(key);
    if (!this.reads.get(PARTITION, this.caller, 1, body, 0)) return null;
    const [reply] = this.caller.takeFrames();
    if (reply === undefined) return { value: '(in pieces)', ttlMs: 0, ageMs: this.caller.large.at(-1)?.[2] as number };
    const told = Buffer.from(reply.body);
    const hasValue = (told.readUInt8(0) & 1) === 1;
    const value = hasValue ? told.subarray(19).toString() : null;
    if ((told.readUInt8(0) & 4) === 0) throw new Error('it is not labelled');
    return { value, ttlMs: told.readUIntBE(9, 6), ageMs: told.readUInt32BE(15) };
  }

  /** Delivers two heartbeats of the primary. The second echoes this node's latest heartbeat. */
  vouchedFor(): void {
    const version = this.context.clusterMap?.version ?? 0;
    const peer = this.peerOf(0) as Peer;
    const sent = this.#world.nowMs * 1000;
    this.reads.onHeartbeat(peer, true, version, sent, 0);
    this.reads.onHeartbeat(peer, true, version, sent + HEARTBEAT_MS * 1000, sent);
  }
}

/** Returns an array by partition that has only the partition under test. */
function sparse<T>(own: T): (T | null)[] {
  return Array.from({ length: 8 }, (_, partition) => (partition === PARTITION ? own : null));
}

function worldWith(...pairs: readonly (readonly [key: string, value: string])[]): PartitionWorld {
  const world = new PartitionWorld({ backups: 2 });
  const session = new TestSession(world);
  for (const [key, value] of pairs) session.put(key, value);
  world.settle();
  return world;
}

test('R13: a primary with a valid read lease answers a stale read with a staleness of 0', (t) => {
  const member = new Member(worldWith(['k', 'one']), 0);
  t.deepEqual(member.get('k'), { value: 'one', ttlMs: 0, ageMs: 0 });
  t.deepEqual(member.get('none'), { value: null, ttlMs: 0, ageMs: 0 });
});

test('R13: a primary reports the time since its read lease expired as the staleness of a read', (t) => {
  const world = worldWith(['k', 'one']);
  const member = new Member(world, 0);
  world.leases.set(1, world.nowMs + 100);
  t.is(member.get('k')?.ageMs, 0);
  world.sleptMs = 2100; // The clock is read for each reply, so a paused process notices the pause.
  t.is(member.get('k')?.ageMs, 2000);
});

test('R9, R11, R13: a primary answers a stale read with an unknown staleness while it is starting or the cluster has no Raft leader', (t) => {
  const world = worldWith(['k', 'one']);
  world.primary.lacksCommander = true;
  t.deepEqual(new Member(world, 0).get('k'), { value: 'one', ttlMs: 0, ageMs: AGE_UNKNOWN });
  const starting = new PartitionWorld({ backups: 2, opens: false });
  t.is(new Member(starting, 0).get('k')?.ageMs, AGE_UNKNOWN);
});

test('R13: a backup reports unknown staleness until its primary confirms that the backup is up to date', (t) => {
  const world = worldWith(['k', 'one']);
  const member = new Member(world, 1);
  t.deepEqual(member.get('k'), { value: 'one', ttlMs: 0, ageMs: AGE_UNKNOWN });
  member.vouchedFor();
  t.is(member.get('k')?.ageMs, HEARTBEAT_MS * (1 + CLOCK_DRIFT));
  world.nowMs += 5000;
  t.is(member.get('k')?.ageMs, 5000 + HEARTBEAT_MS * (1 + CLOCK_DRIFT), 'silence makes it older');
});

test('R5, R13: a stale read never returns an uncommitted write', (t) => {
  const world = worldWith(['k', 'one']);
  world.silent.add(0);
  new TestSession(world, 'b');
  const session = new TestSession(world, 'c');
  session.put('k', 'two');
  world.send(1);
  t.is(new Member(world, 2).get('k')?.value, 'one');
});

test('R13: after the in-sync set changes, a backup measures staleness from when it was last known to be up to date', (t) => {
  const world = worldWith(['k', 'one']);
  const member = new Member(world, 1);
  member.vouchedFor();
  const told = member.get('k')?.ageMs as number;
  member.reads.mapChanging();
  member.context.clusterMap = withPartition(member.context.clusterMap as ClusterMap, PARTITION, { isr: [0, 1] });
  world.nowMs += 1000;
  t.is(member.get('k')?.ageMs, told + 1000);
  const fresh = new Member(world, 2);
  fresh.vouchedFor();
  fresh.context.clusterMap = withPartition(fresh.context.clusterMap as ClusterMap, PARTITION, { isr: [0, 2] });
  t.is(fresh.get('k')?.ageMs, AGE_UNKNOWN);
});

test('R8, R13: an out-of-sync replica serves stale reads only if it has every committed write', (t) => {
  const member = new Member(worldWith(['k', 'one']), 1);
  member.context.clusterMap = withPartition(founded, PARTITION, { primary: 0, isr: [0, 2], eligible: [] });
  t.is(member.get('k'), null);
  member.context.clusterMap = withPartition(founded, PARTITION, { primary: 0, isr: [0], eligible: [1] });
  t.is(member.get('k')?.value, 'one');
});

test('R4, R13: a node that is not in the cluster map serves no stale read', (t) => {
  const member = new Member(worldWith(['k', 'one']), 1);
  member.context.members.self = NO_MEMBER;
  t.is(member.get('k'), null);
});

test('R23: until the removal of an expired key commits, a stale read returns the key and reports a TTL of 1 ms', (t) => {
  const world = new PartitionWorld({ backups: 2 });
  const session = new TestSession(world);
  session.put('k', 'one', { span: 1000 });
  world.settle();
  const member = new Member(world, 1);
  t.is(member.get('k')?.ttlMs, 1000);
  world.nowMs += 600;
  t.is(member.get('k')?.ttlMs, 400);
  world.nowMs += 600;
  t.like(member.get('k'), { value: 'one', ttlMs: 1 });
  t.like(new Member(world, 0).get('k'), { value: 'one', ttlMs: 1 }, 'the primary does not wait for it either');
  t.is(world.parked.length, 0);
  world.primary.tick();
  world.settle();
  t.is(member.get('k')?.value, null);
});

test('R12, R13: stale reads report unknown staleness after a clock jump', (t) => {
  const member = new Member(worldWith(['k', 'one']), 1);
  member.vouchedFor();
  member.reads.void();
  t.is(member.get('k')?.ageMs, AGE_UNKNOWN);
});

test('R9, R13: when a replica is reset, it discards the time at which it was last known to be up to date, from which it computes staleness', (t) => {
  const world = worldWith(['k', 'one']);
  const member = new Member(world, 1);
  member.vouchedFor();
  t.not(member.get('k')?.ageMs, AGE_UNKNOWN);
  world.keptBy(1).forget();
  t.is(world.keptBy(1).latestMs, Number.NEGATIVE_INFINITY);
});

test('R19, R13: a replica outside the in-sync set reports unknown staleness even if the primary says it is up to date', (t) => {
  const world = worldWith(['k', 'one']);
  const member = new Member(world, 1);
  member.context.clusterMap = withPartition(member.context.clusterMap as ClusterMap, PARTITION, { isr: [0, 2] });
  member.vouchedFor();
  member.reads.mapChanging();
  member.context.clusterMap = withPartition(member.context.clusterMap as ClusterMap, PARTITION, { isr: [0, 1, 2] });
  t.is(member.get('k')?.ageMs, AGE_UNKNOWN);
  member.vouchedFor();
  t.not(member.get('k')?.ageMs, AGE_UNKNOWN);
});

// ---- which backups a primary confirms as current

function vouches(member: Member): boolean[] {
  member.reads.vouch();
  return member.context.peers.map((peer) => peer.vouches);
}

test('R13: a primary tells a backup that it is up to date only while the read lease is valid', (t) => {
  const world = worldWith();
  const member = new Member(world, 0);
  t.deepEqual(vouches(member), [true, true]);
  world.follower(0).state = FollowerState.unknown;
  t.deepEqual(vouches(member), [false, true], 'it has not been told how far everything is committed');
  world.follower(0).state = FollowerState.following;
  t.deepEqual(vouches(member), [true, true]);
  world.leases.set(2, world.nowMs);
  world.primary.lease.void();
  t.deepEqual(vouches(member), [false, false]);
});

test('R8, R13: a primary does not tell backups that they are up to date while it cannot serve requests', (t) => {
  const world = worldWith();
  const member = new Member(world, 0);
  world.freeze();
  t.deepEqual(vouches(member), [false, false]);
  world.thaw();
  t.deepEqual(vouches(member), [true, true]);
  world.primary.lacksCommander = true;
  t.deepEqual(vouches(member), [false, false]);
  t.deepEqual(vouches(new Member(new PartitionWorld({ backups: 2, opens: false }), 0)), [false, false]);
});

test('R12, R13: an elected primary does not tell backups that they are up to date before it has taken over', (t) => {
  const member = new Member(worldWith(), 1);
  t.deepEqual(vouches(member), [true, true], 'primary of nothing');
  member.context.elected.add(PARTITION);
  t.deepEqual(vouches(member), [false, false]);
});
