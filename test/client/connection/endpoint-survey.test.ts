/** Tests when a client probes its endpoints and warns of separate clusters, with scripted nodes and a manual clock. */
import test from 'ava';
import type { TimerHandle } from '../../../src/base/ports.ts';
import { codes, type KeyvalError } from '../../../src/errors.ts';
import { A, B, C, ClientWorld, type TableParts } from '../support/world.ts';

const tableOf = (...members: string[]): TableParts => ({ version: 1, primaries: [0], members });
const NO_CLUSTER: TableParts = { version: 0, primaries: [0xffff], members: [], self: 0xffff };

class CheckingWorld extends ClientWorld {
  readonly warnings: KeyvalError[] = [];

  static async dialling(...endpoints: string[]): Promise<CheckingWorld> {
    const world = new CheckingWorld(endpoints, { connectTimeoutMs: 30_000 });
    world.client.dispatcher.checksEndpoints = true;
    world.client.on('warning', (warning) => world.warnings.push(warning));
    await world.rest();
    return world;
  }

  /** Returns a client that uses the single-node cluster c1 at A, and has just started to probe `others`. */
  static async probing(...others: string[]): Promise<CheckingWorld> {
    const world = await CheckingWorld.dialling(A, ...others);
    await world.end(A).welcome(tableOf(A));
    await world.pass(1000);
    return world;
  }

  dialsOf(endpoint: string): number {
    return this.dialled.filter((one) => one === endpoint).length;
  }

  async rejectLogin(endpoint: string): Promise<void> {
    await this.end(endpoint).fail(this.end(endpoint).only(), codes.KV_UNAUTHORIZED.wire);
  }
}

test('a client probes each endpoint that is not a member once, and names all clusters in one warning', async (t) => {
  const world = await CheckingWorld.probing(B, C);
  await world.end(B).welcome(tableOf(B), 'c2');
  await world.end(C).welcome(tableOf(C), 'c3');
  await world.end(A).push({ ...tableOf(A), version: 2 });
  await world.pass(60_000);
  t.like(world.warnings, [{ code: 'KV_WRONG_CLUSTER' }]);
  t.is(world.warnings.length, 1);
  t.true(world.warnings[0]?.message.includes(`3 separate clusters: c1 at ${A}; c2 at ${B}; c3 at ${C}.`));
  t.deepEqual(
    [A, B, C].map((one) => world.dialsOf(one)),
    [1, 2, 2],
  );
  t.true(world.end(B).channel.closed);
  t.deepEqual(
    world.told.filter((event) => event.endsWith(' connected')),
    [`${A} connected`],
  );
});

test('a client opens no further connection if every endpoint is a member, even one that has not replied', async (t) => {
  const world = await CheckingWorld.dialling(A, B);
  await world.end(B).welcome({ ...tableOf(A, B), self: 1 });
  await world.client.dispatcher.links.find(({ endpoint }) => endpoint === A)?.close(0);
  await world.pass(60_000);
  t.deepEqual(world.dialled, [A, B]);
  t.deepEqual(world.warnings, []);
});

test("a client warns without a probe if a member's address leads to another cluster", async (t) => {
  const world = await CheckingWorld.dialling(A, B);
  await world.end(A).welcome(tableOf(A, B));
  await world.end(B).welcome(tableOf(B), 'c2');
  await world.pass(1000);
  t.true(world.warnings[0]?.message.includes(`c1 at ${A}; c2 at ${B}.`));
});

const replies: readonly [string, TableParts, string, number][] = [
  ['is an alias of a member', tableOf(A), 'c1', 0],
  ['has joined the cluster since the last routing table', tableOf(B), 'c1', 0],
  ['has no cluster yet', NO_CLUSTER, '', 0],
  ['reports no cluster ID and a common member', tableOf(A), '', 0],
  ['reports no cluster ID and other members', tableOf(B), '', 1],
  ['advertises the same address in another cluster', tableOf(A), 'c2', 1],
];
for (const [condition, table, clusterId, count] of replies) {
  test(`a client ${count === 0 ? 'does not warn' : 'warns'} if a probed node ${condition}`, async (t) => {
    const world = await CheckingWorld.probing(B);
    t.is(world.dialsOf(B), 2);
    await world.end(B).welcome(table, clusterId);
    t.is(world.warnings.length, count);
  });
}

