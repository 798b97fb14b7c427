/**
 * Handles the administrative cluster requests (CLUS frames), with which operators query the cluster map and request
 * changes to it.
 */

import * as v from 'valibot';
import { grantorWaitMs } from '../../base/clock-drift.ts';
import { EVICTION_POLICIES } from '../../base/eviction-policy.ts';
import { isMergeDelay } from '../../base/merge-delay.ts';
import { EVICTION_CHANGES, storesExemption } from '../../base/policies.ts';
import type { Clock } from '../../base/ports.ts';
import { type Purge, parsePurgeName } from '../../base/purges.ts';
import { REPLICAS_MAX } from '../../base/replicas.ts';
import { epochAtClock } from '../../cluster/clock-epochs.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER, SLOW_NODE_POLICIES } from '../../cluster/cluster-map.ts';
import type { Command, DrainCommand, DropCommand, RaiseEpochsCommand } from '../../cluster/commands.ts';
import { versionNeededBy } from '../../cluster/commands.ts';
import { isUpDataMember, memberAt, successorOf } from '../../cluster/electorate.ts';
import { isTooOld } from '../../cluster/old-versions.ts';
import { PURGE_NAME_DIGITS_MAX } from '../../cluster/purges.ts';
import { WAIT_MS_MAX } from '../../cluster/record-fields.ts';
import { applyCommand } from '../../cluster/reducer.ts';
import { askLoadCommand } from '../../cluster/store-changes.ts';
import { blockingHolds } from '../../cluster/upgrade.ts';
import { KeyvalError, usage } from '../../errors.ts';
import type {
  ClusterRequest,
  EpochsAnswer,
  EpochsChange,
  ErasureAnswer,
  MembersAnswer,
  PartitionsAnswer,
  PoliciesAnswer,
  RecoveryAnswer,
  RemovalChange,
  SettingsAnswer,
  SettingsChange,
  StatusAnswer,
  TransferAnswer,
} from '../../protocol/cluster-facts.ts';
import { ALL_KEYS, forbiddenText, type User } from '../access/user.ts';
import type { AuditTrail } from '../audit/audit-trail.ts';
import { auditAnnouncement, auditClusterRequest } from '../audit/cluster-actions.ts';
import { RESTART_LOST_COMMAND } from '../connection/rejections.ts';
import { replyDocument, replyFail } from '../connection/reply.ts';
import type { ControlStatus } from '../control/host.ts';
import type { Erasure } from '../durable/erasure.ts';
import {
  addressOf,
  clusterSummary,
  isReplicaOf,
  memberFacts,
  nodeInCluster,
  partitionFacts,
  slotAt,
} from './cluster-facts.ts';
import { authorize, visiblePolicies, visiblePurges, writableScopeOf } from './command-rights.ts';
import { type Asker, type OperatorLockRequests, parseLockRequest } from './operator-lock-requests.ts';
import { type RedisQueryHandler, replyToRedisQuery } from './redis-queries.ts';
import type { TopRequests } from './top-requests.ts';
import { isUsageRequest, type Primaries, replyWithUsage } from './usage-page.ts';

/** The parts of the node that the cluster request handlers need. */
export interface ClusterHost {
  /** This node's address. */
  readonly address: string;
  readonly context: {
    readonly ports: { readonly clock: Pick<Clock, 'unixMs'> };
    readonly primaries?: Primaries;
    readonly audit?: AuditTrail;
  };
  /** The latest applied cluster map, or null if this node has none yet. */
  readonly clusterMap: ClusterMap | null;
  /** The newest protocol version that this node supports. */
  readonly protocolVersion: number;
  readonly onRedisQuery?: RedisQueryHandler | null;
  readonly top?: TopRequests;
  readonly erasure?: Pick<Erasure, 'status' | 'admitProposal'>;
  controlStatus(): ControlStatus;
  /** Sends a command to the commander. There is no reply, so the caller must watch the cluster map for the result. */
  propose(command: Command): void;
  /**
   * Starts a planned hand-over of the partition to the in-sync replica in slot `to` (R17). Returns an error message, or
   * null on success.
   */
  requestTransfer(partition: number, to: number): string | null;
  /**
   * Starts a forced recovery that makes this node the only Raft voter, or only checks the preconditions if `isTrial` is
   * set. Returns an error message, or null on success.
   */
  recover(isTrial: boolean): string | null;
}

