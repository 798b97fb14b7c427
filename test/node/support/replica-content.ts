/** The content of a replica, in a form that can be compared with that of another replica. */

import { contentDigest } from '../../../src/keyspace/content-digest.ts';
import { RecordStatus } from '../../../src/replication/outcomes.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';

export interface ReplicaContent {
  readonly keys: number;
  readonly digest: bigint;
  /** By key: holders with their tokens, conversions, then the waiters in order. */
  readonly locks: Record<string, readonly string[]>;
  /** By session: its attachment and its recorded outcomes. */
  readonly sessions: Record<string, readonly string[]>;
}

/** How many records are compared, from the lowest unanswered sequence on. No test has more in flight. */
const RECORDS_COMPARED = 150;

export function describeReplica(state: PartitionState): ReplicaContent {
  return {
    keys: state.keys.size,
    digest: contentDigest(state.keys),
    locks: locksOf(state),
    sessions: sessionsOf(state),
  };
}

function locksOf(state: PartitionState): Record<string, string[]> {
  const found: Record<string, string[]> = {};
  const { locks } = state;
  for (let slot = locks.next(0); slot >= 0; slot = locks.next(slot + 1)) {
    const key = Buffer.alloc(locks.keyLength(slot));
    locks.copyKey(slot, key, 0);
    const lines: string[] = [];
    for (let held = locks.firstGranted(slot); held >= 0; held = locks.grantedAfter(held)) {
      const former = locks.previousGrantOf(held);
      lines.push(`${requestText(state, held)}${former === undefined ? '' : ` was ${JSON.stringify(former)}`}`);
    }
    for (let held = locks.firstConverting(slot); held >= 0; held = locks.convertingAfter(held))
      lines.push(conversionText(state, held));
    for (let waiter = locks.firstWaiter(slot); waiter >= 0; waiter = locks.waiterAfter(waiter))
      lines.push(
        locks.requests.isWaiting(waiter) ? requestText(state, waiter) : `in line: ${conversionText(state, waiter)}`,
      );
    found[`${key}`] = lines;
  }
  return found;
}

function conversionText({ locks }: PartitionState, request: number): string {
  return `${request} converts ${JSON.stringify(locks.conversionOf(request))}`;
}

function requestText({ locks, attachments }: PartitionState, request: number): string {
  const { requests } = locks;
  const isAbandoned = requests.isAbandoned(request);
  const who = isAbandoned ? 'nobody' : attachments.atSlot(requests.attachment(request))?.session;
  const token = requests.isWaiting(request)
    ? 'waits'
    : `${requests.tokenEpoch(request)}.${requests.tokenOperation(request)}`;
  const times = `since ${requests.sinceMs(request)} delay ${requests.delayMs(request)} until ${requests.untilMs(request)}`;
  const what = `mode ${requests.mode(request)} flow ${requests.flow(request)} '${requests.label(request)}'`;
  return `${request}: ${who} ${requests.sequence(request)} ${token} ${times} ${what}`;
}

/** Describes the sessions. It omits pending requests, because only the primary knows them. */
function sessionsOf({ attachments }: PartitionState): Record<string, string[]> {
  const found: Record<string, string[]> = {};
  for (const attachment of attachments) {
    const { slot, epoch, operation, session, name, leaseMs } = attachment;
    const { outcomes } = attachments;
    const lowestUnanswered = outcomes.lowestUnanswered(slot);
    const lines = [`${epoch}.${operation} ${name} ${leaseMs} mark ${lowestUnanswered}`];
    for (let ahead = 0; ahead < RECORDS_COMPARED; ahead += 1) {
      const sequence = (lowestUnanswered + ahead) | 0;
      const status = outcomes.status(slot, sequence);
      if (status === RecordStatus.none || status === RecordStatus.pending) continue;
      const revision = `${outcomes.epoch(slot, sequence)}.${outcomes.operation(slot, sequence)}`;
      const payload = `${outcomes.payloadHigh(slot, sequence)}:${outcomes.payloadLow(slot, sequence)}`;
      lines.push(`${sequence} status ${status} ${revision} ${payload}`);
      if (status === RecordStatus.read)
        outcomes.writeReply(slot, sequence, {
          bytes: (bytes, start, end) => void lines.push(bytes.subarray(start, end).join()),
        });
    }
    found[session] = lines;
  }
  return found;
}
