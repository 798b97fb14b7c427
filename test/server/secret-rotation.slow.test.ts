/**
 * Rotates the secret of three real nodes as docs/operations/rotating-the-secret.md describes, under `loadgen --verify` and while users
 * hold locks. Ports 26790 and 26791.
 */

import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import type { NodeOptions, RunningNode } from '../../src/index.ts';
import { Certificates } from '../../tools/certificates.ts';
import type { Report } from '../../tools/loadgen/report.ts';
import { until } from '../../tools/until.ts';
import { library, present, released, type Version } from '../../tools/upgrade/versions.ts';
import { connect } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';
import { startedNode } from '../helpers/node.ts';
import { keyval } from '../helpers/processes.ts';

const PEERS = ['127.0.0.1:26790', '127.0.0.2:26790', '127.0.0.3:26790'] as const;
const OLD = 'the old secret\nhas two lines 7Hq2mXv9';
const NEW = 'the new secret 4Zr8pLw3Kd6TyB1c';
const ALICE = { user: 'alice', password: 'a password of alice 9Xk2', timeoutMs: 30_000, connectTimeoutMs: 30_000 };

/** Starts `loadgen --verify`, and returns a function that stops it and checks its report. */
function startLoad(t: ExecutionContext, { root }: Version, secretFile: string): () => Promise<void> {
  const load = ['--verify', '--seconds', 'Infinity', '--rate', '300', '--loops', '8', '--keys', '10'];
  const args = ['--endpoints', PEERS.join(), '--secret-file', secretFile, '--output', 'json', ...load];
  const child = spawn(process.execPath, [join(root, 'tools/loadgen/loadgen.ts'), ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.teardown(() => void child.kill('SIGKILL'));
  const report = json(child.stdout) as Promise<Report>;
  return async () => {
    child.kill('SIGTERM');
    const { operations, errors, increments } = await report;
    t.log({ operations, errors, increments });
    t.true(operations > 0);
    t.deepEqual(errors, []);
    t.is(increments?.lost, 0);
  };
}

/** Waits until the load has written one of its keys three times, so that every restart happens under load. */
async function untilLoadWrites(secret: string): Promise<void> {
  await using client = await connect(PEERS, { secret, codec: 'buffer' });
  for (let round = 0; round < 3; round += 1) {
    await client.delete('loadgen:key:0');
    await until(async () => (await client.get('loadgen:key:0')) !== null);
  }
}

async function httpStatus(address: string, path: string, secret?: string): Promise<number> {
  const headers = secret === undefined ? {} : { authorization: `Basic ${btoa(`:${secret}`)}` };
  const response = await fetch(`http://${address}${path}`, { headers }).catch(() => null);
  await response?.arrayBuffer();
  return response?.status ?? 0;
}

needs('git-history')('rotating the cluster secret fails no request and loses no lock', async (t) => {
  t.timeout(180_000);
  await using release = await released();
  const folder = mkdtempSync(join(tmpdir(), 'keyval-rotation-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const [oldFile, newFile, users] = [join(folder, 'old'), join(folder, 'new'), join(folder, 'users.json')];
  writeFileSync(oldFile, `${OLD}\n`);
  writeFileSync(newFile, `${NEW}\n`);
  writeFileSync(join(folder, 'password'), ALICE.password);
  const addAlice = ['user', 'add', 'alice', '--users', users, '--password-file', join(folder, 'password')];
  t.like(await keyval(t, '', [...addAlice, '--lock', 'jobs/']), { code: 0 });

  const start = (index: number, secrets: NodeOptions): Promise<RunningNode> => {
    const place = { peers: PEERS, listen: PEERS[index] as string, data: join(folder, `${index}`), new: false };
    return startedNode(t, { ...place, partitions: 4, users, ...secrets });
  };
  const ready = (address: string): Promise<void> => until(async () => (await httpStatus(address, '/readyz')) === 200);
  const nodes = await Promise.all(PEERS.map((_, index) => start(index, { secret: OLD })));
  const restartAll = async (secrets: NodeOptions): Promise<void> => {
    for (const [index, address] of PEERS.entries()) {
      await nodes[index]?.close();
      nodes[index] = await start(index, { ...secrets, sessionKey: OLD });
      await ready(address);
      await untilLoadWrites(secrets.secret as string);
    }
  };
  const statuses = (secret: string): Promise<number[]> =>
    Promise.all(PEERS.map((address) => httpStatus(address, '/kv/absent', secret)));
  await Promise.all(PEERS.map(ready));

  await using alice = await connect(PEERS, ALICE);
  await using releasedAlice = await (await library(release)).connect(PEERS, ALICE);
  const keys = Array.from({ length: 8 }, (_, index) => `jobs/${index}`);
  const locks = await Promise.all(keys.map((key, index) => (index % 2 === 0 ? alice : releasedAlice).lock(key)));

  const stopOldLoad = startLoad(t, release, oldFile);
  await untilLoadWrites(OLD);
  await restartAll({ secret: OLD, acceptSecret: NEW });
  t.deepEqual([await statuses(OLD), await statuses(NEW)].flat(), Array(6).fill(404));
  await restartAll({ secret: NEW, acceptSecret: OLD });
  t.deepEqual([await statuses(OLD), await statuses(NEW)].flat(), Array(6).fill(404));
  await stopOldLoad();
  const stopNewLoad = startLoad(t, present, newFile);
  await untilLoadWrites(NEW);
  await restartAll({ secret: NEW });
  await stopNewLoad();

  await using operator = await connect(PEERS, { secret: NEW });
  for (const key of keys) t.is(await operator.tryLock(key), null);
  t.deepEqual(
    locks.filter(({ signal }) => signal.aborted),
    [],
  );
  // Only the session that holds a lock can release it, so the nodes still attribute these sessions to their clients.
  for (const lock of locks) await lock.release({ confirm: true });
  for (const key of keys) t.not(await operator.tryLock(key), null);
  t.deepEqual([await statuses(OLD), await statuses(NEW)].flat(), [401, 401, 401, 404, 404, 404]);
  for (const address of PEERS) await t.throwsAsync(connect(address, { secret: OLD }), { code: 'KV_UNAUTHORIZED' });
});

test('while a TLS cluster rotates its secret, no request fails for a client whose connection to one node is relayed by another node', async (t) => {
  t.timeout(180_000);
  using certificates = new Certificates();
  const peers = PEERS.map((address) => address.replace('26790', '26791'));
  const start = (index: number, secrets: NodeOptions): Promise<RunningNode> => {
    const place = { peers, listen: peers[index] as string, data: join(certificates.folder, `${index}`), new: false };
    return startedNode(t, { ...place, ...certificates.options, partitions: 4, sessionKey: OLD, ...secrets });
  };
  const nodes = await Promise.all(peers.map((_, index) => start(index, { secret: OLD })));
  await Promise.all(nodes.map((node) => node.ready()));
  const options = { tls: { caFile: certificates.options.tlsCa }, timeoutMs: 30_000, connectTimeoutMs: 30_000 };
  // Neither endpoint is the third node, so its connection is always relayed.
  await using kv = await connect(peers.slice(0, 2), { ...options, secret: OLD, directRouting: false });
  const keys = Array.from({ length: 8 }, (_, index) => `jobs/${index}`);
  const locks = await Promise.all(keys.map((key) => kv.lock(key, { leaseMs: 30_000 })));
  let rounds = 0;
  let isRunning = true;
  const load = (async () => {
    for (; isRunning; rounds += 1) await Promise.all(locks.map((lock) => kv.incr(lock.key, 1, { fence: lock })));
  })();
  for (const secrets of [
    { secret: OLD, acceptSecret: NEW },
    { secret: NEW, acceptSecret: OLD },
  ]) {
    for (const index of peers.keys()) {
      await nodes[index]?.close();
      nodes[index] = await start(index, secrets);
      await nodes[index].ready();
      await until(async () =>
        (await kv.admin().views()).every((view) => 'answer' in view && view.answer.cluster?.partitions.ok === 4),
      );
    }
  }
  isRunning = false;
  await load;
  t.true(rounds > 0);
  t.is(typeof kv.dispatcher.links.find(({ endpoint }) => endpoint === peers[2])?.relayedBy, 'string');
  await using operator = await connect(peers, { ...options, secret: NEW });
  t.deepEqual(await operator.getMany(keys), Array(8).fill(`${rounds}`));
});
