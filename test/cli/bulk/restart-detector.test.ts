/** Tests that a long-running command fails if nodes are restarted while it runs. */
import { EventEmitter } from 'node:events';
import test from 'ava';
import { Interruption } from '../../../src/cli/bulk/interruption.ts';
import { RestartDetector } from '../../../src/cli/bulk/restart-detector.ts';
import type { ClusterStatus } from '../../../src/client/admin/cluster-status.ts';
import { KeyvalError } from '../../../src/errors.ts';

/** A fake client for a cluster of two nodes. */
class Cluster extends EventEmitter {
  readonly incarnations: Map<string, string> = new Map([
    ['a:1', 'a1'],
    ['b:1', 'b1'],
  ]);
  obstacle: string | null = null;
  readonly away: Set<string> = new Set();
  /** Runs when the detector pings a node in its final check. */
  pinged: () => void = () => undefined;

  status(): Promise<ClusterStatus> {
    const nodes = [{ endpoint: 'a:1', state: 'up', obstacle: this.obstacle }];
    return Promise.resolve({ cluster: 'keyval', nodes } as unknown as ClusterStatus);
  }

  min = 1;

  admin() {
    return { views: async () => [{ endpoint: 'a:1', answer: { cluster: { settings: { min: this.min } } } }] };
  }

  ping(node?: string): Promise<never[]> {
    this.pinged();
    return this.away.has(node ?? '') ? Promise.reject(new KeyvalError('KV_UNREACHABLE', 'away')) : Promise.resolve([]);
  }

  restart(node: string): void {
    this.incarnations.set(node, 'another');
    this.emit('status', { endpoint: node, state: 'connected' });
  }
}

const WHY = 'while it ran';
const lifeOf = (cluster: Cluster): Promise<RestartDetector> =>
  RestartDetector.of(cluster as unknown as Parameters<typeof RestartDetector.of>[0], 1000);

test('a bulk command aborts with KV_RESTARTED if a node restarts while it runs', async (t) => {
  const cluster = new Cluster();
  const life = await lifeOf(cluster);
  t.deepEqual(life.identity, { cluster: 'keyval', nodes: { 'a:1': 'a1', 'b:1': 'b1' } });
  const interruption = new Interruption();
  const work = async (): Promise<boolean> => {
    cluster.emit('status', { endpoint: 'b:1', state: 'connected' }); // This is a reconnect, not a restart.
    t.false(interruption.signal.aborted);
    cluster.obstacle = 'partition 1: KV_RESTARTED: stop all nodes';
    cluster.restart('b:1');
    t.true(interruption.signal.aborted);
    throw new KeyvalError('KV_ABORTED', 'interrupted');
  };
  const error = await t.throwsAsync(life.during(work, interruption, WHY, 0), { code: 'KV_RESTARTED' });
  t.is(error?.message, 'b:1 was restarted while it ran (a:1: partition 1: KV_RESTARTED: stop all nodes)');
  t.is((error as KeyvalError).exitCode, 5);
  t.is(cluster.listenerCount('status'), 0);
});

test('a bulk command detects a node restart even if it happens just before the command ends', async (t) => {
  const late = new Cluster();
  const life = await lifeOf(late);
  late.pinged = () => late.incarnations.set('a:1', 'a2');
  await t.throwsAsync(
    life.during(async () => true, new Interruption(), WHY, 0),
    { message: /^a:1 was restarted/ },
  );
  const cluster = new Cluster();
  cluster.incarnations.delete('b:1');
  const resumed = await lifeOf(cluster);
  resumed.adopt({ cluster: 'keyval', nodes: { 'a:1': 'a1', 'b:1': 'b1' } });
  const work = async (): Promise<boolean> => {
    cluster.restart('b:1');
    return false;
  };
  await t.throwsAsync(resumed.during(work, new Interruption(), WHY, 0), { message: /^b:1 was restarted/ });
});

test('by default, a bulk command fails if a node is unreachable when the command finishes', async (t) => {
  const cluster = new Cluster();
  cluster.away.add('b:1');
  const life = await lifeOf(cluster);
  const done = async (): Promise<boolean> => true;
  t.true(await life.during(done, new Interruption(), WHY, null));
  await t.throwsAsync(life.during(done, new Interruption(), WHY, 0), {
    code: 'KV_UNREACHABLE',
    message: /^b:1 stopped responding/,
  });
  const failed = async (): Promise<boolean> => Promise.reject(new KeyvalError('KV_NO_QUORUM', 'its own failure'));
  await t.throwsAsync(life.during(failed, new Interruption(), WHY, 0), { code: 'KV_NO_QUORUM' });
});

test('if every write is stored on at least two nodes, a bulk command such as import tolerates one node failure but not two', async (t) => {
  const run = async (fail: (cluster: Cluster) => void): Promise<boolean> => {
    const cluster = new Cluster();
    cluster.min = 2;
    const interruption = new Interruption();
    const work = async (): Promise<boolean> => {
      fail(cluster);
      return !interruption.signal.aborted;
    };
    return (await lifeOf(cluster)).during(work, interruption, WHY, 0);
  };
  t.true(await run((cluster) => cluster.restart('b:1')));
  t.true(await run((cluster) => cluster.away.add('b:1')));
  const restartBoth = (cluster: Cluster): void => ['a:1', 'b:1'].forEach(cluster.restart, cluster);
  await t.throwsAsync(run(restartBoth), { code: 'KV_RESTARTED' });
  const restartAndStop = (cluster: Cluster): void => {
    cluster.restart('a:1');
    cluster.away.add('b:1');
  };
  await t.throwsAsync(run(restartAndStop), { code: 'KV_UNREACHABLE' });
});