/** The maximum number of partitions in one reply, which keeps it well below the frame size limit. */
export const PARTITIONS_PER_REPLY = 1024;
const REQUEST_BYTES_MAX = 4096;
/** The maximum size of a lock request, which leaves room for the longest key in base64. */
const LOCK_REQUEST_BYTES_MAX: number = 96 * 1024;
/**
 * The fixed cost that each request is charged against the connection's fair share of the event loop (fair-share.ts).
 */
const REPLY_UNITS = 128;
/**
 * How far a request may raise the epochs above the wall clock. Epochs never decrease, and while they are ahead of the
 * clock, fencing tokens could repeat after a disk is restored (L2).
 */
const LEAD_SECONDS_MAX = 86_400;
/** A purge's time is limited to one or two of these steps ahead of the clock, so that a repeated request gets the same. */
const PURGE_LEAD_MS = 60_000;

const decoder = new TextDecoder('utf-8', { fatal: true });

/** Handles the body of a CLUS frame and sends the reply. */
export function handleClusterFrame(
  host: ClusterHost,
  to: Asker,
  messageId: number,
  bytes: Uint8Array,
  start: number,
  end: number,
  locks: OperatorLockRequests | null = null,
): void {
  to.units += REPLY_UNITS;
  try {
    const document = parsed(bytes.subarray(start, end), LOCK_REQUEST_BYTES_MAX);
    const { audit } = host.context;
    if (auditAnnouncement(audit, to.actor, document))
      return messageId === 0 ? undefined : replyDocument(to, messageId, {});
    if (host.top?.serve(document, to, messageId)) return;
    const ofRedis = replyToRedisQuery(host.onRedisQuery, to.user, document);
    if (ofRedis !== null) return replyDocument(to, messageId, ofRedis);
    if (isUsageRequest(document))
      return replyWithUsage(host.context.primaries ?? [], document, to, messageId, !!host.clusterMap?.policies?.length);
    const ofLocks = locks === null ? null : parseLockRequest(document);
    if (locks !== null && ofLocks !== null) return locks.reply(authorize(to.user, ofLocks), to, messageId);
    const request = authorize(to.user, requestOf(bytes.subarray(start, end)));
    const reply = handleClusterRequest(host, request, to.user);
    if (audit && to.actor) auditClusterRequest(audit, to.actor, request, reply, host.clusterMap);
    replyDocument(to, messageId, reply);
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    replyFail(to, messageId, error.code, error.message);
  }
}

const natural = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const positive = v.pipe(natural, v.minValue(1));
const optionalText = v.exactOptional(v.string());
const optionalFlag = v.exactOptional(v.boolean());
const purgeName = v.pipe(v.string(), v.regex(/^(?:[0-9a-f]{2})*$/));

