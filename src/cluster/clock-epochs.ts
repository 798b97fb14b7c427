/**
 * Ties epochs to the wall clock, so that revisions and fencing tokens do not repeat when the cluster's durable state
 * goes back in time (L2). A restored or truncated state directory does not know which epochs were used after it was
 * saved. Two rules replace that knowledge:
 *
 * 1. A primary does not start an epoch that is more than one above the current Unix second (`epochWaitMs`).
 * 2. A partition that is loaded or starts empty serves in an epoch above the current Unix second (`epochAtClock`). This
 *    happens at least one second after its last replica was lost, so the epoch is above all that rule 1 allowed before.
 *
 * A clock that was once far ahead leaves epochs that neither rule bounds. If a node then detects that its state was
 * restored, it skips more epochs than the lost history can plausibly have used (`epochAfterRestore`).
 */
import { CLOCK_EPOCH_MAX } from '../base/revision.ts';
import type { ClusterMap } from './cluster-map.ts';

const MS_PER_SECOND = 1000;

/** A clock that is further ahead of the cluster's epochs than this (ten years) is assumed to be wrong. */
const JUMP_SECONDS_MAX = 10 * 365 * 86_400;
/**
 * The step (90 days) by which an old cluster raises its epochs. It does so one step before they would trail the clock
 * by `JUMP_SECONDS_MAX`.
 */
const CATCH_UP_SECONDS = 90 * 86_400;
/**
 * 2026-01-01 in Unix seconds. A cluster with lower epochs was bootstrapped with an unset clock, so clock jumps are
 * measured from this date instead.
 */
const EARLIEST_SECONDS = 1_767_225_600;

/**
 * The longest time that a primary waits for its clock to reach a new epoch. A larger gap means that two clocks
 * disagree, and waiting would only block the partition.
 */
const EPOCH_WAIT_MS_MAX = 3000;
/** The epochs count as ahead of a wall clock if the highest one leads it by more than this many seconds. */
const LEAD_SECONDS_MAX = 60;
/**
 * The minimum number of epochs that are skipped after a restore. Each skipped epoch keeps the epochs ahead of the clock
 * for one more second, so this number adds 9 to 18 hours.
 */
const SKIPPED_EPOCHS = 2 ** 15;

/**
 * Returns the Unix second of `unixMs` as an epoch, or 0 if the clock is implausibly far ahead. The reducer calls this
 * function, so its results must never change.
 */
export function epochAtClock({ partitions }: Pick<ClusterMap, 'partitions'>, unixMs: number): number {
  const seconds = Math.floor(unixMs / MS_PER_SECOND);
  if (seconds > CLOCK_EPOCH_MAX) return 0;
  const isNear = (epoch: number): boolean => seconds - epoch <= JUMP_SECONDS_MAX;
  return isNear(EARLIEST_SECONDS) || partitions.some(({ epoch }) => isNear(epoch)) ? seconds : 0;
}

/** Returns how long a primary whose wall clock shows `unixMs` must wait before it starts `epoch`. */
export function epochWaitMs(epoch: number, unixMs: number): number {
  const waitMs = (epoch - 1) * MS_PER_SECOND - unixMs;
  return waitMs > 0 && waitMs <= EPOCH_WAIT_MS_MAX ? waitMs : 0;
}

/**
 * Returns the epoch that lost partitions must exceed if `clusterMap` was restored from a backup, or 0 if its epochs are
 * not ahead of the clock and `epochAtClock` is enough.
 *
 * The result is a multiple of `SKIPPED_EPOCHS` ahead of the clock. It therefore grows with time until that multiple
 * drops, so that a second restore of the same backup usually skips the epochs of the first one too.
 */
export function epochAfterRestore(clusterMap: Pick<ClusterMap, 'partitions'>, unixMs: number): number {
  const seconds = Math.floor(unixMs / MS_PER_SECOND);
  const lead = highestEpochOf(clusterMap) - seconds;
  if (lead <= LEAD_SECONDS_MAX) return 0;
  return Math.min(CLOCK_EPOCH_MAX, seconds + (Math.ceil(lead / SKIPPED_EPOCHS) + 1) * SKIPPED_EPOCHS);
}

/**
 * Returns the epoch to which an old cluster must raise its epochs, so that a correct clock never counts as implausibly
 * far ahead of them, or 0 if that is not due. The step is small, because the clock may be wrong.
 */
export function epochForOldCluster(clusterMap: Pick<ClusterMap, 'partitions'>, unixMs: number): number {
  const dueBelow = epochAtClock(clusterMap, unixMs) - JUMP_SECONDS_MAX + CATCH_UP_SECONDS;
  const isDue = dueBelow > EARLIEST_SECONDS && clusterMap.partitions.every(({ epoch }) => epoch < dueBelow);
  return isDue ? dueBelow + CATCH_UP_SECONDS : 0;
}

function highestEpochOf({ partitions }: Pick<ClusterMap, 'partitions'>): number {
  return partitions.reduce((max, { epoch }) => Math.max(max, epoch), 0);
}

/**
 * Returns why a node with this wall clock cannot keep fencing tokens increasing after a state directory is
 * restored from a backup, or null if the clock is fine.
 */
export function clockProblem(clusterMap: Pick<ClusterMap, 'partitions'>, unixMs: number): string | null {
  const seconds = Math.floor(unixMs / MS_PER_SECOND);
  const lead = highestEpochOf(clusterMap) - seconds;
  if (lead > LEAD_SECONDS_MAX) return `the epochs are ${lead} s ahead of this clock`;
  return epochAtClock(clusterMap, unixMs) === seconds ? null : 'this clock is implausibly far ahead of the epochs';
}
