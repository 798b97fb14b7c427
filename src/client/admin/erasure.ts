/** Asks all nodes to erase deleted values from their files, and waits for their confirmations (S41). */
import { KeyvalError } from '../../errors.ts';
import type { ErasureAnswer, MemberFacts, MembersAnswer } from '../../protocol/cluster-facts.ts';
import { delay } from '../../waiting.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { type Bounds, nodesOf } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { requestCluster, requestMap } from './cluster-request.ts';

const POLL_MS = 100;
const REQUEST_MS = 5000;

export interface NodeErasure {
  readonly node: string;
  /** Why the node has not confirmed the erasure, or null if it has. */
  readonly reason: string | null;
  /** The files that the node has left although they may contain values. */
  readonly files: readonly string[];
}

/**
 * Requests an erasure of all values that were deleted before the call, and returns the outcome on each member that is
 * not a witness. It waits while a node makes progress, and gives up on one that has made none for `patienceMs`.
 * @throws KeyvalError if the cluster has not recorded the request, such as KV_VERSION, KV_FORBIDDEN or KV_AMBIGUOUS.
 */
export async function eraseDeletedValues(dispatcher: Dispatcher, patienceMs: number): Promise<NodeErasure[]> {
  const { clock, timers, random } = dispatcher.ports;
  const bounds = (): Bounds => ({ deadlineMs: clock.monotonicMs() + Math.min(patienceMs, REQUEST_MS) });
  const queryMembers = () => requestMap<MembersAnswer>(dispatcher, { command: 'members' }, bounds());

  async function record(): Promise<number> {
    const bytes = new Uint32Array(1);
    random.fill(new Uint8Array(bytes.buffer));
    const request = { command: 'erase', token: bytes[0] as number } as const;
    for (const untilMs = clock.monotonicMs() + patienceMs; clock.monotonicMs() < untilMs;) {
      const { by } = await queryMembers();
      const { requested } = await requestCluster<ErasureAnswer>(dispatcher, by, request, bounds());
      if (requested !== undefined) return requested;
      await delay(timers, POLL_MS);
    }
    throw new KeyvalError('KV_AMBIGUOUS', 'the cluster did not confirm the request before the deadline');
  }

  async function query(link: NodeLink | undefined): Promise<ErasureAnswer> {
    try {
      if (link === undefined) return { erased: 0, obstacle: 'it is unreachable', files: [] };
      return await requestCluster<ErasureAnswer>(dispatcher, link, { command: 'erase' }, bounds());
    } catch (error) {
      return { erased: 0, obstacle: (error as KeyvalError).message, files: [] };
    }
  }

  async function waitFor({ address: node, health }: MemberFacts, version: number): Promise<NodeErasure> {
    if (health === 'down') return { node, reason: 'it is down', files: [] };
    for (let progressMs = clock.monotonicMs(); ; await delay(timers, POLL_MS)) {
      const link = nodesOf(dispatcher).find(({ endpoint }) => endpoint === node);
      const { requested = 0, erased, obstacle, files } = await query(link);
      const reason = obstacle ?? (requested < version ? 'it has not received the request' : null);
      if (erased >= version) return { node, reason: null, files };
      if (reason === null) progressMs = clock.monotonicMs();
      else if (clock.monotonicMs() - progressMs >= patienceMs) return { node, reason, files: [] };
    }
  }

  const version = await record();
  const { members } = (await queryMembers()).answer;
  return Promise.all(members.filter(({ role }) => role !== 'witness').map((member) => waitFor(member, version)));
}
