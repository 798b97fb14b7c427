// L15: a primary admits only leases that the cluster map covers, whatever happens to its proposals.
import test from 'ava';
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import { decodeCommand, decodeMap, encodeCommand, encodeMap } from '../../../src/cluster/cluster-map-codec.ts';
import type { Command } from '../../../src/cluster/commands.ts';
import { leaseBoundOf } from '../../../src/cluster/lease-bounds.ts';
import { applyCommand } from '../../../src/cluster/reducer.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import { LeaseBoundKeeper, LOWER_AFTER_MS } from '../../../src/node/locks/lease-bound-keeper.ts';
import * as bodies from '../../helpers/bodies.ts';
import { mapOf, withPartition } from '../../helpers/cluster-maps.ts';
import { contextOf } from '../support/context.ts';
import { EPOCH, PARTITION, PartitionWorld } from '../support/partition.ts';
import { TestSession } from '../support/session.ts';

/** A primary whose proposals are committed only when the test says so. */
class Scene {
  readonly world = new PartitionWorld({ backups: 1 });
  readonly proposed: Command[] = [];
  readonly context: NodeContext;
  readonly keeper: LeaseBoundKeeper;

  constructor() {
    const first = mapOf({ addresses: ['a:1'], partitions: PARTITION + 1, replicas: 1, min: 1 });
    const bounded = { ...first, settings: { ...first.settings, maxLeaseMs: 60_000 } };
    this.context = contextOf({ control: { propose: (command) => void this.proposed.push(command) } });
    this.context.clusterMap = withPartition(bounded, PARTITION, { epoch: EPOCH, firstEpoch: EPOCH });
    this.context.nowMs = this.world.nowMs;
    this.keeper = new LeaseBoundKeeper(this.context, { leaseBoundsChanged: () => undefined });
    this.keeper.onEpochStarted(this.world.primary);
  }

  get map(): ClusterMap {
    return this.context.clusterMap as ClusterMap;
  }

  get boundMs(): number {
    return leaseBoundOf(this.map, PARTITION).leaseMs;
  }

  session(leaseMs: number): TestSession {
    const session = new TestSession(this.world, `lease ${leaseMs}`, leaseMs);
    session.attach();
    this.world.settle();
    return session;
  }

  admitsLock({ attachment }: TestSession): boolean {
    const body = bodies.write({ attachment, sequence: 1, key: 'job' });
    const admits = this.keeper.admitsLock(this.world.primary, body, 0, body.length);
    this.keeper.endOfTurn();
    return admits;
  }

  admitsAttach(session: Uint8Array, leaseMs: number): boolean {
    const body = bodies.attach({ partition: PARTITION, session, leaseMs });
    const admits = this.keeper.admitsAttach(this.world.primary, leaseMs, body, 0);
    this.keeper.endOfTurn();
    return admits;
  }

  commit(commands: readonly Command[] = this.proposed.splice(0)): void {
    for (const command of commands) {
      this.context.clusterMap = applyCommand(this.map, decodeCommand(encodeCommand(command)) as Command).clusterMap;
    }
    this.keeper.endOfTurn();
  }

  /** Lets two observation periods pass. Sessions do not expire meanwhile. */
  idle(): void {
    for (let period = 0; period < 2; period += 1) {
      this.world.nowMs += LOWER_AFTER_MS;
      this.context.nowMs = this.world.nowMs;
      this.keeper.tick();
    }
  }
}

function withBound(leaseMs: number): { scene: Scene; session: TestSession } {
  const scene = new Scene();
  const session = scene.session(leaseMs);
  scene.admitsLock(session);
  scene.commit();
  return { scene, session };
}

test("a primary grants a lock only after Raft has recorded a maximum lease duration that is at least as long as the lock's lease", (t) => {
  const scene = new Scene();
  const session = scene.session(10_000);
  t.false(scene.admitsLock(session));
  t.false(scene.admitsLock(session));
  t.is(scene.proposed.length, 1);
  scene.commit();
  t.true(scene.admitsLock(session));
  t.true(scene.admitsLock(scene.session(5000)));
  t.is(scene.boundMs, 10_000);
  t.deepEqual(decodeMap(encodeMap(scene.map))?.leases, scene.map.leases);
});

test('when the maximum lock lease recorded in Raft is lowered and then raised, a late duplicate of the proposal to lower it has no effect', (t) => {
  const { scene, session } = withBound(10_000);
  scene.idle();
  const lowering = scene.proposed.splice(0);
  t.false(scene.admitsLock(session));
  scene.commit();
  t.true(scene.admitsLock(session));
  scene.commit(lowering);
  t.is(scene.boundMs, 10_000);
});

test('a deposed primary cannot lower the maximum lock lease duration that is recorded in Raft', (t) => {
  const { scene } = withBound(10_000);
  scene.idle();
  t.not(scene.proposed.length, 0);
  scene.context.clusterMap = withPartition(scene.map, PARTITION, { epoch: EPOCH + 1 });
  scene.commit();
  t.is(scene.boundMs, 10_000);
});

test('while a lock request is uncommitted, the primary does not propose to lower the maximum lock lease duration that is recorded in Raft', (t) => {
  const { scene, session } = withBound(10_000);
  t.true(scene.admitsLock(session));
  session.lock('job', 0);
  scene.idle();
  t.deepEqual(scene.proposed, []);
});

test('a session can lengthen its lease only after the maximum lease duration that is recorded in Raft has been raised to match', (t) => {
  const { scene, session } = withBound(10_000);
  t.true(scene.admitsAttach(session.id, 10_000));
  t.false(scene.admitsAttach(session.id, 30_000));
  scene.commit();
  t.true(scene.admitsAttach(session.id, 30_000));
  t.is(scene.boundMs, 30_000);
});

test('while a session with a longer lease than the maximum recorded in Raft is being opened, new lock requests have to wait', (t) => {
  const { scene, session } = withBound(10_000);
  t.true(scene.admitsAttach(new Uint8Array(16).fill(1), 30_000));
  t.false(scene.admitsLock(session));
});

test('when a cluster starts to use a store that already has data, it assumes that locks with the longest allowed lease may still be held', (t) => {
  const { scene } = withBound(10_000);
  scene.commit([
    { kind: 'use-store', choice: { kind: 'local', mode: 'behind' }, adopts: true, onLoss: 'auto', nowMs: 1 },
  ]);
  t.is(scene.boundMs, 60_000);
});
