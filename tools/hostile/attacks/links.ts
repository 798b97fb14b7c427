/**
 * Attacks the connections between three nodes by duplicating, dropping, reordering, delaying, replaying and misrouting
 * frames. Partitions may reject writes during the attack, but no acknowledged write may be lost, and the cluster must
 * recover afterwards.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { judgeHistories } from '../../chaos/judging.ts';
import { loadFailures } from '../../chaos/report.ts';
import { Scene } from '../../chaos/scene.ts';
import { type Tampering, tamperings } from '../../chaos/tampering.ts';
import { type Attack, type AttackContext, pause } from '../attack.ts';

const LOAD = { nodes: 3, rate: 200, keys: 100, loops: 100 } as const;
const DELAY_MS_MAX = 200;
/** The time within which the cluster must recover after the tampering has stopped. */
const HEAL_MS = 20_000;
/** The error codes that a client may receive during the tampering. */
const ALLOWED_CODES =
  'KV_NO_QUORUM KV_AMBIGUOUS KV_DEADLINE KV_OVERLOADED KV_LOCK_LOST KV_LOCK_BUSY KV_NO_SESSION KV_UNREACHABLE';

export const tamperedLinks: Attack = {
  name: 'tampered-links',
  does: 'duplicates, drops, reorders, delays, replays and misroutes the frames between nodes',
  honestP99Ms: Number.POSITIVE_INFINITY,
  run: (context) => tamperWith(context, tamperings),
};

/** Starts one cluster, and applies each tampering mode to it in turn. */
export async function tamperWith(context: AttackContext, modes: readonly Tampering[]): Promise<void> {
  const { port, random, tally } = context;
  const folder = await mkdtemp(join(tmpdir(), 'keyval-hostile-'));
  {
    await using scene = await Scene.start({ ...LOAD, port, seed: random.below(2 ** 32), folder, tampers: true });
    for (const mode of modes) await oneMode(context, scene, mode);
    for (const node of scene.cluster.nodes) tally.expect(node.isUp, `${node.address} has ended\n${node.logTail()}`);
    for (const complaint of scene.cluster.complaints) tally.failed(complaint);
  }
  await rm(folder, { recursive: true });
}

async function oneMode({ tally, seconds }: AttackContext, scene: Scene, mode: Tampering): Promise<void> {
  const { load, relays, hosts } = scene;
  const nodes = hosts.nodes.map(({ host }) => host);
  await load.begin();
  await relays.tamper(mode);
  if (mode === 'delay') for (const host of nodes) await relays.between(host, nodes, { jitterMs: DELAY_MS_MAX });
  await pause(seconds * 500);
  tally.attempts += await relays.tamper(null);
  await relays.heal();
  const startMs = performance.now();
  const reason = await scene.untilHealthy(HEAL_MS);
  const { operations, errors } = await load.figures();
  const recorded = await load.rest();
  const healedMs = Math.round(performance.now() - startMs);
  if (reason !== null) tally.hung(`${mode}: not whole ${HEAL_MS} ms after the end: ${reason}`);
  const wrong = loadFailures(recorded, await judgeHistories(recorded.histories));
  for (const text of wrong) tally.failed(`${mode}: ${text}`);
  tally.answered += operations;
  for (const { code, count, message } of errors) {
    tally.refused += count;
    tally.expect(ALLOWED_CODES.includes(code), `${mode}: a client was told ${code}: ${message}`);
  }
  const errorCounts = errors.map(({ code, count }) => `${count} ${code}`).join(', ') || 'no error';
  tally.notes.push(`${mode}: ${operations} operations, ${errorCounts}; all read again after ${healedMs} ms`);
}
