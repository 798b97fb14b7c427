/** What operators ask about the cluster, and of it: any node answers from its copy of the cluster map. */
import { pushAll } from '../../base/arrays.ts';
import { anything, flag, OptionTable, text } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import type {
  ClusterRequest,
  EpochsAnswer,
  MembersAnswer,
  PartitionFacts,
  PartitionsAnswer,
  RecoveryAnswer,
  RemovalChange,
  SettingsAnswer,
  SettingsChange,
  StatusAnswer,
  TransferAnswer,
} from '../../protocol/cluster-facts.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Key } from '../input/key-buffer.ts';
import { mustFit } from '../input/request-options.ts';
import { either } from '../requests/aborts.ts';
import type { Bounds } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { ASK_OTHERS_MS, requestCluster } from './cluster-request.ts';
import {
  type BreakOptions,
  type BrokenLock,
  LockAdmin,
  type LockList,
  type LockState,
  type LocksOptions,
} from './lock-admin.ts';
import { obstacleSeen, type SeenNode } from './recovery-check.ts';

/** What one node says, or why it says nothing. */
export type ClusterView =
  | { readonly endpoint: string; readonly answer: StatusAnswer }
  | { readonly endpoint: string; readonly error: KeyvalError };

interface Answered<T> {
  readonly answer: T;
  readonly by: NodeLink;
}

export interface PartitionsOptions {
  /** Only those that the node at this address keeps, or is to keep. */
  readonly of?: string;
  /** Only those whose every copy is gone. */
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
});

export interface RemovalOptions {
  /** Address of the member that is to take over what it keeps, where that is possible. */
  readonly to?: string;
  /** It is down for good: it goes at once. Refused where it alone holds something. */
  readonly isLost?: boolean;
  /** With `isLost`: also where it alone holds something, which is lost then. */
  readonly mayLose?: boolean;
  /** It is to stay after all. */
  readonly stays?: boolean;
}

const removalTable: OptionTable<RemovalOptions> = new OptionTable('removeMember', {
  to: text,
  isLost: flag,
  mayLose: flag,
  stays: flag,
});

export interface StoreLoadOptions {
  /** Also where the best copy is old, damaged or missing: what it lacks is given up. */
  readonly acceptsLoss?: boolean;
}

const storeLoadTable: OptionTable<StoreLoadOptions> = new OptionTable('loadFromStore', { acceptsLoss: flag });

/** A proposal shows in every member's cluster map about so soon. */
const SETTLE_MS = 50;

export class ClusterAdmin {
  readonly #dispatcher: Dispatcher;
  readonly #bounds: () => Bounds;
  #chosen: NodeLink | undefined;

  /** @internal */
  constructor(dispatcher: Dispatcher, bounds: () => Bounds) {
    this.#dispatcher = dispatcher;
    this.#bounds = bounds;
  }

