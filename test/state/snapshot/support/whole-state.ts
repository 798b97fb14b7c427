/** Returns everything in a state that a later entry may depend on, in a form that can be compared. */

import { kindOfId } from '../../../../src/state/feeds/range-map.ts';
import type { PartitionState } from '../../../../src/state/partition-state.ts';
import { digestOf } from '../../../../src/testing/observers/replica-digest.ts';
import { describeReplica } from '../../../node/support/replica-content.ts';

export function wholeState(state: PartitionState): unknown {
  const { attachments, locks, keys, feeds } = state;
  const lastOutcome = [state.epoch, state.operation, state.payloadHigh, state.payloadLow];
  return {
    ...describeReplica(state),
    replicaDigest: digestOf(state),
    applied: [state.appliedEpoch, state.appliedOperation, state.appliedTimeMs],
    lastOutcome,
    ephemeralCount: keys.ephemeralCount,
    hasOnlyEarlyLocks: state.lockEntries.hasOnlyEarlyLocks,
    feeds: Array.from({ length: feeds.capacity }, (_, id) => feeds.at(id))
      .filter((feed) => feed !== null)
      .map((feed) => `${kindOfId(feed.id)} ${feed.headEpoch}.${feed.headOperation} ${Buffer.from(feeds.rangeOf(feed))}`)
      .sort(),
    freeSlots: [...attachments.freeSlots],
    freeRequests: [...locks.requests.freed],
    waiting: locks.waiting,
    abandoned: [...locks.requests.abandoned].sort((one, other) => one - other),
    earliestDeadlineMs: keys.earliestDeadlineMs(),
    sessionsInOrder: [...attachments].map((attachment) => {
      const { slot } = attachment;
      const held = chain(locks.firstHeld(slot), (request) => locks.heldAfter(request));
      const waits = chain(locks.firstWait(slot), (request) => locks.waitAfter(request));
      const found = attachments.find(attachment.epoch, attachment.operation) === slot;
      return { slot, session: attachment.session, held, waits, waitCount: locks.waitCount(slot), found };
    }),
  };
}

function chain(first: number, after: (item: number) => number): number[] {
  const items: number[] = [];
  for (let item = first; item >= 0; item = after(item)) items.push(item);
  return items;
}