/** Unknown fields are dropped, because a newer client may send them. */
const requestSchema = v.variant('command', [
  v.object({ command: v.literal('status') }),
  v.object({ command: v.literal('members') }),
  v.object({
    command: v.literal('partitions'),
    from: natural,
    of: optionalText,
    lost: optionalFlag,
    limit: v.exactOptional(positive),
  }),
  v.object({ command: v.literal('transfer'), partition: natural, to: optionalText }),
  v.object({
    command: v.literal('settings'),
    min: v.exactOptional(v.union([v.literal('auto'), positive])),
    onLoss: v.exactOptional(v.picklist(['stop', 'empty', 'load', 'auto'])),
    primaries: v.exactOptional(v.picklist(['together', 'spread'])),
    replaceAfterMs: v.exactOptional(v.union([v.literal('auto'), natural])),
    replicas: v.exactOptional(natural),
    ttlDowntime: v.exactOptional(v.picklist(['count', 'pause'])),
    eviction: v.exactOptional(v.picklist(EVICTION_POLICIES)),
    storeMergeMs: v.exactOptional(v.union([v.literal('size'), natural])),
    slowNodes: v.exactOptional(v.picklist(SLOW_NODE_POLICIES)),
  }),
  v.object({ command: v.literal('policies'), purgesOf: v.exactOptional(purgeName) }),
  v.object({ command: v.literal('purge'), name: purgeName, untilMs: natural }),
  v.object({
    command: v.literal('policy'),
    prefix: v.string(),
    quotaBytes: v.exactOptional(v.union([v.literal('off'), v.number()])),
    history: v.exactOptional(v.union([v.literal('off'), v.number()])),
    historyTtlMs: v.exactOptional(v.number()),
    isExempt: v.exactOptional(v.boolean()),
    eviction: v.exactOptional(v.picklist(EVICTION_CHANGES)),
    isTrial: optionalFlag,
  }),
  v.object({
    command: v.literal('remove'),
    address: v.string(),
    incarnation: optionalText,
    to: optionalText,
    isLost: optionalFlag,
    mayLose: optionalFlag,
    stays: optionalFlag,
  }),
  v.object({ command: v.literal('load'), acceptsLoss: v.boolean() }),
  v.object({ command: v.literal('raise-epochs'), above: natural, isAboveClock: v.boolean(), isTrial: optionalFlag }),
  v.object({ command: v.literal('erase'), token: v.exactOptional(natural) }),
  v.object({ command: v.literal('reform'), isTrial: v.boolean() }),
]);

/**
 * Parses and validates a cluster request.
 * @throws KeyvalError KV_BAD_REQUEST if it is malformed or unknown.
 */
export function requestOf(body: Uint8Array): ClusterRequest {
  const result = v.safeParse(requestSchema, parsed(body, REQUEST_BYTES_MAX));
  if (!result.success) throw malformed();
  return result.output;
}

function parsed(body: Uint8Array, bytesMax: number): unknown {
  if (body.length > bytesMax) throw malformed();
  try {
    return JSON.parse(decoder.decode(body));
  } catch {
    throw malformed();
  }
}

function malformed(): KeyvalError {
  return new KeyvalError('KV_BAD_REQUEST', 'CLUS: malformed request, or a command that this version does not support');
}

export type ClusterAnswer =
  | StatusAnswer
  | MembersAnswer
  | PartitionsAnswer
  | PoliciesAnswer
  | TransferAnswer
  | SettingsAnswer
  | EpochsAnswer
  | ErasureAnswer
  | RecoveryAnswer;

/**
 * Executes a cluster request and returns the reply.
 * @throws KeyvalError KV_USAGE if an argument is invalid, such as an unknown member or partition.
 * @throws KeyvalError KV_NO_QUORUM if the cluster cannot execute the request at the moment.
 */
export function handleClusterRequest(host: ClusterHost, request: ClusterRequest, user?: User | null): ClusterAnswer {
  switch (request.command) {
    case 'status':
      return status(host);
    case 'members': {
      const clusterMap = mapOf(host);
      return { bookVersion: clusterMap.version, members: memberFacts(clusterMap, host.controlStatus()) };
    }
    case 'partitions':
      return { ...partitions(mapOf(host), request), ...(host.controlStatus().leader === '' ? { stale: true } : {}) };
    case 'transfer':
      return transfer(host, request.partition, request.to);
    case 'settings':
      return settings(host, request);
    case 'policies': {
      const { version, policies = [], earlierHistories, purges = [] } = mapOf(host);
      const earlier = earlierHistories && { earlierHistories: visiblePolicies(user, earlierHistories) };
      const isStale = host.controlStatus().leader === '';
      return {
        bookVersion: version,
        policies: visiblePolicies(user, policies),
        ...earlier,
        ...(request.purgesOf !== undefined && { purges: visiblePurges(user, purges, request.purgesOf) }),
        ...(isStale && { stale: true }),
      };
    }
    case 'policy': {
      const { command: kind, isTrial, ...change } = request;
      const isExempt = storesExemption(mapOf(host).policies ?? [], change.prefix, change);
      const nowMs = Math.floor(host.context.ports.clock.unixMs());
      return proposeIfNeeded(host, { kind, ...change, isExempt, nowMs }, isTrial);
    }
    case 'remove':
      return proposeIfNeeded(host, removalCommand(mapOf(host), request, Math.floor(host.context.ports.clock.unixMs())));
    case 'load':
      return proposeIfNeeded(host, askLoadCommand(mapOf(host), request.acceptsLoss));
    case 'raise-epochs': {
      const command = raiseEpochsCommand(mapOf(host), request, host.context.ports.clock.unixMs());
      return { ...proposeIfNeeded(host, command, request.isTrial), epoch: command.epoch };
    }
    case 'erase':
      return erase(host, request.token, user);
    case 'purge':
      return recordPurge(host, request, user);
    case 'reform':
      return recover(host, request.isTrial);
  }
}

