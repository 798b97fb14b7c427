/**
 * Counts the operations, faults and notable events of simulation runs. A count of zero reveals behaviour that the runs
 * did not test.
 */
import { countedKinds, type FaultKind } from '../cluster/faults.ts';

export type Outcome = 'ok' | 'fail' | 'unknown';

/**
 * The events that the observers and the workload count, each with its label in the report. Each must occur at least
 * once in a long series of simulation runs.
 */
export const happenings = {
  deduplicated: 'retries deduplicated',
  retried: 'requests that a primary received twice',
  keyExpiries: 'keys expired',
  sessionEnds: 'sessions ended',
  deadSessionsEnded: 'sessions of crashed clients expired',
  lockGrants: 'locks granted',
  grantsAtOnce: 'locks granted without waiting',
  lockWaits: 'lock requests queued',
  lockHandOvers: 'locks passed to a waiter',
  grantsAfterExpiry: 'locks passed on after a session expired',
  locksLost: 'locks lost by their holders',
  cancels: 'queued lock requests cancelled',
  sharedGrants: 'locks granted in non-exclusive modes',
  conversions: 'locks converted',
  conversionDeadlocks: 'lock conversions rejected as deadlocks',
  locksWanted: 'lock holders notified of a waiter',
  fencedOff: 'writes rejected for a stale fencing token',
  groupsLocked: 'groups of locks acquired',
  timesToLiveChanged: 'TTLs changed',
  storedWithRelease: 'values written with a lock release',
  conflicts: 'compare-and-set conflicts',
  largeValues: 'large values written',
  rowsLoaded: 'rows loaded',
  checksDone: 'consistency checks run by the cluster',
  checksUndecided: 'inconclusive consistency checks',
  entriesApplied: 'entries applied',
  digestsCompared: 'replica states compared',
  connections: 'connections made',
  refusedConnections: 'connections refused',
  brokenConnections: 'connections broken',
  timedOutConnections: 'connections timed out',
  nodeStarts: 'nodes started',
  fullRestarts: 'restarts of all nodes',
  elections: 'commanders elected',
  failovers: 'changes of primary',
  handOvers: 'planned handovers of a primary',
  shrinks: 'members removed from in-sync sets',
  expands: 'members added to in-sync sets',
  snapshotsInstalled: 'snapshots installed by replicas',
  truncations: 'replica logs truncated',
  leaseWaits: 'waits for the lease of a previous primary',
  deadlocksResolved: 'deadlocks resolved',
  deadlocksDropped: 'suspected deadlocks that were not confirmed',
  strictRounds: 'confirmation rounds of strict reads',
  staleReads: 'stale reads from any replica',
  partitionsLost: 'partitions lost',
  partitionsRevived: 'lost partitions restarted',
  joins: 'nodes that joined',
  departures: 'members removed from the cluster map',
  placesHealed: 'replicas of absent members reassigned',
  machinesAdded: 'machines added under new addresses',
  machinesLost: 'machines lost permanently',
  clustersReplaced: 'clusters with all initial members replaced',
  layoutLosses: 'losses that the layout claims to survive',
  sickAtLoss: 'nodes set aside before such a loss',
  zonesFailed: 'failures of an entire zone',
  mixedStarts: 'nodes started among older versions',
  upgrades: 'clusters upgraded to a newer protocol version',
  raises: 'stopped clusters raised to the oldest supported version',
  heldJoins: 'nodes that joined with a hold of the cluster version',
  rollbacks: 'clusters rolled back to an earlier release',
  clonesStopped: 'clones that have not replaced their original',
  fencedRestarts: 'restarted nodes fenced',
  deposedUnknown: 'deposed primaries with unknown outcomes',
  plannedStops: 'graceful node shutdowns',
  disksWiped: 'disks wiped',
  disksDamaged: 'disks damaged',
  disksReplaced: 'damaged disks rejected and replaced',
  tornWrites: 'writes to disk torn by a crash',
  refusedWrites: 'writes rejected by a full disk',
  differencesStored: 'stored partitions updated incrementally',
  copiesCompared: 'stored partitions updated by comparison',
  copiesWithRefusals: 'stored partitions written with rejected rows',
  answersFoundStored: 'replies verified to be durable',
  differentialSnapshots: 'snapshots applied to a locally stored copy',
  rescuesLoaded: 'partitions loaded from a rescue file',
  partitionsLoaded: 'partitions loaded from a store',
  loadsBehindMemory: 'store loads that missed recent writes',
  lossesAccepted: 'losses accepted by an operator',
  fullRejections: 'filler writes rejected by a full cluster',
  fullStops: 'graceful shutdowns of all nodes',
  incompleteStops: 'stops that reported unstored writes',
  lastStopsChecked: 'stops of the last replica checked',
  storelessAdded: 'machines added without a store',
  disksRestored: 'restores of all disks',
  delayedWrites: 'writes delivered after their connection broke',
  rejectionsWatched: 'rejected requests watched for effects',
  expiredOverLoads: 'keys that had to be expired after a load',
  transactions: 'transactions committed',
  transactionConflicts: 'transactions rejected by a check or range',
  ttlTransactions: 'transactions that changed or retained a TTL',
  transactionReruns: 'transaction callbacks run again',
  rejectedForOrder: 'writes rejected to disturb the order of calls',
  orderedBursts: 'bursts of calls whose order was checked',
  wavesChecked: 'waves whose results were checked',
  chainsRead: 'readings of a wave in flight that were checked',
  splitWaves: 'waves during split or repeated failovers',
  bankCopiesChecked: 'stored copies checked for whole transactions',
  watchEvents: 'watch events delivered',
  watchStarts: 'watch resets: start',
  laggedResets: 'watch resets: lagged',
  dataLossResets: 'watch resets: data-loss',
  staleWatches: 'watches reported as stale',
  watchesResumed: 'watches resumed from a cursor',
  failoversResumed: 'changes of primary that a watch followed',
  messagesDelivered: 'messages delivered to subscribers',
  messageGaps: 'gaps reported to subscribers',
  mirrorSyncs: 'mirrors synced on request',
  feedEvictions: 'entries that exceeded a feed budget',
  feedsDropped: 'idle feeds dropped',
  registrationsRestored: 'registrations restored',
  progressWhileFull: 'checks of progress on a full cluster',
  progressInOutages: 'checks of progress during a store outage',
  permitsGranted: 'permits granted',
  permitsLost: 'permits lost',
  permitFollowUps: 'permits granted by a further entry',
  permitRaces: 'requests for permits aborted at their grant',
  permitWritesFenced: 'writes rejected for an outdated permit',
  leadersElected: 'leaders elected',
  leadersLost: 'leaderships lost',
  leadersObserved: 'changes of leader observed',
  barriersPassed: 'barriers passed',
  latchesOpened: 'latches opened',
  rateLimitsAllowed: 'calls allowed by a rate limiter',
  rateLimitsDenied: 'calls denied by a rate limiter',
  periodsRun: 'oncePer calls that ran',
  periodsSkipped: 'oncePer calls that were skipped',
  policyChanges: 'policies set or changed',
  quotaEvictions: 'keys evicted by a quota',
  quotaRejections: 'writes rejected by a quota',
  quotaDelays: 'writes delayed by a quota',
  quotaRecounts: 'counts of quotas compared with a recount',
  recountsAfterLoads: 'quotas recounted after a load',
  recountsAfterDifferences: 'quotas recounted after a differential snapshot',
  versionsSaved: 'versions saved in a history',
  versionsExpired: 'versions of a history expired',
  savesWithoutWrites: 'saved versions whose write a failover lost',
} as const;

