/**
 * The chaos scenario in which all data is lost: it kills all nodes of a cluster without a store, and restarts them with
 * their state directories. It runs once for each `--on-loss` policy, which decides whether a partition that lost its
 * data restarts empty or stops serving. The cluster must keep its ID, fencing tokens must keep increasing, the
 * partitions must follow the policy, and the log must report the loss.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client, KeyvalError, Lock } from '../../../src/index.ts';
import { type Check, checkTable, expectNone } from '../check.ts';
import { connectFrom, freshToken, LEASE_MS } from '../client.ts';
import { TOOL_HOST } from '../hosts.ts';
import type { Outcome } from '../report.ts';
import { retryUntil } from '../retry.ts';
import { type Course, type Scene, startScene } from '../scene.ts';
import { whoIsWho } from '../who-is-who.ts';

const NODES = 3;
const KEYS = Array.from({ length: 100 }, (_, index) => `chaos:key:${index}`);
/** The longest lease that the nodes allow. After the restart, they grant no lock until earlier leases have expired. */
const MAX_LEASE = `${LEASE_MS}ms`;
/** The time limit for recovery. It includes the cluster's wait for the leases from before the crash to expire. */
const RECOVERY_MS_MAX = 120_000;
const POLL_MS = 500;
const STOPPED_MS = 5000;
const LOCK = 'chaos:lock';
const HELD_LOCK = 'chaos:held';

const policies = ['empty', 'stop'] as const;
type Policy = (typeof policies)[number];

export async function runTotalLoss(course: Course): Promise<Outcome> {
  const checks: Check[] = [];
  for (const policy of policies) {
    if (course.stop.aborted) break;
    const found = await tryPolicy(policy, course);
    checks.push(...found.map((check) => ({ ...check, what: `${policy}: ${check.what}` })));
  }
  const broken = checks.filter(({ held }) => !held);
  return {
    title: `all ${NODES} nodes killed at once`,
    text: checkTable('--on-loss', checks),
    failures: broken.map(({ what, found }) => `not so: ${what}: ${found}`),
  };
}

interface Before {
  readonly identity: string | null;
  readonly token: bigint;
  readonly revision: bigint;
}

async function tryPolicy(policy: Policy, course: Course): Promise<Check[]> {
  const nodeArgs = ['--store', 'none', '--on-loss', policy, '--max-lease', MAX_LEASE];
  const folder = join(course.folder, policy);
  await using scene = await startScene(course, { nodes: NODES, isNew: false, nodeArgs, folder });
  const before = await prepare(scene.client);
  await using holder = await connectFrom(scene.hosts.clients[0] as string, scene.endpoints, 'chaos holder');
  const held = await cutOffHolder(scene, holder);
  course.say(`${policy}: killing all nodes`);
  await scene.cluster.kill();
  scene.cluster.launch();
  await using client = await connectFrom(TOOL_HOST, scene.endpoints, 'chaos after');
  const found = policy === 'empty' ? await checkEmpty(client, before, held) : await checkStopped(client);
  const { identity } = await whoIsWho(scene.client);
  const lost = scene.cluster.nodes
    .flatMap((node) => node.logLines())
    .filter((line) => /partition.*\blost\b|\blost\b.*partition/i.test(line));
  await scene.relays.heal();
  return [
    ...found,
    {
      what: 'the bootstrap was not repeated',
      found: `${before.identity} → ${identity}`,
      held: identity !== null && identity === before.identity,
    },
    { what: 'the log says what was lost', found: lost[0]?.slice(0, 120) ?? 'no line', held: lost.length > 0 },
    expectNone('no bug in the log', scene.cluster.complaints),
  ];
}

/**
 * Acquires a lock and disconnects its holder before the nodes are killed. The holder relies on the lock until its lease
 * expires, so no other client may be granted it earlier.
 */
async function cutOffHolder({ hosts, relays }: Scene, holder: Client): Promise<Lock> {
  const lock = await holder.lock(HELD_LOCK, { waitMs: RECOVERY_MS_MAX });
  const nodes = hosts.nodes.map(({ host }) => host);
  await relays.between(hosts.clients[0] as string, nodes, { cut: 'hold' });
  return lock;
}

async function prepare(client: Client): Promise<Before> {
  await Promise.all(KEYS.map((key) => client.put(key, 'before')));
  const token = await freshToken(client, LOCK, { waitMs: RECOVERY_MS_MAX });
  const revision = await client.put(KEYS[0] as string, 'before, again');
  return { identity: (await whoIsWho(client)).identity, token, revision };
}

/** Checks the `--on-loss empty` policy: partitions that lost their data resume service with no keys. */
async function checkEmpty(client: Client, before: Before, held: Lock): Promise<Check[]> {
  const startMs = performance.now();
  const revision = await retryDuringRecovery(() => client.put(KEYS[0] as string, 'after'));
  const servedMs = performance.now() - startMs;
  const token = await retryDuringRecovery(() => freshToken(client, LOCK));
  const next = await retryDuringRecovery(() => client.lock(held.key, { waitMs: RECOVERY_MS_MAX }));
  const grantedMs = performance.now() - startMs;
  const holderKnew = held.signal.aborted;
  // These reads need no retries, because the cluster already serves again.
  const results = await Promise.allSettled(KEYS.map((key) => client.get(key)));
  const read = results.filter((result) => result.status === 'fulfilled');
  const kept = read.filter(({ value }) => value?.startsWith('before')).length;
  return [
    { what: 'it serves again', found: `after ${(servedMs / 1000).toFixed(1)} s`, held: revision !== null },
    {
      what: 'revisions grow',
      found: `${before.revision} → ${revision}`,
      held: revision !== null && revision > before.revision,
    },
    { what: 'tokens grow', found: `${before.token} → ${token}`, held: token !== null && token > before.token },
    {
      what: 'a lock is not granted while its former holder may believe in it',
      found: `granted after ${(grantedMs / 1000).toFixed(1)} s, the lease was ${holderKnew ? 'over' : 'NOT over'}`,
      held: next !== null && holderKnew,
    },
    {
      what: 'it begins empty',
      found: `${read.length} keys read, ${kept} came back`,
      held: kept === 0 && read.length === KEYS.length,
    },
  ];
}

/** Checks the `--on-loss stop` policy: partitions that lost their data serve no reads until an operator intervenes. */
async function checkStopped(client: Client): Promise<Check[]> {
  const untilMs = performance.now() + STOPPED_MS;
  const codes = new Set<string>();
  let answered = 0;
  while (performance.now() < untilMs) {
    const results = await Promise.allSettled(KEYS.map((key) => client.get(key, { timeoutMs: STOPPED_MS })));
    for (const result of results) {
      if (result.status === 'fulfilled') answered += 1;
      else codes.add((result.reason as KeyvalError).code);
    }
    await delay(POLL_MS);
  }
  return [{ what: 'nothing is served', found: `${answered} answers, ${[...codes].join(', ')}`, held: answered === 0 }];
}

/** Retries a request for as long as the cluster may take to recover. */
function retryDuringRecovery<T>(send: () => Promise<T>): Promise<T | null> {
  return retryUntil(send, performance.now() + RECOVERY_MS_MAX, POLL_MS);
}
