/**
 * Sends the Raft leader's log to one follower: as many appends as flow control allows, or a snapshot if the entries
 * that the follower needs have been compacted (Raft §5.3, §7). This runs once per event-loop turn, so the entries
 * proposed during a turn are batched.
 */

import type { Core } from './core.ts';
import type { Progress } from './progress.ts';
import { UNKNOWN_TERM } from './raft-log.ts';

/**
 * Sends the follower the entries it lacks, as far as flow control allows. Sends an empty append if only the commit
 * index has changed.
 */
export function replicate(core: Core, progress: Progress): void {
  const { log } = core;
  const hasCommitIndex = (): boolean => progress.commitSent >= log.committed;
  while (!progress.isPaused && (progress.next <= log.lastIndex || !hasCommitIndex() || progress.state === 'probe')) {
    sendNext(core, progress);
  }
}

/**
 * Sends the follower its next batch of entries, or a snapshot if they have been compacted. An empty batch still checks
 * whether the logs match.
 */
export function sendNext(core: Core, progress: Progress): void {
  const { id, term, log, settings } = core;
  const previousIndex = progress.next - 1;
  const previousTerm = log.termAt(previousIndex);
  if (previousTerm === UNKNOWN_TERM) return sendSnapshot(core, progress);
  const entries = log.from(progress.next, settings.messageBytesMax);
  const commit = log.committed;
  core.send({ type: 'append', from: id, to: progress.id, term, previousIndex, previousTerm, entries, commit });
  progress.commitSent = commit;
  progress.sent(entries);
}

function sendSnapshot(core: Core, progress: Progress): void {
  const { id, term, snapshot } = core;
  core.send({ type: 'snapshot', from: id, to: progress.id, term, snapshot });
  progress.sentSnapshot(snapshot.index, core.nowMs);
}