export type Happening = keyof typeof happenings;

const happeningNames = Object.keys(happenings) as Happening[];

function zeros<Name extends string>(names: readonly Name[]): Record<Name, number> {
  return Object.fromEntries(names.map((name) => [name, 0])) as Record<Name, number>;
}

export interface CountersData {
  readonly operations: Iterable<[string, Record<Outcome, number>]>;
  readonly errors: Iterable<[string, number]>;
  readonly faults: Record<FaultKind, number>;
  readonly happened: Record<Happening, number>;
  readonly runs: number;
  readonly events: number;
  readonly virtualMs: number;
}

export class Counters {
  /** The number of outcomes of each type, by operation kind. */
  readonly operations: Map<string, Record<Outcome, number>> = new Map();
  readonly faults: Record<FaultKind, number> = zeros(countedKinds);
  readonly happened: Record<Happening, number> = zeros(happeningNames);
  /** The number of failed operations, by error code. */
  readonly errors: Map<string, number> = new Map();
  runs = 0;
  events = 0;
  virtualMs = 0;

  operation(kind: string, outcome: Outcome, times = 1): void {
    const row = this.operations.get(kind) ?? { ok: 0, fail: 0, unknown: 0 };
    row[outcome] += times;
    this.operations.set(kind, row);
  }

  error(code: string, times = 1): void {
    this.errors.set(code, (this.errors.get(code) ?? 0) + times);
  }

  fault(kind: FaultKind): void {
    this.faults[kind] += 1;
  }

  count(happening: Happening, times = 1): void {
    this.happened[happening] += times;
  }

  get operationCount(): number {
    let sum = 0;
    for (const { ok, fail, unknown } of this.operations.values()) sum += ok + fail + unknown;
    return sum;
  }

  get faultCount(): number {
    return countedKinds.reduce((sum, kind) => sum + this.faults[kind], 0);
  }

  /** Returns the counters as plain data that can be sent to another process. */
  toJSON(): CountersData {
    const { faults, happened, runs, events, virtualMs } = this;
    return { operations: [...this.operations], errors: [...this.errors], faults, happened, runs, events, virtualMs };
  }

  add(other: CountersData | Counters): void {
    for (const [kind, row] of other.operations)
      for (const outcome of ['ok', 'fail', 'unknown'] as const) this.operation(kind, outcome, row[outcome]);
    for (const [code, times] of other.errors) this.error(code, times);
    for (const kind of countedKinds) this.faults[kind] += other.faults[kind];
    for (const name of happeningNames) this.happened[name] += other.happened[name];
    this.runs += other.runs;
    this.events += other.events;
    this.virtualMs += other.virtualMs;
  }

  /** The labels of all fault kinds and events that never occurred. */
  get missing(): string[] {
    const faults = countedKinds.filter((kind) => this.faults[kind] === 0).map((kind) => `fault ${kind}`);
    const things = happeningNames.filter((name) => this.happened[name] === 0);
    const unknown = [...this.operations.values()].some((row) => row.unknown > 0) ? [] : ['unknown outcomes'];
    return [...faults, ...things.map((name) => happenings[name]), ...unknown];
  }
}
