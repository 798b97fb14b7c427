/** Tests which cluster a new client chooses and how long it waits, with scripted nodes and a manual clock. */
import test from 'ava';
import { waitForFirstConnection } from '../../../src/client/first-connection.ts';
import type { ConnectOptions } from '../../../src/client/input/options.ts';
import { codes, type KeyvalError } from '../../../src/errors.ts';
import { A, B, C, ClientWorld, type TableParts } from '../support/world.ts';

const tableOf = (...members: string[]): TableParts => ({ version: 1, primaries: [0], members });
const NO_CLUSTER: TableParts = { version: 0, primaries: [0xffff], members: [], self: 0xffff };
const D = '127.0.0.4:6234';

class ChoosingWorld extends ClientWorld {
  /** `pending`, the ID of the cluster to which `connect` has connected, or the code of its error. */
  outcome = 'pending';
  error: KeyvalError | null = null;

  static async connecting(endpoints: string[], options: ConnectOptions = {}, preferredId = ''): Promise<ChoosingWorld> {
    const settings = { connectTimeoutMs: 30_000, ...options };
    const world = new ChoosingWorld(endpoints, settings);
    const { dispatcher } = world.client;
    dispatcher.survey.startChoice(preferredId);
    waitForFirstConnection(world.client, settings, undefined).then(
      () => Object.assign(world, { outcome: dispatcher.clusterId }),
      (error: KeyvalError) => Object.assign(world, { outcome: error.code, error }),
    );
    await world.rest();
    return world;
  }

  /** Accepts the login at a node that lists only itself, so that it speaks for no other endpoint. */
  logIn(endpoint: string, clusterId: string): Promise<void> {
    return this.end(endpoint).welcome(tableOf(endpoint), clusterId);
  }

  async settled(): Promise<string> {
    for (let round = 0; round < 5; round += 1) await this.rest();
    return this.outcome;
  }
}

test("connecting to the members' own addresses takes one login, and the first request follows it", async (t) => {
  const world = await ChoosingWorld.connecting([A, B, C]);
  await world.end(A).welcome(tableOf(A, B, C));
  t.is(world.outcome, 'c1');
  world.client.get('k').catch(() => undefined);
  await world.rest();
  t.is(world.end(A).only().opcode, 'GETK');
  t.deepEqual(world.dialled, [A, B, C]);
});

for (const failure of ['silent', 'broken'] as const) {
  test(`a ${failure} endpoint among three that are not listed as members delays nothing`, async (t) => {
    const world = await ChoosingWorld.connecting([A, B, C]);
    if (failure === 'broken') await world.end(C).break();
    await world.logIn(A, 'c1');
    t.is(world.outcome, 'pending');
    await world.logIn(B, 'c1');
    t.is(world.outcome, 'c1');
    t.deepEqual(world.dialled, failure === 'broken' ? [A, B, C, C] : [A, B, C]);
  });
}

test('the connections that aliases opened during the choice become the routes to their members', async (t) => {
  const aliases = ['one.test:1', 'two.test:1'] as const;
  const world = await ChoosingWorld.connecting([...aliases], { directRouting: false });
  const channels = aliases.map((alias) => world.end(alias).channel);
  await world.end(aliases[0]).welcome(tableOf(A, B), 'c1', A);
  await world.end(aliases[1]).welcome({ ...tableOf(A, B), self: 1 }, 'c1', B);
  t.is(world.outcome, 'c1');
  t.deepEqual(
    world.client.dispatcher.router.links.map(({ dialled }) => dialled),
    [...aliases],
  );
  t.false(channels.some(({ closed }) => closed));
});

test('a client uses the cluster of the majority, and sends nothing to a foreign node that replied first', async (t) => {
  const world = await ChoosingWorld.connecting([A, B, C]);
  world.client.get('k').catch(() => undefined);
  await world.logIn(A, 'c2');
  await world.logIn(B, 'c1');
  t.is(world.outcome, 'pending');
  await world.logIn(C, 'c1');
  t.is(world.outcome, 'c1');
  t.deepEqual(world.end(A).asked(), []);
  t.true(world.end(A).channel.closed);
  t.false(world.told.includes(`${A} connected`));
});

test('connect fails, names the clusters and closes its connections if there is no majority', async (t) => {
  const world = await ChoosingWorld.connecting([A, B, C]);
  for (const [at, endpoint] of [A, B, C].entries()) await world.logIn(endpoint, `c${at + 1}`);
  t.is(await world.settled(), 'KV_WRONG_CLUSTER');
  t.true(world.error?.message.includes(`3 separate clusters: c1 at ${A}; c2 at ${B}; c3 at ${C}.`));
  await world.pass(60_000);
  t.deepEqual(world.dialled, [A, B, C]);
  t.true([A, B, C].every((endpoint) => world.end(endpoint).channel.closed));
});

for (const [clusters, outcome] of [
  [['c1'], 'c1'],
  [['c1', 'c2'], 'KV_WRONG_CLUSTER'],
  [['c2', 'c1', 'c1'], 'c1'],
] as const) {
  test(`after a second of silence from the other endpoints, the replies ${clusters} result in ${outcome}`, async (t) => {
    const endpoints = [A, B, C, D];
    const world = await ChoosingWorld.connecting(endpoints);
    await world.pass(500);
    for (const [at, clusterId] of clusters.entries()) await world.logIn(endpoints[at] as string, clusterId);
    await world.pass(999);
    t.is(await world.settled(), 'pending');
    await world.pass(1);
    t.is(await world.settled(), outcome);
  });
}