  /** @internal One that asks this node what any could answer. */
  at(endpoint: string): ClusterAdmin {
    const admin = new ClusterAdmin(this.#dispatcher, this.#bounds);
    admin.#chosen = this.#links.find((link) => link.endpoint === endpoint);
    return admin;
  }

  /** What every node says: they may differ while some cannot reach the others. */
  views(): Promise<ClusterView[]> {
    return Promise.all(this.#links.map((link) => this.#viewOf(link)));
  }

  async #viewOf(link: NodeLink): Promise<ClusterView> {
    const { endpoint } = link;
    try {
      if (!link.up && link.lastError !== null) throw link.lastError;
      return { endpoint, answer: await this.#ask<StatusAnswer>(link, { command: 'status' }) };
    } catch (error) {
      if (!(error instanceof KeyvalError) || error.code === 'KV_ABORTED') throw error;
      return { endpoint, error };
    }
  }

  async members(): Promise<MembersAnswer> {
    return (await this.#askAny<MembersAnswer>(this.#anyLink(), { command: 'members' })).answer;
  }

  async partitions(options: PartitionsOptions = {}): Promise<PartitionFacts[]> {
    mustFit(partitionsTable, options);
    let link = this.#anyLink();
    const found: PartitionFacts[] = [];
    for (let from: number | null = 0; from !== null; ) {
      const { answer, by }: Answered<PartitionsAnswer> = await this.#askAny(link, {
        command: 'partitions',
        from,
        ...options,
      });
      link = by;
      pushAll(found, answer.partitions);
      from = answer.next;
    }
    return found;
  }

  /** Asks the present primary, as the routing table has it. @throws KeyvalError KV_USAGE, KV_NO_QUORUM */
  transfer(partition: number, to?: string): Promise<TransferAnswer> {
    const { router } = this.#dispatcher;
    const primary = router.known ? router.linkOf(partition) : null;
    return this.#ask(primary ?? this.#anyLink(), {
      command: 'transfer',
      partition,
      ...(to === undefined ? {} : { to }),
    });
  }

  /**
   * Changes settings of the cluster; resolves when they count.
   * @throws KeyvalError KV_USAGE, KV_VERSION while a member is older than this, KV_AMBIGUOUS when it does not show in time
   */
  async changeSettings(change: SettingsChange): Promise<void> {
    mustFit(settingsTable, change);
    const { ttlDowntime } = await this.#agree({ command: 'settings', ...change }, 'the settings were');
    if (ttlDowntime !== change.ttlDowntime) {
      throw new KeyvalError('KV_VERSION', 'ttl-downtime requires cluster version 5; upgrade all nodes first');
    }
  }

  /**
   * Removes the member at `address`: what it keeps goes to others first, and then it is off the cluster's map; `members()` shows how
   * far that is. Resolves when the cluster has taken note of it.
   * @throws KeyvalError KV_USAGE where it must not go, and says why; KV_VERSION while a member is older than this; KV_AMBIGUOUS
   */
  async removeMember(address: string, options: RemovalOptions = {}): Promise<void> {
    mustFit(removalTable, options);
    const { members } = await this.members();
    const incarnation = members.find((member) => member.address === address)?.incarnation;
    const removal: RemovalChange = { address, ...(incarnation === undefined ? {} : { incarnation }), ...options };
    await this.#agree({ command: 'remove', ...removal }, 'the removal was');
  }

  /**
   * Has the partitions that have no primary now loaded from the store. Resolves when the cluster has taken note of it.
   * @throws KeyvalError KV_USAGE where the cluster has no store; KV_VERSION while a member is older than this; KV_AMBIGUOUS
   */
  async loadFromStore(options: StoreLoadOptions = {}): Promise<void> {
    mustFit(storeLoadTable, options);
    await this.#agree({ command: 'load', acceptsLoss: options.acceptsLoss ?? false }, 'the load was');
  }

  /**
   * @internal Raises the epoch of every partition above `above` and above a node's wall clock, and returns the new lowest epoch.
   * Resolves once every primary has applied the change, so that each later write gets a revision in that epoch or a higher one.
   * @throws KeyvalError KV_USAGE if `above` is far ahead of the clock; KV_FORBIDDEN, KV_VERSION, KV_AMBIGUOUS
   */
  async raiseEpochs(above: number): Promise<number> {
    const command = 'raise-epochs';
    const first = await this.#askAny<EpochsAnswer>(this.#anyLink(), { command, above, isAboveClock: true });
    const { epoch } = first.answer;
    const request = { command, above: epoch - 1, isAboveClock: false } as const;
    const what = 'the new epoch was';
    const node = this.at(first.by.endpoint);
    await node.#agree(request, what);
    const primaries = new Set((await node.partitions()).flatMap(({ primary }) => primary ?? []));
    await Promise.all([...primaries].map((address) => this.at(address).#agree(request, what)));
    return epoch;
  }

  async #agree(request: ClusterRequest, what: string): Promise<SettingsAnswer> {
    const { ports } = this.#dispatcher;
    const { deadlineMs } = this.#bounds();
    for (;;) {
      const answer = await this.#ask<SettingsAnswer>(this.#anyLink(), request);
      if (answer.isDone) return answer;
      if (ports.clock.monotonicMs() > deadlineMs) {
        throw new KeyvalError('KV_AMBIGUOUS', `${what} proposed; the cluster does not show it yet`);
      }
      await new Promise<void>((resolve) => ports.timers.after(SETTLE_MS, resolve));
    }
  }

  /**
   * Makes the node at `endpoint` the only voter of a new history of its cluster, or says what that would mean.
   * @throws KeyvalError KV_USAGE where there is nothing to recover; KV_NO_QUORUM where it must not be now, as for every other
   * member that the node or this client reaches
   */
  async recover(endpoint: string, isTrial: boolean): Promise<RecoveryAnswer> {
    const link = this.#links.find((one) => one.endpoint === endpoint);
    if (link === undefined) throw new KeyvalError('KV_USAGE', `${endpoint} is not a node of the cluster`);
    const obstacle = await this.#obstacleToRecovery(link);
    const answer = await this.#ask<RecoveryAnswer>(link, { command: 'reform', isTrial: isTrial || obstacle !== null });
    if (obstacle === null) return answer;
    if (isTrial) return { ...answer, obstacle };
    throw new KeyvalError('KV_NO_QUORUM', `the cluster cannot be recovered by force: ${obstacle}`);
  }

  /** The former name of `recover`. */
  reform(endpoint: string, isTrial: boolean): Promise<RecoveryAnswer> {
    return this.recover(endpoint, isTrial);
  }

  async #obstacleToRecovery(link: NodeLink): Promise<string | null> {
    const links = [...new Set([link, ...this.#dispatcher.links])];
    const [node, ...others] = await Promise.all(links.map((one) => this.#seen(one)));
    if (node instanceof KeyvalError) throw node;
    return obstacleSeen(node as SeenNode, others.filter((one) => !(one instanceof KeyvalError)) as SeenNode[]);
  }

  /** The error of one that says nothing. */
  async #seen(link: NodeLink): Promise<SeenNode | KeyvalError> {
    const view = await this.#viewOf(link);
    if ('answer' in view) {
      const { node, cluster } = view.answer;
      return { address: node.address, clusterId: cluster?.id ?? '', commander: node.commander };
    }
    // It is there, and belongs to another history of the cluster.
    if (view.error.code === 'KV_WRONG_CLUSTER')
      return { address: link.endpoint, clusterId: link.clusterId, commander: '' };
    return view.error;
  }

  /** Locks that are held, over all nodes. @throws KeyvalError KV_USAGE */
  locks(options: LocksOptions = {}): Promise<LockList> {
    return this.#lockAdmin.list(options);
  }

  /** All locks that somebody waits for, with those who hold them and those who wait. */
  waitedLocks(): Promise<LockList> {
    return this.#lockAdmin.waited();
  }

  /** Who holds the lock of a key, who waits for it, and how it was lost last. */
  lock(key: Key): Promise<LockState> {
    return this.#lockAdmin.state(key);
  }

  /**
   * Takes the lock of a key away from its holder, or only from the holder under `token`. The next in line gets it at
   * once; the former holder is told (`on('lost')` with cause `broken`), and may go on working until then.
   * @throws KeyvalError KV_NOT_FOUND when nobody holds it, KV_NOT_HELD when nobody does under `token`, KV_NO_QUORUM, …
   */
  breakLock(key: Key, options: BreakOptions = {}): Promise<BrokenLock> {
    return this.#lockAdmin.break(key, options);
  }

  get #lockAdmin(): LockAdmin {
    return new LockAdmin({ dispatcher: this.#dispatcher, links: this.#links, bounds: this.#bounds });
  }

  /** Members of the table, or the endpoints given while none is known. */
  get #links(): readonly NodeLink[] {
    const { router, links } = this.#dispatcher;
    return router.links.length > 0 ? router.links : links;
  }

  #anyLink(): NodeLink {
    const links = this.#links;
    return this.#chosen ?? links.find(({ up }) => up) ?? (links[0] as NodeLink);
  }

  /** For requests that change nothing: where `first` is silent the others are asked too. Only the error of `first` counts. */
  async #askAny<T>(first: NodeLink, request: ClusterRequest): Promise<Answered<T>> {
    const over = new AbortController();
    const { deadlineMs, signal } = this.#bounds();
    const bounds = { deadlineMs, signal: either(signal, over.signal) };
    const { promise, resolve, reject } = Promise.withResolvers<Answered<T>>();
    const ask = async (by: NodeLink): Promise<void> => resolve({ by, answer: await this.#ask<T>(by, request, bounds) });
    ask(first).catch(reject);
    const timer = this.#dispatcher.ports.timers.after(ASK_OTHERS_MS, () => {
      if (this.#chosen === undefined) void Promise.allSettled(this.#links.filter((link) => link !== first).map(ask));
    });
    try {
      return await promise;
    } finally {
      timer.cancel();
      over.abort();
    }
  }

  async #ask<T>(link: NodeLink, request: ClusterRequest, bounds?: Bounds): Promise<T> {
    return requestCluster<T>(this.#dispatcher, link, request, bounds ?? this.#bounds());
  }
}
