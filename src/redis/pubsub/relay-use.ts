/**
 * Records in the cluster map that numbered databases publish messages. Until then, no subscriber can miss one (X21).
 */
import { KeyvalError } from '../../errors.ts';
import type { NodeContext } from '../../node/context.ts';
import { Backoff } from '../../waiting.ts';

const PROPOSAL_BACKOFF = { baseMs: 20, capMs: 500 } as const;

export function isRelayUsed({ clusterMap }: NodeContext): boolean {
  return clusterMap?.settings.usesRelay === true;
}

/**
 * Resolves when messages may be published through the relay.
 * @throws KeyvalError KV_NO_QUORUM after `timeoutMs`.
 */
export async function announceRelayUse(context: NodeContext, timeoutMs: number): Promise<void> {
  const { clock, timers } = context.ports;
  const backoff = new Backoff(PROPOSAL_BACKOFF);
  for (const deadlineMs = clock.monotonicMs() + timeoutMs; !isRelayUsed(context); await backoff.wait(timers)) {
    if (context.stopping || clock.monotonicMs() > deadlineMs)
      throw new KeyvalError(
        'KV_NO_QUORUM',
        'the first PUBLISH in databases 1 to 15 needs a majority of the nodes; try again',
      );
    context.control.propose({ kind: 'settings', min: null, onLoss: null, primaries: null, usesRelay: true });
  }
}
