/**
 * The data that any release has stored opens after all its nodes have stopped. The tests start together, because a
 * cluster waits 32 s for missing nodes, but only one of them works at a time.
 */
import { cpSync, globSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { ALL_STOPPED_MS } from '../../src/cluster/membership-changes.ts';
import { loopbackAddresses } from '../../tools/cluster/addresses.ts';
import type { StoreSetup } from '../../tools/cluster/store.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { openStores, StoredCluster, type StoredOptions } from '../../tools/upgrade/stores.ts';
import { FIRST_BUILD, present, RELEASES, released, type Version } from '../../tools/upgrade/versions.ts';
import { needs } from '../helpers/needs.ts';
import { folderFor } from '../helpers/notes.ts';
import { untilLogged } from '../helpers/process-cluster.ts';

const test = needs('git-history');
const TIMEOUT_MS = 1_800_000;
/** These commits wrote the formats 2 and 3 of the state directory, which no release has. */
const UNRELEASED = ['519c54e', '837d305'];
/** Every release recovers its own cluster. The current code also recovers the oldest and the newest outdated map. */
const RECOVERED_BY_CURRENT_CODE = [FIRST_BUILD, '8cd1ff7'];
const WITHOUT_STORE = [['after SIGTERM, the directories open', 3, 'none', 'behind', []]] as const;
const WITH_STORES = [
  ['after SIGTERM, the directories, SQLite stores and backups open', 3, 'sqlite', 'behind', ['cluster', 'store']],
  ['after SIGTERM, a PostgreSQL store and its backup open', 1, 'postgres', 'behind', ['store']],
  ['after a kill, a directory and a PostgreSQL store open', 1, 'postgres', 'through', []],
] as const;

let queue: Promise<unknown> = Promise.resolve();

/** Runs `work` after all work that was queued earlier. */
function inTurn<T>(work: () => Promise<T>): Promise<T> {
  const result = queue.then(work);
  queue = result.catch(() => undefined);
  return result;
}

async function optionsFor(nodes: number, store: StoreSetup['store'], mode: StoreSetup['mode']): Promise<StoredOptions> {
  return { addresses: loopbackAddresses(nodes, await reservePort()), store: { store, mode } };
}

/** Declares a test that runs in one turn, with the release at `commit`. */
function testWith(
  commit: string,
  title: string,
  body: (t: ExecutionContext, release: Version) => Promise<void>,
  declare = test,
): void {
  declare(`${commit}: ${title}`, (t) => {
    t.timeout(TIMEOUT_MS);
    return inTurn(async () => {
      await using release = await released(commit);
      await body(t, release);
    });
  });
}

/** Copies the directories of a stopped cluster, and returns a function that kills the nodes and puts the copy back. */
function saveDirectories(t: ExecutionContext, { cluster }: StoredCluster): () => Promise<void> {
  const copy = folderFor(t);
  cpSync(cluster.folder, copy, { recursive: true, filter: (path) => !statSync(path).isSocket() });
  return async () => {
    await cluster.kill();
    for (const { directory } of cluster.nodes) rmSync(directory, { recursive: true });
    cpSync(copy, cluster.folder, { recursive: true, filter: (path) => !path.endsWith('.log') });
  };
}

/** Waits until the cluster has given up on a missing node, and every partition has a primary again. */
async function untilLoaded(stored: StoredCluster): Promise<void> {
  await sleep(ALL_STOPPED_MS);
  await using client = await stored.connect(present);
  const isLoaded = async (): Promise<boolean> =>
    (await client.admin().views()).some(
      (view) => 'answer' in view && view.answer.cluster?.partitions.withoutPrimary === 0,
    );
  await until(isLoaded, { goal: 'every partition has a primary', timeoutMs: 180_000, intervalMs: 1000 });
}

/** Starts only the first node in `version`, and makes it the survivor of a forced recovery. */
async function recover(stored: StoredCluster, version: Version): Promise<void> {
  const survivor = stored.cluster.node(0);
  survivor.launch(stored.launchOf(version));
  await Promise.race([sleep(ALL_STOPPED_MS), survivor.untilExit()]);
  await using client = await stored.connect(version);
  // The oldest releases call it `reform`.
  const admin = client.admin();
  const force = (admin.recover ?? Reflect.get(admin, 'reform')).bind(admin);
  const isAllowed = async (): Promise<boolean> => (await force(survivor.address, true)).obstacle === null;
  await until(isAllowed, { goal: 'a forced recovery is allowed', timeoutMs: 60_000, intervalMs: 250 });
  await force(survivor.address, false);
}

/** Adds `count` current nodes with empty directories to the survivor, and lists what the cluster has lost. */
async function changesAfterJoin(stored: StoredCluster, count: number): Promise<string[]> {
  const joining = stored.cluster.nodes.slice(1, 1 + count);
  await Promise.all(joining.map((node) => node.start({ ...stored.launchOf(present), forget: true })));
  return await stored.changes(present, { isRecovered: true });
}

for (const commit of RELEASES) {
  const kind = commit === FIRST_BUILD ? 'none' : 'sqlite';

  test(`${commit}: three killed nodes open with one of them missing, and after a forced recovery`, async (t) => {
    t.timeout(TIMEOUT_MS);
    await using release = await inTurn(() => released(commit));
    await using stored = await inTurn(async () => {
      const written = await StoredCluster.write(release, await optionsFor(3, kind, 'through'));
      await written.stop('SIGKILL');
      return written;
    });
    const { nodes } = stored.cluster;
    const putBack = saveDirectories(t, stored);
    for (const node of nodes.slice(0, 2)) node.launch(stored.launchOf(present));
    // Without a store, the partitions wait for the missing node, which may still have their keys in memory.
    if (kind === 'none') await untilLogged(stored.cluster, 'member down');
    else await untilLoaded(stored);
    await inTurn(async () => {
      t.deepEqual(await (kind === 'none' ? stored.changedIdentity() : stored.changes()), [], 'without the third node');
      await stored.cluster.node(2).start(stored.launchOf(present));
      t.deepEqual(await stored.changes(), [], 'after the third node has returned');
      await putBack();
    });

    const joiningNodes = kind === 'none' ? 2 : 1;
    if (RECOVERED_BY_CURRENT_CODE.includes(commit)) {
      await recover(stored, present);
      await inTurn(async () => {
        t.deepEqual(await changesAfterJoin(stored, joiningNodes), [], 'after a recovery by the current code');
        await putBack();
      });
    }

    await recover(stored, release);
    await inTurn(async () => {
      await stored.stop('SIGTERM');
      // A recovery writes a Raft snapshot, which the leader sends to the empty node. Its first field is the format.
      const [snapshot = ''] = globSync(join(stored.cluster.node(0).directory, 'snapshot-*'));
      t.regex(readFileSync(snapshot, 'utf8'), commit === FIRST_BUILD ? /^\[1,/ : /^\[\d,/);
      stored.cluster.node(0).launch(stored.launchOf(present));
      t.deepEqual(await changesAfterJoin(stored, joiningNodes), [], 'after a recovery by the release');
    });
  });

  for (const [subject, nodes, store, mode, backups] of kind === 'none' ? WITHOUT_STORE : WITH_STORES)
    testWith(
      commit,
      `${subject} with all their data`,
      async (t, release) => {
        t.deepEqual(await openStores(release, present, await optionsFor(nodes, store, mode), backups), []);
      },
      store === 'postgres' ? needs('git-history', 'postgres') : test,
    );
}

for (const commit of UNRELEASED)
  testWith(commit, 'the directory of a killed node opens', async (t, release) => {
    t.deepEqual(await openStores(release, present, await optionsFor(1, 'none', 'through')), []);
  });

testWith('6f80eaa', 'a cluster that was held at 8 opens with a warning while the hold is set', async (t, release) => {
  const env = { KEYVAL_HOLD_VERSION: '8' };
  await using stored = await StoredCluster.write(release, { ...(await optionsFor(3, 'sqlite', 'behind')), env });
  await using client = await stored.connect(release);
  t.like(await client.admin().views(), [{ answer: { cluster: { clusterVersion: 8 } } }]);
  await client.close();
  await stored.stop('SIGTERM');
  await stored.cluster.start(stored.launchOf(present));
  t.deepEqual(await stored.changes(), []);
  for (const node of stored.cluster.nodes) t.regex(node.logLines().join('\n'), /"level":"warn".*hold/);
});