test('a client neither warns nor tries again if a probe is rejected, dropped or ignored', async (t) => {
  const silent = '127.0.0.4:6234';
  const world = await CheckingWorld.probing(B, C, silent);
  await world.rejectLogin(B);
  await world.end(C).break();
  await world.pass(60_000);
  t.deepEqual(
    [B, C, silent].map((one) => world.dialsOf(one)),
    [2, 2, 2],
  );
  t.true(world.end(silent).channel.closed);
  t.deepEqual(world.warnings, []);
});

test('a client does not probe an endpoint that has already rejected its login', async (t) => {
  const world = await CheckingWorld.dialling(A, B);
  await world.rejectLogin(B);
  await world.end(A).welcome(tableOf(A));
  await world.pass(60_000);
  t.is(world.dialsOf(B), 1);
});

test('a background probe waits for a slow login', async (t) => {
  const world = await CheckingWorld.probing(B);
  await world.pass(5000);
  await world.end(B).welcome(tableOf(B), 'c2');
  t.is(world.warnings.length, 1);
});

test('an awaited probe ends after a second, and replaces the background probe and its warning', async (t) => {
  const world = await CheckingWorld.dialling(A, B, C);
  await world.end(A).welcome(tableOf(A));
  const { survey } = world.client.dispatcher;
  let hasEnded = false;
  void survey.probe({ isAwaited: true }).then(() => {
    hasEnded = true;
  });
  await world.end(B).welcome(tableOf(B), 'c2');
  await world.pass(999);
  t.false(hasEnded);
  await world.pass(1);
  t.true(hasEnded);
  t.like(survey.result(), {
    clusters: [{ id: 'c1' }, { id: 'c2' }],
    unidentified: [{ endpoint: C, error: { code: 'KV_UNREACHABLE' } }],
  });
  t.deepEqual(world.warnings, []);
});

test('a client whose node has no cluster yet probes only after that node has joined one', async (t) => {
  const world = await CheckingWorld.dialling(A, B);
  await world.end(A).welcome(NO_CLUSTER, '');
  await world.pass(5000);
  await world.end(A).push(tableOf(A));
  const dials = world.dialsOf(B);
  await world.pass(1000);
  t.is(world.dialsOf(B), dials + 1);
  await world.end(B).welcome(tableOf(B), 'c2');
  t.is(world.warnings.length, 1);
});

test('a client does not mistake the successor of its lost cluster for a second cluster', async (t) => {
  const world = await CheckingWorld.probing(B);
  const probe = world.end(B);
  await world.end(A).break();
  await probe.welcome(tableOf(A), 'c2');
  t.deepEqual(world.warnings, []);
});

test('a client discards the logins at a cluster that has been bootstrapped again', async (t) => {
  const world = await CheckingWorld.dialling(A, B);
  await world.end(A).welcome(tableOf(A, B));
  await world.end(B).welcome({ ...tableOf(A, B), self: 1 });
  await world.end(A).break();
  await world.end(B).break();
  await world.pass(100);
  await world.end(A).welcome(tableOf(A, B), 'c2');
  await world.pass(1000);
  t.deepEqual(world.warnings, []);
  t.like(world.client.dispatcher.survey.result().clusters, [{ id: 'c2', endpoints: [A, B] }]);
});

test('closing a client cancels a scheduled probe', async (t) => {
  const world = await CheckingWorld.dialling(A, B);
  await world.end(A).welcome(tableOf(A));
  await world.client.close();
  await world.pass(60_000);
  t.is(world.dialsOf(B), 1);
});

test('closing a client ends a pending probe without a warning', async (t) => {
  const world = await CheckingWorld.probing(B, C);
  await world.end(B).welcome(tableOf(B), 'c2');
  t.false(world.end(C).channel.closed);
  await world.client.close();
  await world.rest();
  t.true(world.end(C).channel.closed);
  t.deepEqual(world.warnings, []);
});

test('the timers of a background probe do not keep the process alive', async (t) => {
  const world = await CheckingWorld.dialling(A, B);
  world.client.removeAllListeners('status');
  const after = world.time.after.bind(world.time);
  const keepsProcess: boolean[] = [];
  world.time.after = (ms, run): TimerHandle => {
    const index = keepsProcess.push(true) - 1;
    return { ...after(ms, run), keepProcess: (keep) => void keepsProcess.splice(index, 1, keep) };
  };
  await world.end(A).welcome(tableOf(A));
  await world.pass(1000);
  t.is(world.dialsOf(B), 2);
  t.deepEqual(new Set(keepsProcess), new Set([false]));
});