function status(host: ClusterHost): StatusAnswer {
  const { address, clusterMap } = host;
  const control = host.controlStatus();
  return {
    node: nodeInCluster(address, control, host.protocolVersion),
    cluster: clusterMap === null ? null : clusterSummary(clusterMap, control),
  };
}

function mapOf(host: ClusterHost): ClusterMap {
  if (host.clusterMap !== null) return host.clusterMap;
  const { state, waitsFor } = host.controlStatus();
  const why = waitsFor === '' ? '' : `: it is waiting for ${waitsFor}`;
  throw new KeyvalError('KV_NO_QUORUM', `${host.address} has not joined a cluster yet (${state})${why}`);
}

type PartitionsRequest = Extract<ClusterRequest, { command: 'partitions' }>;

function partitions(clusterMap: ClusterMap, request: PartitionsRequest): PartitionsAnswer {
  const { from, of, lost = false, limit = PARTITIONS_PER_REPLY } = request;
  const count = Math.min(limit, PARTITIONS_PER_REPLY);
  const slot = of === undefined ? null : slotAt(clusterMap, of);
  const found: number[] = [];
  let at = from;
  for (; at < clusterMap.partitions.length && found.length < count; at += 1) {
    const partition = clusterMap.partitions[at] as MapPartition;
    if ((slot === null || isReplicaOf(partition, slot)) && (!lost || partition.lost !== null)) found.push(at);
  }
  const next = at < clusterMap.partitions.length ? at : null;
  return { bookVersion: clusterMap.version, partitions: found.map((index) => partitionFacts(clusterMap, index)), next };
}

function transfer(host: ClusterHost, index: number, address: string | undefined): TransferAnswer {
  const clusterMap = mapOf(host);
  const partition = clusterMap.partitions[index];
  if (partition === undefined) {
    const last = clusterMap.partitions.length - 1;
    throw usage(`there is no partition ${index}; valid partitions are 0 to ${last}`);
  }
  if (partition.primary === NO_MEMBER) throw handOverError(index, 'it currently has no primary');
  const to = address === undefined ? successorOf(clusterMap, partition) : slotAt(clusterMap, address);
  if (to === NO_MEMBER) throw handOverError(index, 'no other in-sync replica is up');
  const reply = { partition: index, from: addressOf(clusterMap, partition.primary), to: addressOf(clusterMap, to) };
  if (to === partition.primary) throw usage(`${reply.to} is already primary of partition ${index}`);
  if (!partition.isr.includes(to)) throw handOverError(index, `${reply.to} is not in sync`);
  if (!isUpDataMember(clusterMap, to)) throw handOverError(index, `${reply.to} is not up`);
  const blockingReason = host.requestTransfer(index, to);
  if (blockingReason !== null) throw handOverError(index, blockingReason);
  return reply;
}

