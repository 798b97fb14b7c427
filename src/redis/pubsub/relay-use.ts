/**
 * Records in the cluster map that numbered databases publish messages. Until then, no subscriber can miss one (X21).
 */
import { PUBLISH_RELAY_VERSION } from '../../base/versions.ts';
import { KeyvalError } from '../../errors.ts';
import type { NodeContext } from '../../node/context.ts';
import { Backoff } from '../../waiting.ts';

const PROPOSAL_BACKOFF = { baseMs: 20, capMs: 500 } as const;

export function isRelayUsed({ clusterMap }: NodeContext): boolean {
  return clusterMap?.settings.usesRelay === true;
}

/**
 * Resolves when messages may be published through the relay.
 * @throws KeyvalError KV_VERSION if an older node would not deliver them, or KV_NO_QUORUM after `timeoutMs`.
 */
export async function announceRelayUse(context: NodeContext, timeoutMs: number): Promise<void> {
  const { clock, timers } = context.ports;
  const subject = 'PUBLISH in databases 1 to 15';
  const backoff = new Backoff(PROPOSAL_BACKOFF);
  for (const deadlineMs = clock.monotonicMs() + timeoutMs; !isRelayUsed(context); await backoff.wait(timers)) {
    if ((context.clusterMap?.settings.clusterVersion ?? 0) < PUBLISH_RELAY_VERSION)
      throw new KeyvalError(
        'KV_VERSION',
        `${subject} requires cluster version ${PUBLISH_RELAY_VERSION}; upgrade all nodes`,
      );
    if (context.stopping || clock.monotonicMs() > deadlineMs)
      throw new KeyvalError('KV_NO_QUORUM', `the first ${subject} needs a majority of the nodes; try again`);
    context.control.propose({ kind: 'settings', min: null, onLoss: null, primaries: null, usesRelay: true });
  }
}
