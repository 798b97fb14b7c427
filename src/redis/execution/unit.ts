/** A unit is what the gateway orders and executes: calls in one slot that take effect together, or another task. */
import type { Fence } from '../../client/input/fence.ts';
import type { Call, Effect } from '../commands/command.ts';
import type { TimeLimit } from '../lua/limits.ts';
import type { Reply, ReplyError } from '../reply.ts';
import type { Watched } from './overlay.ts';
import type { Scheduler } from './scheduler.ts';

/** The replies of a unit's calls, the error with which the entire unit failed, or null if a watched key has changed. */
export type Outcome = readonly Reply[] | ReplyError | null;

/** The state shared by all runs of a unit's scripts, so that they use the same keys and one time limit (Y11). */
export interface ScriptRuns {
  /** For each script, the seed of `math.random` and the reply to TIME. */
  readonly inputs: Map<Call, { readonly seed: number; readonly time: Reply }>;
  limit: TimeLimit;
  wasLimitRenewed: boolean;
}

/** The number of arguments from which a command may be slow. */
const SLOW_ARGS_MIN = 1024;

export class Unit {
  readonly slot: string;
  readonly effect: Effect;
  readonly calls: readonly Call[];
  /** The keys to read, without duplicates. */
  readonly keys: readonly string[];
  onEnded: (outcome: Outcome) => void;
  /** The number of calls whose reply can contain a value. */
  readonly valueCount: number = 0;
  /** True if the unit only publishes from a numbered database, so that it commits in the relay's partition (X21). */
  readonly isRelayed: boolean;
  /** False if the calls may take effect one after another, in case they do not fit into a transaction. */
  isAtomic = true;
  /** The keys that must not have changed. A key has null if its WATCH has failed. */
  watched: ReadonlyMap<string, Watched | null> | null = null;
  /**
   * The connection's watched keys, if the unit precedes their EXEC and may see one of them change. Below cluster version
   * 10, a key that is created and deleted again leaves no trace, so the unit must record such a change.
   */
  observed: Map<string, Watched | null> | null = null;
  fence: Fence | null = null;
  /** Replaces `calls` in a unit that is no data command. */
  task: (() => Promise<Reply>) | null = null;
  /** True if the unit must not be part of a batch. */
  isAlone = false;
  /** True if the unit has failed to run ahead of its turn, so that it must not be part of a wave again (X27). */
  avoidsWaves = false;
  /** True if the unit was in a shared batch that has failed, so that it must not be part of another (X4). */
  avoidsSharing = false;
  /** The lock that the unit releases, if it is a KV.UNLOCK outside a block. */
  releasedLock: string | null = null;
  /** True for KV.LIMIT, whose client orders the calls on a key. */
  isLimiterCall = false;
  /** The keys outside their KEYS that the unit's scripts have used in their latest run. */
  undeclared: Set<string> | null = null;
  /** The keys whose stored values they have used in that run. */
  valueKeys: Set<string> | null = null;
  /** The undeclared keys that they have only tested or written, and may read once they know that these exist. */
  testedKeys: Set<string> | null = null;
  scripts: ScriptRuns | null = null;
  /** The time limit of a unit with several calls. */
  limit: TimeLimit | null = null;
  /** If not 0, the unit runs alone, once its connection has memory for a reply of this size. */
  awaitedBytes = 0;

  // The scheduler maintains the remaining fields.
  scheduler: Scheduler | null = null;
  /** A `queued` unit waits for a batch, a `batched` unit is part of one, and a `running` unit runs alone. */
  state: 'waiting' | 'queued' | 'batched' | 'running' | 'ended' = 'waiting';
  sequence = 0;
  /** The scheduler's count of rounds when the unit was added. */
  round = 0;
  /** The neighbours among the connection's unfinished units that must take effect in order (X7). */
  previous: Unit | null = null;
  next: Unit | null = null;
  /** The number of unfinished writes in other slots for which the unit waits (X8). */
  blockers = 0;

  constructor(
    slot: string,
    effect: Effect,
    calls: readonly Call[],
    keys: readonly string[],
    onEnded: (outcome: Outcome) => void,
  ) {
    this.slot = slot;
    this.effect = effect;
    this.calls = calls;
    this.keys = keys;
    this.onEnded = onEnded;
    this.isRelayed = effect === 'publish' && keys.length === 0 && calls.every(({ prefix }) => prefix !== '');
    for (const { command, script } of calls)
      if (script !== null || (command.effect === 'read' ? !command.ignoresValues : command.returnsValues))
        this.valueCount += 1;
  }

  forgetUsedKeys(): void {
    this.undeclared = null;
    this.valueKeys = null;
    this.testedKeys = null;
  }
}

/** Returns true if a unit with this effect can release a lock (X8). */
export function isRelease(effect: Effect): boolean {
  return effect !== 'read' && effect !== 'write';
}

/** Returns true if a unit can take long even on small values. */
export function maybeSlow({ calls }: Unit): boolean {
  const call = calls[0] as Call;
  return calls.length !== 1 || call.script !== null || call.command.isSlow || call.args.length >= SLOW_ARGS_MIN;
}

export function taskUnit(
  slot: string,
  effect: Effect,
  task: () => Promise<Reply>,
  onEnded: (outcome: Outcome) => void,
): Unit {
  const unit = new Unit(slot, effect, [], [], onEnded);
  unit.task = task;
  unit.isAlone = true;
  return unit;
}
