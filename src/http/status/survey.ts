/**
 * Collects what `GET /status` and `GET /hot-keys` report: this node's cluster map, and the status of every member. It
 * needs no majority, does not query members whose heartbeats have stopped, and waits only briefly for the others.
 */

import { type NodeFacts, nodeStatus as queryStatus, queryUntilConsistent } from '../../client/admin/cluster-status.ts';
import type { UpNode } from '../../client/admin/health.ts';
import type { NodeDocument } from '../../documents/status-json.ts';
import { KeyvalError } from '../../errors.ts';
import type { Clients } from '../../gateway/clients.ts';
import { clusterSummary, memberFacts } from '../../node/admin/cluster-facts.ts';
import { nodeStatus } from '../../node/admin/status.ts';
import type { ControlStatus } from '../../node/control/host.ts';
import type { Node } from '../../node/node.ts';
import { queryAllowanceMs } from '../../node/peers/peer.ts';
import type { ClusterSummary, MemberFacts } from '../../protocol/cluster-facts.ts';
import { delay } from '../../waiting.ts';

/** How long a member may take to report its status. */
const REPLY_MS = 800;
/** How long callers share one survey after it has finished. */
const SHARED_MS = 500;
/** The interval for checking whether a new internal client has learned the members' addresses. */
const ROUTING_CHECK_MS = 10;

export interface SurveyedMember extends MemberFacts {
  readonly state: NodeDocument['state'];
  /** True for this node, and for a member from which it receives heartbeats. */
  readonly isReachable: boolean;
  readonly roundTripMs?: number | null;
  /** Null if the member did not reply in time. */
  readonly facts: UpNode | null;
}

export interface Survey {
  readonly clusterName: string;
  readonly address: string;
  readonly unixMs: number;
  readonly control: Pick<ControlStatus, 'state' | 'waitsFor' | 'leader'>;
  /** Null if this node has no cluster map yet. */
  readonly summary: ClusterSummary | null;
  readonly members: readonly SurveyedMember[];
}

type ClusterMap = NonNullable<Node['clusterMap']>;

interface MapSummary {
  /** The Raft state from which the facts were derived, besides the map. */
  readonly raft: string;
  readonly summary: ClusterSummary;
  readonly members: readonly MemberFacts[];
}

/** Summarizing a map takes time in proportion to partitions times members, so it is done once for each map. */
const mapSummaries: WeakMap<ClusterMap, MapSummary> = new WeakMap();

/** Returns a survey that is in flight or has just finished, and otherwise starts one. */
export function recentSurvey(node: Node, clients: Clients): Promise<Survey> {
  return clients.surveys.share(
    'survey',
    () => surveyCluster(node, clients),
    () => SHARED_MS,
  );
}

async function surveyCluster(node: Node, clients: Clients): Promise<Survey> {
  const { settings, ports, peers } = node.context;
  for (const peer of peers) peer.isInUse = true;
  const reachable = (): string[] => peers.filter((peer) => peer.healthy && !peer.forgotten).map(({ name }) => name);
  const reports = await queryUntilConsistent(ports, async (): Promise<UpNode[]> => {
    const others = node.clusterMap?.members.flatMap((member) => member?.address ?? []) ?? [];
    const queried = new Set(reachable());
    const replies = await queryMembers(
      node,
      clients,
      others.filter((address) => queried.has(address)),
    );
    return [...replies, { endpoint: node.address, state: 'up', ...(nodeStatus(node) as unknown as NodeFacts) }];
  });
  const facts = new Map(reports.map((reply) => [reply.endpoint, reply]));

  const control = node.controlStatus();
  const known = node.clusterMap && summaryOfMap(node.clusterMap, control);
  const alive = new Set([node.address, ...reachable()]);
  const members = (known?.members ?? []).map((member): SurveyedMember => {
    const isReachable = alive.has(member.address);
    const reply = facts.get(member.address) ?? null;
    const roundTripMs = node.context.members.anyPeerOf(member.slot)?.roundTripMs ?? null;
    return { ...member, roundTripMs, state: stateOf(member, isReachable, reply), isReachable, facts: reply };
  });
  return {
    clusterName: settings.cluster,
    address: node.address,
    unixMs: ports.clock.unixMs(),
    control,
    summary: known?.summary ?? null,
    members,
  };
}

function stateOf(
  { health, incarnation }: MemberFacts,
  isReachable: boolean,
  facts: UpNode | null,
): NodeDocument['state'] {
  if (facts !== null && (facts.incarnation !== incarnation || (facts.isJoining && health === 'up'))) return 'joining';
  return health === 'up' && !isReachable ? 'unreachable' : health;
}

function summaryOfMap(clusterMap: ClusterMap, control: ControlStatus): MapSummary {
  const raft = [control.leader, ...control.voters].join(' ');
  const cached = mapSummaries.get(clusterMap);
  if (cached?.raft === raft) return cached;
  const facts = { raft, summary: clusterSummary(clusterMap, control), members: memberFacts(clusterMap, control) };
  mapSummaries.set(clusterMap, facts);
  return facts;
}

/** Returns the status of those nodes at `addresses` that reply in time. */
async function queryMembers({ context }: Node, clients: Clients, addresses: readonly string[]): Promise<UpNode[]> {
  if (addresses.length === 0) return [];
  const { clock } = context.ports;
  const deadlineMs = clock.monotonicMs() + REPLY_MS + queryAllowanceMs(context.peers);
  try {
    const { dispatcher } = clients.keys;
    while (dispatcher.router.links.length === 0 && clock.monotonicMs() < deadlineMs)
      await delay(context.ports.timers, ROUTING_CHECK_MS);
    const links = dispatcher.router.links.filter(({ endpoint }) => addresses.includes(endpoint));
    const replies = await Promise.all(links.map((link) => queryStatus(dispatcher, link, { deadlineMs })));
    return replies.filter((reply) => reply.state === 'up');
  } catch (error) {
    if (error instanceof KeyvalError) return [];
    throw error;
  }
}
