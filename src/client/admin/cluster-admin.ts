/** The cluster administration API. Any node can answer its queries from its own copy of the cluster map. */

import { pushAll } from '../../base/arrays.ts';
import { anything, flag, OptionTable, text } from '../../base/option-table.ts';
import { findPolicyError, type Policy, type PolicyChange } from '../../base/policies.ts';
import type { Purge } from '../../base/purges.ts';
import { KeyvalError, usage, withCaller } from '../../errors.ts';
import type {
  ClusterRequest,
  EpochsAnswer,
  MembersAnswer,
  PartitionFacts,
  PartitionsAnswer,
  PoliciesAnswer,
  RecoveryAnswer,
  RemovalChange,
  SettingsAnswer,
  SettingsChange,
  StatusAnswer,
  TransferAnswer,
} from '../../protocol/cluster-facts.ts';
import { haveSameOrigin } from '../../protocol/cluster-id.ts';
import { delay } from '../../waiting.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Key } from '../input/key-buffer.ts';
import { type RequestOptions, validateOptions } from '../input/request-options.ts';
import type { ManualRun, ScheduleHistoryEntry } from '../recipes/schedule-state.ts';
import { type Bounds, nodesOf } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { anyLink, type MapAnswer, type NodeReply, requestCluster, requestMap } from './cluster-request.ts';
import { nodeStatus } from './cluster-status.ts';
import {
  type BreakOptions,
  type BrokenLock,
  LockAdmin,
  type LockList,
  type LockState,
  type LocksOptions,
} from './lock-admin.ts';
import { type MemoryInfo, requireCapacity } from './memory-forecast.ts';
import {
  encodeChange,
  findPolicyWarnings,
  type PolicyInfo,
  type PolicyOptions,
  type PolicyResult,
  requireQuotaAboveUse,
  requireSupport,
  type UpNode,
  withUse,
} from './policies.ts';
import { type RunScheduleOptions, ScheduleOperations } from './schedule-operations.ts';
import type { AdminView } from './schedules.ts';
import { listSchedules, readScheduleWithRuns, type ScheduleList, type SchedulesOptions } from './schedules.ts';
import { type Usage, UsageSurvey } from './usage-survey.ts';

/** One node's view of the cluster (`answer`), or the `error` that prevented the node at `endpoint` from replying. */
export type ClusterView =
  | { readonly endpoint: string; readonly answer: StatusAnswer }
  | { readonly endpoint: string; readonly error: KeyvalError };

/** The filters of {@link ClusterAdmin.partitions}. By default, all partitions are returned. */
export interface PartitionsOptions {
  /** Returns only the partitions that the node at this address hosts or is assigned to host. */
  readonly of?: string;
  /** If true, returns only the partitions that have lost all of their replicas. */
  readonly lost?: boolean;
}

const partitionsTable: OptionTable<PartitionsOptions> = new OptionTable('partitions', { of: text, lost: flag });

const settingsTable: OptionTable<SettingsChange> = new OptionTable('changeSettings', {
  min: anything,
  onLoss: text,
  primaries: text,
  replaceAfterMs: anything,
  replicas: anything,
  ttlDowntime: text,
  eviction: text,
  storeMergeMs: anything,
  slowNodes: text,
});

const forceTable: OptionTable<Pick<RemovalOptions, 'force'>> = new OptionTable('changeSettings', { force: flag });

const policyTable: OptionTable<PolicyChange> = new OptionTable('setPolicy', {
  quotaBytes: anything,
  eviction: anything,
  history: anything,
  historyTtlMs: anything,
});

const policyOptionsTable: OptionTable<PolicyOptions> = new OptionTable('setPolicy', { force: flag });

/** How long a call that involves all nodes waits for one of them. A slower node is left out. */
const NODE_TIMEOUT_MS = 3000;

