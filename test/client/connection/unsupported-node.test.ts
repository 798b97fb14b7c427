/** A client that shares no protocol version with a node fails its calls without waiting for their deadlines. */
import test from 'ava';
import { waitForFirstConnection } from '../../../src/client/first-connection.ts';
import { codes } from '../../../src/errors.ts';
import { A, B, ClientWorld } from '../support/world.ts';

function rejectLogin(world: ClientWorld, endpoint: string): Promise<void> {
  return world.end(endpoint).fail(world.end(endpoint).only(), codes.KV_VERSION.wire);
}

function versionError(endpoint: string): { code: string; message: RegExp } {
  return { code: 'KV_VERSION', message: new RegExp(`^${endpoint}: .* until every node runs 0\\.5\\.0 or newer`) };
}

test('connecting fails with an error that names the node and the upgrade step', async (t) => {
  const world = new ClientWorld([A]);
  const failure = t.throwsAsync(waitForFirstConnection(world.client, {}, undefined), versionError(A));
  await world.rest();
  await rejectLogin(world, A);
  await failure;
});

test('a call before the first login fails once all endpoints have rejected the version', async (t) => {
  const world = new ClientWorld([A, B]);
  const failure = t.throwsAsync(world.client.get('key'), versionError(B));
  await world.rest();
  for (const endpoint of [A, B]) await rejectLogin(world, endpoint);
  await failure;
});

test("a call fails if its partition's primary rejects the version, and calls for other nodes continue", async (t) => {
  const world = new ClientWorld([A]);
  await world.rest();
  await world.end(A).welcome({ version: 1, primaries: [0, 1], members: [A, B] });
  const [node, keyOfA, keyOfB] = [world.end(A), 'b', 'a'];
  const served = world.client.put(keyOfA, 'value');
  const failure = t.throwsAsync(world.client.put(keyOfB, 'value'), versionError(B));
  await world.rest();
  await rejectLogin(world, B);
  await rejectLogin(world, A); // The client has asked A to relay its connection to B.
  await failure;
  await node.done(node.only(), 1n << 32n);
  await node.done(node.only(), 5n);
  t.is(await served, 5n);
});