function settings(
  host: ClusterHost,
  { min, onLoss, primaries, replaceAfterMs, replicas, ttlDowntime, eviction, storeMergeMs, slowNodes }: SettingsChange,
): SettingsAnswer {
  if (replicas !== undefined && (replicas < 1 || replicas > REPLICAS_MAX)) {
    throw usage(`replicas must be from 1 to ${REPLICAS_MAX}, got ${replicas}`);
  }
  if (typeof replaceAfterMs === 'number' && replaceAfterMs > WAIT_MS_MAX) {
    throw usage(`replace-after must be at most ${WAIT_MS_MAX} ms (49 days), got ${replaceAfterMs} ms`);
  }
  if (typeof storeMergeMs === 'number' && !isMergeDelay(storeMergeMs)) {
    throw usage(`store-merge must be 'size', 0 or from 1 second to 5 minutes, got ${storeMergeMs} ms`);
  }
  if (onLoss === 'load' && mapOf(host).store === undefined) {
    throw usage('on-loss=load needs a store, but the cluster has none; keyval status says why');
  }
  const reply = proposeIfNeeded(host, {
    kind: 'settings',
    replicas: replicas ?? null,
    min: min === 'auto' ? 0 : (min ?? null),
    onLoss: onLoss === 'load' ? 'auto' : (onLoss ?? null),
    primaries: primaries ?? null,
    replaceAfterMs: replaceAfterMs === 'auto' ? 0 : (replaceAfterMs ?? null),
    ...(ttlDowntime === undefined ? {} : { countsDowntime: ttlDowntime === 'count' }),
    ...(eviction && { eviction }),
    ...(storeMergeMs !== undefined && { storeMergeMs }),
    ...(slowNodes && { slowNodes }),
  });
  return {
    ...reply,
    ...(ttlDowntime && { ttlDowntime }),
    ...(eviction && { eviction }),
    ...(storeMergeMs !== undefined && { storeMergeMs }),
    ...(slowNodes && { slowNodes }),
  };
}

/**
 * Proposes the command unless the cluster map already reflects it, and reports which case applies. A null command means
 * that there is nothing to do. A trial proposes nothing.
 */
function proposeIfNeeded(host: ClusterHost, command: Command | null, isTrial = false): SettingsAnswer {
  const clusterMap = mapOf(host);
  if (isTooOld(clusterMap)) {
    const text = `${host.address} has not joined its cluster yet, whose version must rise first; try again shortly`;
    throw new KeyvalError('KV_NO_QUORUM', text);
  }
  if (command === null) return { isDone: true };
  if (clusterMap.settings.clusterVersion < versionNeededBy(command)) {
    const text = `this command requires cluster version ${versionNeededBy(command)}, but the cluster is at version ${clusterMap.settings.clusterVersion}; upgrade every node first (see keyval cluster status)`;
    throw new KeyvalError('KV_VERSION', text + blockingHolds(clusterMap, versionNeededBy(command)));
  }
  const { clusterMap: after, refused } = applyCommand(clusterMap, command);
  if (refused !== null) throw usage(refused);
  if (after !== clusterMap && !isTrial) host.propose(command);
  return { isDone: after === clusterMap };
}

function erase(host: ClusterHost, token: number | undefined, user: User | null | undefined): ErasureAnswer {
  const { erasure } = host;
  if (erasure === undefined) throw malformed();
  const recorded = mapOf(host).erasure;
  const status = { ...erasure.status, ...(host.controlStatus().leader === '' && { obstacle: 'it has no commander' }) };
  if (token === undefined || recorded?.tokens.includes(token)) return { ...status, requested: recorded?.version ?? 0 };
  const isAdmitted = !user || user.may('admin', ALL_KEYS) || erasure.admitProposal('erase');
  proposeIfNeeded(host, { kind: 'erase', token }, !isAdmitted);
  return status;
}

function recordPurge(host: ClusterHost, { name, untilMs }: Purge, user: User | null | undefined): SettingsAnswer {
  const nowMs = Math.floor(host.context.ports.clock.unixMs());
  const scope = writableScopeOf(user, name);
  const command: Command = {
    kind: 'purge',
    name: name.slice(0, PURGE_NAME_DIGITS_MAX),
    scope: (scope ?? name).slice(0, PURGE_NAME_DIGITS_MAX),
    untilMs: Math.min(untilMs, (Math.ceil(nowMs / PURGE_LEAD_MS) + 1) * PURGE_LEAD_MS),
    nowMs,
  };
  // The trial comes first, because a purge needs no mark, and no permission for one, after KV_VERSION.
  const reply = proposeIfNeeded(host, command, true);
  if (user && scope === null)
    throw new KeyvalError('KV_FORBIDDEN', forbiddenText(user, 'write', parsePurgeName(name).bytes));
  if (!reply.isDone && (!user || user.may('admin', ALL_KEYS) || host.erasure?.admitProposal('purge')))
    host.propose(command);
  return reply;
}