/** The options of {@link ClusterAdmin.removeMember}. */
export interface RemovalOptions {
  /**
   * The address of the member that should take over the removed member's partitions where possible. By default, the
   * cluster chooses.
   */
  readonly to?: string;
  /**
   * Declares the member permanently down, so that it is removed immediately. The request is rejected if the member
   * holds the only replica of a partition. The default is false.
   */
  readonly isLost?: boolean;
  /**
   * With `isLost`, removes the member even if it holds the only replica of a partition, whose data is then lost. The
   * default is false.
   */
  readonly mayLose?: boolean;
  /** If true, cancels a pending removal of the member. The default is false. */
  readonly stays?: boolean;
  /** If true, continues even if nodes would stay full and reject writes. The default is false. */
  readonly force?: boolean;
}

const removalTable: OptionTable<RemovalOptions> = new OptionTable('removeMember', {
  to: text,
  isLost: flag,
  mayLose: flag,
  stays: flag,
  force: flag,
});

/** The options of {@link ClusterAdmin.loadFromStore}. */
export interface StoreLoadOptions {
  /**
   * Loads a partition even if its best stored copy is outdated, damaged or missing, and accepts the data loss. The
   * default is false.
   */
  readonly acceptsLoss?: boolean;
}

const storeLoadTable: OptionTable<StoreLoadOptions> = new OptionTable('loadFromStore', { acceptsLoss: flag });

/**
 * The interval for polling whether a change was applied. A change takes about this long to reach every member's cluster
 * map.
 */
const POLL_MS = 50;
/** The longest time that `transfer` waits for a handover that has started. */
const HANDOVER_WAIT_MS = 1000;

/**
 * Inspects and manages the members, partitions, settings, policies and locks of a cluster. Get an instance from `Client.admin()`.
 * Besides the errors that each method lists, a request can fail with KV_UNREACHABLE, KV_DEADLINE, KV_ABORTED or
 * KV_FORBIDDEN.
 * @example
 * ```ts
 * const admin = kv.admin();
 * const lost = await admin.partitions({ lost: true });
 * console.log(`${lost.length} partitions have lost all replicas`);
 * ```
 */
export class ClusterAdmin {
  readonly #dispatcher: Dispatcher;
  readonly #bounds: () => Bounds;
  readonly #lockAdmin: LockAdmin;
  readonly #view: AdminView;
  readonly #options: RequestOptions | undefined;
  #chosen: NodeLink | undefined;

  /** @internal Applications get an instance from `Client.admin`. */
  constructor(view: AdminView, bounds: () => Bounds, options?: RequestOptions) {
    const { dispatcher } = view;
    this.#view = view;
    this.#options = options;
    this.#dispatcher = dispatcher;
    this.#bounds = bounds;
    this.#lockAdmin = new LockAdmin(dispatcher, bounds);
  }

