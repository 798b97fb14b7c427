/** Lists the rises of harm that were accepted in exchange for something else, each with its reason. */
import type { Trade } from './compare.ts';
import { WRITES_PER_SECOND } from './story/application.ts';
import type { Story } from './story/story.ts';

/** Returns true if a cache with two replicas loses a zone of several nodes, so that the other zone must hold it all. */
function doublesCache({ eviction, replicas, events }: Story): boolean {
  return eviction !== 'none' && replicas === 2 && events.some(({ type }) => type === 'zone');
}

/** Returns true if the stand-ins for a failed node can exceed their reserve. */
function exceedsReserve({ eviction, replicas, memory, events }: Story): boolean {
  return eviction === 'none' && replicas === 2 && Number(memory) >= 84 && events.some(({ type }) => type === 'node');
}

export const ACCEPTED_TRADES: readonly Trade<Story>[] = [
  ...(['lostLocks', 'failedCalls'] as const).map((harm) => ({
    release: '8cd1ff7',
    harm,
    appliesTo: doublesCache,
    // The writes fail from their timeout until the first copy after a sixth of replace-after, which is about 15 s.
    riseMax: harm === 'failedCalls' ? 15 * WRITES_PER_SECOND : Number.POSITIVE_INFINITY,
    reason:
      'If the remaining zone cannot hold all partitions, 0.4.0 evicts keys after 1 s to save the locks. Lost keys are worse, so a cache now evicts only after a sixth of replace-after.',
  })),
  ...['8cd1ff7', '7f7ba0b'].map((release) => ({
    release,
    harm: 'failedCalls' as const,
    appliesTo: exceedsReserve,
    riseMax: 10 * WRITES_PER_SECOND,
    reason:
      'Stand-ins fill the remaining nodes after 4 s instead of 10 s, so writes fail sooner. That saves the locks, whose loss is worse.',
  })),
];