function handOverError(partition: number, why: string): KeyvalError {
  return new KeyvalError('KV_NO_QUORUM', `partition ${partition} cannot be handed over now: ${why}`);
}

function recover(host: ClusterHost, isTrial: boolean): RecoveryAnswer {
  const clusterMap = mapOf(host);
  const { leader, directory } = host.controlStatus();
  if (leader !== '') {
    const text = `the cluster has a commander, ${leader}, so a majority of its voters is available and nothing needs to be recovered`;
    throw usage(text);
  }
  if (directory === '') {
    throw usage(`${host.address} has no state directory (--data none); run the command on a node that has one`);
  }
  const steps = stepsOfRecovery(host.address, clusterMap, host.controlStatus());
  const blockingReason = host.recover(isTrial);
  if (isTrial) return { steps, obstacle: blockingReason, isBegun: false };
  if (blockingReason !== null)
    throw new KeyvalError('KV_NO_QUORUM', `the cluster cannot be recovered by force: ${blockingReason}`);
  return { steps, obstacle: blockingReason, isBegun: true };
}

function stepsOfRecovery(address: string, clusterMap: ClusterMap, { voters, commit }: ControlStatus): string[] {
  const others = voters.filter((voter) => voter !== address);
  return [
    `${address} becomes the only voter of cluster ${clusterMap.settings.clusterName} (${clusterMap.settings.clusterId}), with cluster map version ${clusterMap.version} at log entry ${commit}.`,
    `Any later changes to the cluster map that were committed without ${address} are lost.`,
    `The other voters (${others.join(', ') || 'none'}) must be stopped permanently first, or they could form a second cluster.`,
    'The cluster gets a new ID and rejects all nodes and state directories with the old ID. Clients reconnect.',
    'Each of the other nodes can rejoin as a new, empty node after you have moved its state directory aside.',
    `All other members are marked down, and no lock is granted for ${Math.round(grantorWaitMs(clusterMap.settings.maxLeaseMs) / 1000)} s, because the locks that they granted are unknown.`,
    clusterMap.store === undefined
      ? `Partitions with no remaining replica stay lost until ${RESTART_LOST_COMMAND} restarts them without data.`
      : 'Partitions with no remaining replica are loaded from the store, and keyval status says if that needs keyval cluster load.',
  ];
}

/**
 * Returns the command that raises all epochs above `above` and, if requested, above the current Unix second.
 * @throws KeyvalError KV_USAGE if that would move an epoch more than a day ahead of this node's clock.
 */
function raiseEpochsCommand(
  clusterMap: ClusterMap,
  { above, isAboveClock }: EpochsChange,
  unixMs: number,
): RaiseEpochsCommand {
  const clockEpoch = epochAtClock(clusterMap, unixMs);
  const epoch = Math.max(above, isAboveClock ? clockEpoch : 0) + 1;
  if (above > clockEpoch + LEAD_SECONDS_MAX && clusterMap.partitions.some((partition) => partition.epoch < epoch)) {
    const text = `epoch ${above} is more than a day ahead of this node's clock (Unix second ${Math.floor(unixMs / 1000)}), or that clock is wrong`;
    throw usage(text);
  }
  return { kind: 'raise-epochs', epoch };
}

/**
 * Returns the command for a removal request, or null if the member has already been removed.
 * @throws KeyvalError KV_USAGE if the address is not a member, or if a member that is declared lost has restarted.
 */
function removalCommand(
  clusterMap: ClusterMap,
  { address, incarnation, to, isLost = false, mayLose = false, stays = false }: RemovalChange,
  nowMs: number,
): DrainCommand | DropCommand | null {
  const member = memberAt(clusterMap, address);
  if (member === null && incarnation !== undefined) return null;
  const slot = slotAt(clusterMap, address);
  const named = { slot, incarnation: member?.incarnation ?? '' };
  if (!isLost) {
    const successor = to === undefined ? NO_MEMBER : slotAt(clusterMap, to);
    return { kind: 'drain', ...named, to: stays ? null : successor };
  }
  if (incarnation !== undefined && incarnation !== named.incarnation) {
    throw usage(`${address} has restarted; to remove it, omit --lost`);
  }
  return { kind: 'drop', ...named, nowMs, mayLose };
}