  /** @internal Returns a `ClusterAdmin` that queries the node at `endpoint` wherever any node could answer. */
  at(endpoint: string): ClusterAdmin {
    const admin = new ClusterAdmin(this.#view, this.#bounds, this.#options);
    admin.#chosen = nodesOf(this.#dispatcher).find((link) => link.endpoint === endpoint);
    return admin;
  }

  /**
   * Returns each node's view of the cluster. The views can differ during a network partition. A node that does not
   * reply is listed with its error.
   * @throws KeyvalError KV_ABORTED if the signal aborts.
   * @example
   * ```ts
   * for (const view of await kv.admin().views()) {
   *   console.log(view.endpoint, 'answer' in view ? view.answer.node.commander : view.error.code);
   * }
   * ```
   */
  views(): Promise<ClusterView[]> {
    return Promise.all(nodesOf(this.#dispatcher).map((link) => this.#viewOf(link)));
  }

  async #viewOf(link: NodeLink): Promise<ClusterView> {
    const { endpoint } = link;
    try {
      if (!link.up && link.lastError !== null) throw link.lastError;
      return { endpoint, answer: await this.#request<StatusAnswer>(link, { command: 'status' }) };
    } catch (error) {
      if (!(error instanceof KeyvalError) || error.code === 'KV_ABORTED') throw error;
      return { endpoint, error };
    }
  }

  /**
   * Returns the members of the cluster, oldest first, with their roles, health and partition counts.
   * @throws KeyvalError KV_NO_QUORUM before the cluster is bootstrapped.
   * @example
   * ```ts
   * const { members } = await kv.admin().members();
   * for (const { address, health } of members) console.log(address, health);
   * ```
   */
  async members(): Promise<MembersAnswer> {
    return (await this.#requestMap<MembersAnswer>({ command: 'members' })).answer;
  }

  /**
   * Returns the replication state, primary and replicas of each partition that matches the filters.
   * @throws KeyvalError KV_USAGE if an option is invalid; KV_NO_QUORUM before the cluster is bootstrapped.
   * @example
   * ```ts
   * for (const { partition, state, primary } of await kv.admin().partitions()) console.log(partition, state, primary);
   * ```
   */
  async partitions(options: PartitionsOptions = {}): Promise<PartitionFacts[]> {
    validateOptions(partitionsTable, options);
    const found: PartitionFacts[] = [];
    let page: NodeReply<PartitionsAnswer> | undefined;
    for (let from: number | null = 0; from !== null; from = page.answer.next) {
      page = await this.#requestMap<PartitionsAnswer>(
        { command: 'partitions', from, ...options },
        this.#bounds(),
        page,
      );
      pushAll(found, page.answer.partitions);
    }
    return found;
  }

  /**
   * Moves the primary role of a partition to the replica at the address `to`, or to one that the current primary
   * chooses. It resolves when that replica is the primary, or after a second if the handover is still in progress.
   * {@link ClusterAdmin.partitions} then shows when it is complete.
   * @throws KeyvalError KV_USAGE if the partition or the target is invalid; KV_NO_QUORUM if the handover is not
   *   possible now.
   * @example
   * ```ts
   * const { from, to } = await kv.admin().transfer(3, '10.0.0.2:6234');
   * ```
   */
  async transfer(partition: number, to?: string): Promise<TransferAnswer> {
    const started = await this.startTransfer(partition, to);
    // The handover continues even if its progress cannot be queried.
    await this.#waitForPrimary(partition, started.to).catch(() => undefined);
    return started;
  }

  async #waitForPrimary(partition: number, to: string): Promise<void> {
    const { clock, timers } = this.#dispatcher.ports;
    const bounds = { ...this.#bounds(), deadlineMs: clock.monotonicMs() + HANDOVER_WAIT_MS };
    const query: ClusterRequest = { command: 'partitions', from: partition, limit: 1 };
    let pauseMs = 2;
    do {
      pauseMs = Math.min(2 * pauseMs, POLL_MS);
      await delay(timers, pauseMs);
      const [current] = (await this.#requestMap<PartitionsAnswer>(query, bounds)).answer.partitions;
      if (current?.primary === to) return;
      // Recording the new preferred primary cancels the first attempt, and the commander retries only after seconds.
      // A repeat is rejected if the handover is in progress or complete, which the next query shows.
      if (current?.target[0] === to) await this.startTransfer(partition, to).catch(() => undefined);
    } while (clock.monotonicMs() < bounds.deadlineMs);
  }

  /** @internal Works like `transfer`, but resolves as soon as the handover has started. */
  startTransfer(partition: number, to?: string): Promise<TransferAnswer> {
    const { router } = this.#dispatcher;
    const primary = router.known ? router.linkOf(partition) : null;
    const target = to === undefined ? {} : { to };
    return this.#request(primary ?? this.#anyLink(), { command: 'transfer', partition, ...target });
  }

  /**
   * Changes cluster-wide settings and resolves when they are in effect. Settings that `change` omits keep their values.
   * @throws KeyvalError KV_USAGE if a setting is invalid; KV_AMBIGUOUS if the change was proposed but not confirmed
   *   before the timeout; KV_OUT_OF_MEMORY if more replicas would fill a node, unless `force` is set.
   * @example
   * ```ts
   * await kv.admin().changeSettings({ replicas: 3 });
   * ```
   */
  async changeSettings(change: SettingsChange, options: Pick<RemovalOptions, 'force'> = {}): Promise<void> {
    validateOptions(settingsTable, change);
    validateOptions(forceTable, options);
    const { replicas = 0 } = change;
    if (Number.isInteger(replicas) && replicas > 1 && !options.force)
      requireCapacity(await this.memoryInfo(), { replicas });
    await this.#proposeAndWait({ command: 'settings', ...change }, 'the settings were');
  }

  /**
   * Starts removing the member at `address`. Its partitions are first copied to other members, and then it leaves the
   * cluster map. The call resolves when the cluster has recorded the request; {@link ClusterAdmin.members} shows the
   * progress.
   * @throws KeyvalError KV_USAGE if the member cannot be removed; KV_AMBIGUOUS if the removal was proposed but not
   *   confirmed before the timeout; KV_OUT_OF_MEMORY if the member is running and the others would stay full without
   *   it, unless `force` is set.
   * @example
   * ```ts
   * await kv.admin().removeMember('10.0.0.3:6234', { to: '10.0.0.4:6234' });
   * ```
   */
  async removeMember(address: string, options: RemovalOptions = {}): Promise<void> {
    validateOptions(removalTable, options);
    const { members } = await this.members();
    const { force, ...change } = options;
    const { incarnation, role, health, leavesWith } = members.find((member) => member.address === address) ?? {};
    const isServing = role === 'data' && health !== 'down' && leavesWith === null;
    if (isServing && !force && !change.stays && !change.isLost)
      requireCapacity(await this.memoryInfo(), { removed: address });
    const removal: RemovalChange = { address, ...(incarnation === undefined ? {} : { incarnation }), ...change };
    await this.#proposeAndWait({ command: 'remove', ...removal }, 'the removal was');
  }

  /** @internal Returns the placement of the replicas, and the memory of the nodes that reply in time. */
  async memoryInfo(): Promise<MemoryInfo> {
    const [{ members }, partitions] = await Promise.all([this.members(), this.partitions()]);
    const memory = new Map((await this.#upNodes()).map((node) => [node.address, node.memory]));
    return { members, partitions, memory };
  }

  /** Returns the status of each node that replies in time. */
  async #upNodes(): Promise<UpNode[]> {
    const [dispatcher, bounds] = [this.#dispatcher, this.#shortBounds()];
    const nodes = await Promise.all(nodesOf(dispatcher).map((link) => nodeStatus(dispatcher, link, bounds)));
    return nodes.filter((node) => node.state === 'up');
  }

  #shortBounds(): Bounds {
    const bounds = this.#bounds();
    const deadlineMs = Math.min(bounds.deadlineMs, this.#dispatcher.ports.clock.monotonicMs() + NODE_TIMEOUT_MS);
    return { ...bounds, deadlineMs };
  }

  /**
   * Returns the policies that apply to keys which the user may read, sorted by prefix, with the use of their quotas.
   * @throws KeyvalError KV_NO_QUORUM before the cluster is bootstrapped.
   * @example
   * ```ts
   * for (const { prefix, quotaBytes, use } of await kv.admin().policies()) console.log(prefix, use?.usedBytes, quotaBytes);
   * ```
   */
  async policies(): Promise<PolicyInfo[]> {
    const policies = await this.policiesWithoutUse();
    const nodes = policies.some(({ quotaBytes }) => quotaBytes !== undefined) ? await this.#upNodes() : [];
    return policies.map((policy) => withUse(policy, nodes));
  }

  /** @internal Works like `policies`, but queries only the cluster map. */
  async policiesWithoutUse(): Promise<readonly Policy[]> {
    return (await this.policiesAnswer()).policies;
  }

  /** @internal Returns all that the cluster map says about the policies, and the purges that overlap a name. */
  async policiesAnswer(selection: { readonly purgesOf?: string } = {}): Promise<PoliciesAnswer> {
    return (await this.#requestMap<PoliciesAnswer>({ command: 'policies', ...selection })).answer;
  }

  /** @internal Resolves when the cluster map has the mark of a purge, or needs none (Q16). */
  async recordPurge(purge: Purge): Promise<void> {
    await this.#proposeAndWait({ command: 'purge', ...purge }, 'the mark of the purge was');
  }

  /**
   * Changes the policy of a prefix, and resolves when the nodes that reply have applied it. Fields that `change` omits
   * keep their values. It needs the `admin` permission for all keys, and also `read` to measure the use of a quota.
   * @throws KeyvalError KV_USAGE if the policy is invalid; KV_OUT_OF_MEMORY if a quota would be below its current use,
   *   unless `force` is set; KV_AMBIGUOUS if the change was proposed but not confirmed before the timeout; KV_VERSION
   *   for `eviction` or an exemption while the cluster is being upgraded from 0.5.0.
   * @example
   * ```ts
   * const { warnings } = await kv.admin().setPolicy('{shop}/', { quotaBytes: 2 ** 30 });
   * for (const warning of warnings) console.warn(warning);
   * ```
   */
  async setPolicy(prefix: string, change: PolicyChange, options: PolicyOptions = {}): Promise<PolicyResult> {
    validateOptions(policyTable, change);
    validateOptions(policyOptionsTable, options);
    return await this.changePolicy(prefix, change, options);
  }

  /** @internal Works like `setPolicy`. With `isExempt`, it stores an exemption even if no shorter prefix has a history. */
  async changePolicy(
    prefix: string,
    change: PolicyChange,
    options: PolicyOptions & { readonly isExempt?: boolean },
  ): Promise<PolicyResult> {
    const invalid = findPolicyError(prefix, change);
    if (invalid !== null) throw usage(invalid);
    const request = { command: 'policy', prefix, ...encodeChange(change, options.isExempt) } as const;
    const trial = { ...request, isTrial: true };
    const [link, before] = await Promise.all([this.#workingLink(), this.policiesWithoutUse()]);
    requireSupport(link, before, prefix, request);
    await this.#request(link, trial);
    const nodes = await this.#upNodes();
    if (change.quotaBytes !== undefined && !options.force)
      await requireQuotaAboveUse(prefix, change.quotaBytes, before, nodes, (start) => this.#sizeOf(start));
    await this.#proposeAndWait(request, 'the policy was');
    // A primary that has not applied the policy yet would not enforce it for the caller's next write.
    const applyAt = ({ endpoint }: UpNode): Promise<unknown> =>
      this.at(endpoint).#proposeAndWait(trial, 'the policy was', this.#shortBounds());
    await Promise.allSettled(nodes.map(applyAt));
    const { quotaBytes } = change;
    const after = [...before.filter((policy) => policy.prefix !== prefix), { prefix, quotaBytes: Number(quotaBytes) }];
    return { warnings: typeof quotaBytes === 'number' ? findPolicyWarnings(after, nodes) : [] };
  }

  async #sizeOf(prefix: string): Promise<Usage['root']> {
    const advice = 'to set the quota without that check, use --force (force: true in a program)';
    const fail = ({ code, message }: { code: string; message: string }): never => {
      throw new KeyvalError(code as KeyvalError['code'], `the current use cannot be measured: ${message}; ${advice}`);
    };
    const { root, missing } = await this.usage(Buffer.from(prefix)).catch(fail);
    return missing[0] === undefined ? root : fail(missing[0]);
  }

  /**
   * Makes the cluster load every partition that currently has no primary from the durable store. The call resolves when
   * the cluster has recorded the request.
   * @throws KeyvalError KV_USAGE if the cluster has no store; KV_AMBIGUOUS if the load was proposed but not confirmed
   *   before the timeout.
   * @example
   * ```ts
   * await kv.admin().loadFromStore();
   * ```
   */
  async loadFromStore(options: StoreLoadOptions = {}): Promise<void> {
    validateOptions(storeLoadTable, options);
    await this.#proposeAndWait({ command: 'load', acceptsLoss: options.acceptsLoss ?? false }, 'the load was');
  }

  /**
   * @internal Raises the epoch of every partition above `above` and above a node's wall clock, and returns the new lowest epoch.
   * Resolves once every primary has applied the change, so that each later write gets a revision in that epoch or a
   * higher one.
   * @throws KeyvalError KV_USAGE if `above` is far ahead of the clock; KV_FORBIDDEN, KV_AMBIGUOUS
   */
  async raiseEpochs(above: number): Promise<number> {
    const command = 'raise-epochs';
    const link = await this.#workingLink();
    const { epoch } = await this.#request<EpochsAnswer>(link, { command, above, isAboveClock: true });
    const request = { command, above: epoch - 1, isAboveClock: false } as const;
    const what = 'the new epoch was';
    const node = this.at(link.endpoint);
    await node.#proposeAndWait(request, what);
    const primaries = new Set((await node.partitions()).flatMap(({ primary }) => primary ?? []));
    await Promise.all(
      [...primaries].map((address) => this.at(address).#proposeAndWait({ ...request, isTrial: true }, what)),
    );
    return epoch;
  }

  async #proposeAndWait(request: ClusterRequest, what: string, bounds?: Bounds): Promise<void> {
    const { ports } = this.#dispatcher;
    const { deadlineMs } = bounds ?? this.#bounds();
    for (;;) {
      const answer = await this.#request<SettingsAnswer>(await this.#workingLink(), request, bounds);
      if (answer.isDone) return;
      if (ports.clock.monotonicMs() > deadlineMs) {
        throw new KeyvalError(
          'KV_AMBIGUOUS',
          `${what} proposed, but the cluster did not confirm the change before the deadline`,
        );
      }
      await delay(ports.timers.pauses ?? ports.timers, POLL_MS);
    }
  }

  /**
   * Forces recovery after the permanent loss of a majority, by making the node at `endpoint` the cluster's only Raft
   * voter. This can lose data, and all other members must be stopped first. With `isTrial`, it is a dry run that only
   * reports the steps and any reason why recovery is blocked.
   * @throws KeyvalError KV_USAGE if `endpoint` is not a member or there is nothing to recover; KV_NO_QUORUM if recovery
   *   is unsafe now, for example because that node or this client can still reach another member.
   * @example
   * ```ts
   * const { steps, obstacle } = await kv.admin().recover('10.0.0.1:6234', true); // a dry run
   * console.log(steps, obstacle);
   * ```
   */
  async recover(endpoint: string, isTrial: boolean): Promise<RecoveryAnswer> {
    const link = nodesOf(this.#dispatcher).find((one) => one.endpoint === endpoint);
    if (link === undefined) throw usage(`${endpoint} is not a node of the cluster`);
    const obstacle = await this.#obstacleToRecovery(link);
    const answer = await this.#request<RecoveryAnswer>(link, {
      command: 'reform',
      isTrial: isTrial || obstacle !== null,
    });
    if (obstacle === null) return answer;
    if (isTrial) return { ...answer, obstacle };
    throw new KeyvalError('KV_NO_QUORUM', `the cluster cannot be recovered by force: ${obstacle}`);
  }

  async #obstacleToRecovery(link: NodeLink): Promise<string | null> {
    const links = [...new Set([link, ...this.#dispatcher.links])];
    const [node, ...others] = await Promise.all(links.map((one) => this.#describeNode(one)));
    if (node instanceof KeyvalError) throw withCaller(node);
    return findRecoveryBlocker(node as SeenNode, others.filter((one) => !(one instanceof KeyvalError)) as SeenNode[]);
  }

  /** Returns a node's address, cluster ID and commander, or the error if the node does not reply. */
  async #describeNode(link: NodeLink): Promise<SeenNode | KeyvalError> {
    const view = await this.#viewOf(link);
    if ('answer' in view) {
      const { node, cluster } = view.answer;
      return { address: node.address, clusterId: cluster?.id ?? '', commander: node.commander };
    }
    // The node is running but has a different cluster ID, as after a forced recovery.
    if (view.error.code === 'KV_WRONG_CLUSTER')
      return { address: link.endpoint, clusterId: link.clusterId, commander: '' };
    return view.error;
  }

  /**
   * Lists the held locks across all nodes: first the locks with the most waiters, then those held longest. If a node
   * does not reply, the result is marked as `truncated`.
   * @throws KeyvalError KV_USAGE if an option is invalid.
   * @example
   * ```ts
   * const { locks } = await kv.admin().locks({ prefix: 'job:', limit: 10 });
   * for (const { key, holders, waiterCount } of locks) console.log(key, holders[0]?.name, waiterCount);
   * ```
   */
  locks(options: LocksOptions = {}): Promise<LockList> {
    return this.#lockAdmin.list(options);
  }

  /**
   * Lists the schedules with their last result and next run, including those that no process runs any more.
   * @throws KeyvalError KV_USAGE if an option is invalid; KV_FORBIDDEN without the `read` permission for the prefix.
   * @example
   * ```ts
   * const { schedules } = await kv.admin().schedules({ prefix: '{shop}/' });
   * ```
   */
  schedules(options: SchedulesOptions = {}): Promise<ScheduleList> {
    return listSchedules(this.#view, options, this.#options);
  }

  /**
   * Returns the last 20 runs of a schedule, newest first.
   * @throws KeyvalError KV_NOT_FOUND if there is no such schedule; the errors of `get`.
   * @example
   * ```ts
   * for (const run of await kv.admin().scheduleHistory('{shop}/report')) console.log(run.process, run.error);
   * ```
   */
  async scheduleHistory(name: string): Promise<ScheduleHistoryEntry[]> {
    return (await readScheduleWithRuns(this.#view, name, this.#options)).runs;
  }

  /**
   * Stops a schedule from starting occurrences and retries, and cancels a manual run that has not started. A run that
   * has started continues.
   * @throws KeyvalError KV_NOT_FOUND if there is no such schedule; the errors of `put`.
   * @example
   * ```ts
   * await kv.admin().pauseSchedule('{shop}/report');
   * ```
   */
  async pauseSchedule(name: string): Promise<void> {
    await new ScheduleOperations(this.#view, 'pauseSchedule', name, this.#options).pause();
  }

  /**
   * Ends the pause of a schedule. As after an outage, the latest missed occurrence runs, unless `maxLateMs` forbids it.
   * @throws KeyvalError KV_NOT_FOUND if there is no such schedule; the errors of `put`.
   * @example
   * ```ts
   * await kv.admin().resumeSchedule('{shop}/report');
   * ```
   */
  async resumeSchedule(name: string): Promise<void> {
    await new ScheduleOperations(this.#view, 'resumeSchedule', name, this.#options).resume();
  }

  /**
   * Requests one attempt from the processes of a schedule, even if it is paused, and returns the request. The run
   * starts when no other is in progress, and {@link ClusterAdmin.schedules} reports its result as `manual`.
   * @throws KeyvalError KV_NOT_FOUND if there is no such schedule; KV_CONFLICT if another manual run has not ended, or
   *   if the occurrence has succeeded, is still pending, or needs `force`;
   *   KV_USAGE if it is not a past occurrence; the errors of `put`.
   * @example
   * ```ts
   * for (const { name, failed, last } of (await kv.admin().schedules()).schedules)
   *   if (failed) await kv.admin().runSchedule(name, { scheduledAtMs: last?.scheduledAtMs });
   * ```
   */
  async runSchedule(name: string, options: RunScheduleOptions = {}): Promise<ManualRun> {
    return await new ScheduleOperations(this.#view, 'runSchedule', name, this.#options).run(options);
  }

  /**
   * Deletes all keys of a retired schedule, and returns whether it existed. A process that runs it creates it again.
   * @throws KeyvalError KV_BAD_KEY if the name is invalid; the errors of `delete`.
   * @example
   * ```ts
   * await kv.admin().removeSchedule('{shop}/report');
   * ```
   */
  async removeSchedule(name: string): Promise<boolean> {
    return await new ScheduleOperations(this.#view, 'removeSchedule', name, this.#options).remove();
  }

  /**
   * Lists every lock that has waiters, with all of its holders and waiters. An incomplete result is marked as
   * `truncated`.
   * @throws KeyvalError KV_FORBIDDEN unless the user has the `lock` or `admin` permission for all keys.
   * @example
   * ```ts
   * const { locks } = await kv.admin().waitedLocks();
   * for (const { key, waiters } of locks) console.log(key, waiters.length);
   * ```
   */
  waitedLocks(): Promise<LockList> {
    return this.#lockAdmin.waited();
  }

  /** @internal Works like `waitedLocks` for one prefix, but stops after about `ownersMax` holders and waiters. */
  someWaitedLocks(prefix: Key, ownersMax: number): Promise<LockList> {
    return this.#lockAdmin.waited(prefix, ownersMax);
  }

  /**
   * Returns the first 100 holders and waiters of the lock on a key, and its recent losses. It does not acquire the
   * lock.
   * @throws KeyvalError KV_BAD_KEY if the key is invalid; KV_NO_QUORUM if the key's partition is unavailable.
   * @example
   * ```ts
   * const { lock, losses } = await kv.admin().lock('nightly-job');
   * console.log(lock?.holders[0]?.name, losses[0]?.cause);
   * ```
   */
  lock(key: Key): Promise<LockState> {
    return this.#lockAdmin.state(key);
  }

  /**
   * Forcibly releases the lock on a key, for all current holders or only for the holder with `options.token`. The next
   * waiter is granted the lock immediately. The previous holder receives a `lost` event with the cause `broken` and may
   * keep working until then, but its fenced writes are rejected.
   * @throws KeyvalError KV_NOT_FOUND if the lock is not held; KV_NOT_HELD if it is not held with `token`; KV_NO_QUORUM
   *   if the key's partition is unavailable.
   * @example
   * ```ts
   * const { lock } = await kv.admin().lock('nightly-job');
   * const holder = lock?.holders[0];
   * // The token ensures that a newer holder keeps its lock.
   * if (holder !== undefined) await kv.admin().breakLock('nightly-job', { token: holder.token });
   * ```
   */
  breakLock(key: Key, options: BreakOptions = {}): Promise<BrokenLock> {
    return this.#lockAdmin.break(key, options);
  }

  /** @internal Counts the keys with a prefix and their bytes, by folder. */
  async usage(prefix: Buffer, delimiters?: Buffer): Promise<Usage> {
    const survey = new UsageSurvey(this.#dispatcher, this.#bounds, prefix, delimiters);
    // The survey needs the routing table of a bootstrapped cluster.
    if (this.#dispatcher.router.version === 0) await this.members();
    return await survey.run();
  }

  #anyLink(): NodeLink {
    return this.#chosen ?? anyLink(this.#dispatcher);
  }

  /** Returns a node that can propose a change. An idle connection to a lost machine looks healthy, so this sends a query. */
  async #workingLink(): Promise<NodeLink> {
    return this.#chosen ?? (await this.#requestMap({ command: 'members' })).by;
  }

  /** Queries the cluster map of the chosen node. Without one, it prefers a node whose map is current. */
  async #requestMap<T extends MapAnswer>(
    request: ClusterRequest,
    bounds: Bounds = this.#bounds(),
    previous?: NodeReply<T>,
  ): Promise<NodeReply<T>> {
    if (this.#chosen === undefined) return await requestMap(this.#dispatcher, request, bounds, previous);
    return { by: this.#chosen, answer: await this.#request<T>(this.#chosen, request, bounds) };
  }

  async #request<T>(link: NodeLink, request: ClusterRequest, bounds?: Bounds): Promise<T> {
    return requestCluster<T>(this.#dispatcher, link, request, bounds ?? this.#bounds());
  }
}

// The client's safety check before a forced recovery (R9). Another member that this client can reach may still be
// serving, or may get a commander again, even if the recovering node cannot reach it. The recovering node checks its
// own connections separately (node/control/forced-recovery.ts).

/** The parts of a node's status that the check before a forced recovery needs. */
export interface SeenNode {
  readonly address: string;
  /** The ID of the node's cluster, or '' if it has not joined one. */
  readonly clusterId: string;
  /** The address of the commander according to this node, or '' if it has none. */
  readonly commander: string;
}

/**
 * Returns the reason why `node` must not force a recovery, or null if no other member of its cluster is reachable.
 * Members whose cluster ID differs only because of an earlier forced recovery count too.
 */
export function findRecoveryBlocker(node: SeenNode, all: readonly SeenNode[]): string | null {
  if (node.clusterId === '') return null;
  const others = all.filter(
    ({ address, clusterId }) => address !== node.address && haveSameOrigin(clusterId, node.clusterId),
  );
  if (others.length === 0) return null;
  const led = others.filter(({ commander }) => commander !== '');
  if (led.length > 0) {
    const verb = led.length === 1 ? 'sees' : 'see';
    return (
      `${namesOf(led)} ${verb} a commander, ${led[0]?.commander}: the cluster is running without ${node.address}; ` +
      'repair the network between them'
    );
  }
  return `${namesOf(others)} ${others.length === 1 ? 'is' : 'are'} still reachable; permanently stop every other member of the cluster first`;
}

function namesOf(nodes: readonly SeenNode[]): string {
  return nodes.map(({ address }) => address).join(', ');
}
