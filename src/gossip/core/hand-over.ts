/**
 * Runs a final state sync with a remaining peer when a member shuts down, so that its writes survive. UDP broadcasts
 * are not enough, because they can be lost or leave gaps in the writer's sequence numbers (V11).
 */
import type { Member } from './members/member.ts';
import type { Parts } from './parts.ts';

const HAND_OVER_MS = 1700;
/** How long to wait for one peer. A slower peer may be dead, so another is then tried in parallel. */
const PEER_TIMEOUT_MS = 400;
const RETRY_MS = 40;

export async function handOver(parts: Parts): Promise<void> {
  const { context, members, exchanges } = parts;
  const untilMs = context.nowMs + HAND_OVER_MS;
  const asked = new Set<Member>();
  let running = 0;
  let isKept = false;
  const offer = async (member: Member): Promise<void> => {
    asked.add(member);
    running += 1;
    const outcome = await exchanges.runWith(member);
    running -= 1;
    isKept ||= outcome === 'kept';
    if (outcome !== 'failed') return;
    asked.delete(member);
    await context.sleep(RETRY_MS);
  };
  while (!isKept && !context.isStopped && context.nowMs < untilMs) {
    const [member] = context.sample(
      members.live.filter((one) => !asked.has(one)),
      1,
    );
    if (member === undefined && running === 0 && (parts.isSynced || asked.size > 0)) return;
    const waitMs = Math.min(member === undefined ? RETRY_MS : PEER_TIMEOUT_MS, untilMs - context.nowMs);
    await context.withTimeout(waitMs, member && offer(member));
  }
  if (!isKept && parts.hasWritten) context.warn('gossip ends before another member has confirmed its last writes', {});
}