test('a short connectTimeoutMs ends the wait for a silent endpoint, and connect succeeds', async (t) => {
  const world = await ChoosingWorld.connecting([A, B], { connectTimeoutMs: 300 });
  await world.logIn(A, 'c1');
  await world.pass(300);
  t.is(await world.settled(), 'c1');
});

test('connect does not wait for an endpoint that has rejected the login', async (t) => {
  const world = await ChoosingWorld.connecting([A, B]);
  await world.logIn(A, 'c1');
  await world.end(B).fail(world.end(B).only(), codes.KV_UNAUTHORIZED.wire);
  t.is(world.outcome, 'c1');
});

test('a node that has not joined is no mismatch, and does not hide one', async (t) => {
  for (const [clusterId, outcome] of [
    ['c1', 'c1'],
    ['c2', 'KV_WRONG_CLUSTER'],
  ] as const) {
    const world = await ChoosingWorld.connecting([A, B, C]);
    await world.end(A).welcome(NO_CLUSTER, '');
    await world.logIn(B, 'c1');
    await world.logIn(C, clusterId);
    t.is(await world.settled(), outcome);
  }
});

test('a silent endpoint of three delays nothing if the other nodes have not joined a cluster', async (t) => {
  const world = await ChoosingWorld.connecting([A, B, C]);
  for (const endpoint of [A, B]) await world.end(endpoint).welcome(NO_CLUSTER, '');
  t.is(world.outcome, '');
  t.true(world.told.includes(`${A} connected`));
});

test('a node behind a port mapping does not speak for the endpoint whose address it advertises', async (t) => {
  const world = await ChoosingWorld.connecting([A, B]);
  await world.end(B).welcome(tableOf(A), 'c2', A);
  await world.logIn(A, 'c1');
  t.is(await world.settled(), 'KV_WRONG_CLUSTER');
});

test('a node from before a forced recovery does not speak for its members once one has named the new cluster', async (t) => {
  const world = await ChoosingWorld.connecting([A, B, C]);
  await world.logIn(A, 'c1~1');
  await world.end(B).welcome({ ...tableOf(A, B, C), self: 1 });
  await world.end(C).break();
  t.is(await world.settled(), 'KV_WRONG_CLUSTER');
});

test('a client logs in again if a node pushes a routing table during the choice', async (t) => {
  const world = await ChoosingWorld.connecting([A, B]);
  await world.logIn(A, 'c1');
  await world.end(A).push({ ...tableOf(A), version: 2 });
  await world.pass(1000);
  await world.end(A).welcome({ ...tableOf(A), version: 2 });
  t.is(world.outcome, 'c1');
  t.is(world.client.dispatcher.router.version, 2);
});

test('the calls of a client that started offline fail during a conflict, and it connects when that has ended', async (t) => {
  const world = await ChoosingWorld.connecting([A, B], { startOffline: true, failFast: false });
  await world.pass(2500);
  t.is(world.outcome, '');
  const failed = t.throwsAsync(world.client.get('k', { timeoutMs: 1 }), { code: 'KV_WRONG_CLUSTER' });
  await world.logIn(A, 'c1');
  await world.logIn(B, 'c2');
  await world.pass(500);
  await failed;
  await world.logIn(A, 'c1');
  t.false(world.client.dispatcher.router.known);
  await world.end(B).break();
  await world.pass(500);
  await world.logIn(A, 'c1');
  t.true(world.told.includes(`${A} connected`));
});

test("a further session uses its client's cluster as soon as that replies, even without a majority", async (t) => {
  const world = await ChoosingWorld.connecting([A, B, C], {}, 'c1');
  await world.logIn(A, 'c2');
  await world.logIn(B, 'c1');
  t.is(world.outcome, 'c1');
});

test('a client follows the successor of the cluster that it has chosen', async (t) => {
  const world = await ChoosingWorld.connecting([A, B]);
  await world.end(A).welcome(tableOf(A, B));
  await world.end(A).break();
  await world.end(B).welcome(tableOf(B), 'c2');
  t.is(world.client.dispatcher.clusterId, 'c2');
});

test('closing a client during the choice closes the connections that wait for it', async (t) => {
  const world = await ChoosingWorld.connecting([A, B]);
  await world.logIn(A, 'c1');
  await world.client.close();
  await world.pass(1000);
  t.true(world.end(A).channel.closed);
  t.false(world.told.includes(`${A} connected`));
});

test("a further session waits for its client's cluster although a majority has replied first", async (t) => {
  const world = await ChoosingWorld.connecting([A, B, C], {}, 'c1');
  await world.logIn(A, 'c2');
  await world.logIn(B, 'c2');
  await world.logIn(C, 'c1');
  t.is(world.outcome, 'c1');
});

test('a client that started before the nodes dials them all again at its first login, and compares them', async (t) => {
  const world = await ChoosingWorld.connecting([A, B]);
  await world.end(A).break();
  await world.pass(500);
  await world.end(B).break();
  await world.logIn(A, 'c1');
  t.is(world.outcome, 'pending');
  await world.logIn(B, 'c2');
  t.is(await world.settled(), 'KV_WRONG_CLUSTER');
});
