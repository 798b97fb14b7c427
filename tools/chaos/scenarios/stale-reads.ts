/**
 * The chaos scenario for stale reads. It pauses a primary until another node has taken over, and sends reads directly
 * to the old primary before, during and after the pause. That node may reject or forward the reads, but must never
 * return stale data.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { count, rounded, tableText } from '../../figures.ts';
import { CountingWrites, DirectReader, findUntestedModes, isStale, type Read, readModes } from '../direct-reads.ts';
import { pauseProcess } from '../pause.ts';
import type { Outcome } from '../report.ts';
import { type Course, PARTITIONS, type Scene, startScene } from '../scene.ts';
import { partitionOfKey } from '../watch.ts';
import { partitionsOf, whoIsWho } from '../who-is-who.ts';

const KEYS = 40;
const BEFORE_MS = 500;
const AFTER_MS = 1000;
/** How long the primary is paused. Even the minimum exceeds the failure detection timeout and the primary's lease. */
const PAUSE_MS = { min: 1200, max: 5000 } as const;
const RECOVERY_MS_MAX = 45_000;

interface Round {
  readonly reads: readonly Read[];
  /** The number of tested partitions that had failed over to another primary by the time the paused node resumed. */
  readonly taken: number;
  readonly blocker: string | null;
}

export async function runStaleReads(course: Course): Promise<Outcome> {
  const { options, say, stop } = course;
  const random = new Prng(options.seed).fork('stale reads');
  await using scene = await startScene(course);
  const keys = Array.from({ length: KEYS }, (_, index) => `chaos:stale:${index}`);
  const writes = new CountingWrites(scene.client, keys);
  const writing = writes.start();
  await delay(BEFORE_MS);
  const rounds: Round[] = [];
  while (rounds.length < options.pauses && !stop.aborted && rounds.every(({ blocker }) => blocker === null)) {
    const round = await oneRound(scene, writes, random);
    say(`pause ${rounds.push(round)} of ${options.pauses}: ${rounded(round.taken)} partitions taken over`);
  }
  await writing.stop();
  return outcomeOf(rounds, options.pauses, scene.cluster.complaints);
}

async function oneRound(scene: Scene, writes: CountingWrites, random: Prng): Promise<Round> {
  const before = await whoIsWho(scene.client);
  const leadingKeys = (node: ClusterNode): string[] => {
    const led = new Set(partitionsOf(before, node.address));
    return writes.keys.filter((key) => led.has(partitionOfKey(key, PARTITIONS)));
  };
  const candidates = scene.cluster.up.filter((node) => leadingKeys(node).length > 0);
  const node = candidates[random.below(candidates.length)] as ClusterNode;
  const keys = leadingKeys(node);
  const readers = await Promise.all(
    [true, false].map((routes) => DirectReader.open(node.listen, writes, keys, routes)),
  );
  await delay(BEFORE_MS);
  const { awake } = await pauseProcess(node.pid, PAUSE_MS.min + random.float() * (PAUSE_MS.max - PAUSE_MS.min));
  for (const reader of readers) reader.isPaused = true;
  await awake;
  for (const reader of readers) reader.isPaused = false;
  const after = await whoIsWho(scene.client);
  await delay(AFTER_MS);
  for (const reader of readers) reader.close();
  const led = new Set(keys.map((key) => partitionOfKey(key, PARTITIONS)));
  const taken = [...led].filter((partition) => after.primaries[partition] !== node.address).length;
  return { reads: readers.flatMap(({ reads }) => reads), taken, blocker: await scene.untilHealthy(RECOVERY_MS_MAX) };
}

function outcomeOf(rounds: readonly Round[], planned: number, complaints: readonly string[]): Outcome {
  const reads = rounds.flatMap((round) => round.reads);
  const stale = reads.filter(isStale);
  const taken = rounds.reduce((sum, round) => sum + round.taken, 0);
  const heads = ['reads', 'sent', 'current', 'of these sent into the pause', 'from the past', 'other answers'];
  const rows = readModes.map((mode) => {
    const those = reads.filter((read) => read.mode === mode);
    const current = those.filter((read) => typeof read.answer === 'number' && !isStale(read));
    const acrossPause = current.filter(({ isAcrossPause }) => isAcrossPause);
    const others = Map.groupBy(those, ({ answer }) => (typeof answer === 'string' ? answer : ''));
    others.delete('');
    const list = [...others].map(([code, { length }]) => `${rounded(length)} ${code}`).join(', ') || 'none';
    const past = those.filter(isStale);
    return [mode, ...[those, current, acrossPause, past].map(({ length }) => rounded(length)), list];
  });
  const failures = [
    ...stale.map(
      ({ mode, key, answer, least }) => `${mode} read of ${key} gave ${answer} after ${least} was acknowledged`,
    ),
    ...rounds.flatMap(({ blocker }) => (blocker === null ? [] : [`not recovered in time after a pause: ${blocker}`])),
    ...(rounds.length < planned ? [`only ${rounds.length} of ${planned} pauses`] : []),
    ...(taken === 0 ? ['no partition was taken over: nothing was tried'] : []),
    ...findUntestedModes(reads).map((mode) => `no ${mode} read returned a value: nothing was tried`),
    ...complaints,
  ];
  const text = `${tableText(heads, rows)}\n${count(rounds.length, 'pause')}; ${count(taken, 'partition')} had been taken over when the node woke`;
  return { title: 'reads from a primary that slept', text, failures };
}
