/**
 * Runs one simulation seed from start to finish. It starts a cluster and its clients, injects faults, lifts them,
 * checks that the cluster recovers in time, and verifies the history. Long runs repeat the recovery and the checks
 * every ten simulated minutes.
 *
 * If the nodes persist no state, a crash can leave partitions unable to accept writes until all nodes restart. The
 * scenario then restarts all nodes and checks that fencing tokens still increase.
 */
import { pushAll } from '../../../src/base/arrays.ts';
import { removalText } from '../../../src/node/control/removal-notices.ts';
import { majorityOf } from '../../../src/raft/quorum.ts';
import { judgeHistory } from '../../../src/testing/checkers/index.ts';
import { formatVerdict } from '../../../src/testing/checkers/report.ts';
import { FaultRunner } from '../../../src/testing/cluster/fault-runner.ts';
import {
  DISK_LOSS_KINDS,
  type Fault,
  type FaultKind,
  type FaultPlan,
  faultKinds,
  planFaults,
  storeFaultKinds,
} from '../../../src/testing/cluster/faults.ts';
import { type Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import {
  type ClusterSettings,
  chance,
  clusterSettings,
  LOADS,
  type LoadKind,
  type LoadSettings,
  pick,
} from '../../../src/testing/cluster/swarm.ts';
import { Observer } from '../../../src/testing/observers/observer.ts';
import type { StoreOptions } from '../../../src/testing/store/machine-store.ts';
import { Counters } from '../../../src/testing/world/counters.ts';
import { type Breach, World } from '../../../src/testing/world/world.ts';
import { AppsRun } from '../apps/apps-run.ts';
import { CombinedRun } from '../combined/combined-run.ts';
import {
  type CombinedPlan,
  chooseIngredients,
  chooseStore,
  combinedLoad,
  combinedSettings,
  type Ingredient,
  planCombined,
} from '../combined/plan.ts';
import { CoordinationRun } from '../coordination/coordination-run.ts';
import { PolicyRun } from '../policies/policy-run.ts';
import { mixLastingFaults } from '../sick/mixed-faults.ts';
import { type SickPlan, sickLoad, sickSettings } from '../sick/plan.ts';
import { SickRun } from '../sick/sick-run.ts';
import { StoreRun, withStore } from '../store/store-run.ts';
import { type Age, drawAge, withOrigins } from '../worlds/age.ts';
import { mustCatchUp } from '../worlds/catch-up.ts';
import {
  applyDrawnSettings,
  drawCluster,
  drawRun,
  fitLoad,
  withSurvivableDiskLosses,
} from '../worlds/configuration.ts';
import { type Choices, Draws, FIRST_WORLD_SEED } from '../worlds/draws.ts';
import { LayoutPromise } from '../worlds/layout-promise.ts';
import { drawOldDirectories } from '../worlds/old-directories.ts';
import { drawPolicies } from '../worlds/policies.ts';
import { mustHandleSizes, withDrawnSizes } from '../worlds/sizes.ts';
import { DrillSteps } from './drill-steps.ts';
import { DRILLS, type Drill, type DrillKind, drillSettings } from './drills.ts';
import { ProgressChecks } from './progress-checks.ts';
import { ResendCheck } from './resend-check.ts';
import { WantedCheck } from './wanted-check.ts';
import { WaveRun } from './wave-run.ts';
import { Workload } from './workload.ts';

export interface RunOptions {
  readonly seed: number;
  /** The simulated seconds of fault injection. The default is 60. */
  readonly seconds?: number;
  /** The number of nodes. By default the seed decides. */
  readonly nodes?: number;
  /**
   * Ends all faults at this time, even if they were planned to last until `seconds`. Used to minimize a failing run.
   */
  readonly untilSeconds?: number;
  /** Replaces the faults that the seed would choose. */
  readonly faults?: readonly Fault[];
  /** The kinds of faults that the seed may choose from. The default is all kinds. */
  readonly kinds?: readonly FaultKind[];
  /** The workload. The default is a mix of all operations. */
  readonly load?: LoadKind;
  /** Runs this membership scenario (drills.ts), which then determines the length of the run. */
  readonly drill?: DrillKind;
  /**
   * The durable store that all nodes use, which is subject to faults too. If omitted, the run has no store, unless
   * `ingredients` is set, in which case the seed decides.
   */
  readonly store?: StoreOptions | null;
  /** Sets `store-merge=size`, with which partitions share their batches (S10). */
  readonly mergesBySize?: boolean;
  /**
   * The adverse conditions, such as full memory or store outages, from which the seed picks a subset
   * (combined/plan.ts). Cannot be used with `drill`.
   */
  readonly ingredients?: readonly Ingredient[];
  /** If true, clients connect only to a load balancer, and nodes relay their traffic. Cannot be used with `drill`. */
  readonly viaBalancer?: boolean;
  /**
   * If true, adds clients that use transactions, watches and ephemeral keys. Cannot be used with the scenario that
   * measures a large cluster (`drill: 'size'`).
   */
  readonly coordination?: boolean;
  /** Injects this one fault for `seconds`, and checks the cluster's progress while it lasts (sick/sick-run.ts). */
  readonly sick?: SickPlan;
  /** If true, random lasting faults accompany the ordinary ones (sick/mixed-faults.ts). */
  readonly hasLastingFaults?: boolean;
  /** If true, sick applications use `schedule` and `distribute` beside a light workload (apps/apps-run.ts). */
  readonly hasSickApps?: boolean;
  /** If true, the seed's world also decides the options above that are omitted (worlds/configuration.ts). */
  readonly drawsRun?: boolean;
  /** Fixes these dimensions of the seed's world (worlds/draws.ts). */
  readonly set?: Choices;
  /** If true, retains the full trace instead of its last lines. */
  readonly trace?: boolean;
}

export interface RunResult {
  readonly seed: number;
  /** A hash of all events, which is the same for the same seed and faults. */
  readonly hash: number;
  readonly breach: Breach | null;
  readonly faults: readonly Fault[];
  /** The time at which the faults ended, or would have ended if the run had not failed earlier. */
  readonly untilSeconds: number;
  /** The adverse conditions, such as full memory or store outages, that this run combined. Empty if it added none. */
  readonly ingredients: readonly Ingredient[];
  /** The value that the seed drew in each dimension of its world. */
  readonly drawn: Choices;
  readonly cluster: ClusterSettings;
  readonly load: LoadSettings;
  readonly counters: Counters;
  readonly trace: readonly string[];
  /** The measurements of a membership scenario or a lasting fault, as lines for the report. */
  readonly figures: readonly string[];
  /**
   * The last few histories of client operations that were checked for linearizability, each as JSON lines (format
   * `kvh/1`). A long run produces one history per ten simulated minutes.
   */
  readonly histories: readonly (readonly string[])[];
}

export const SECONDS = 60;
/**
 * A run that is longer than this is split into stages of this length. Each stage has its own kinds of faults, and ends
 * with a recovery and a linearizability check.
 */
const STAGE_MS = 600_000;
/** The minimum average interval between faults, which limits the number of faults in a long run. */
const FAULT_EVERY_MS = 2000;
/** The extra faults that hit clients, and so lock holders, in runs with the lock-heavy workload (`--load locks`). */
const HOLDER_FAULTS: readonly FaultKind[] = ['pauseClient', 'crashClient'];
const HOLDER_FAULTS_COUNT = { least: 40, most: 80 } as const;
/** The extra faults in runs with a durable store. */
const STORE_FAULTS = { kinds: storeFaultKinds, least: 0, most: 10 } as const;
const OUTAGES = { kinds: ['killAll'], least: 1, most: 3 } as const;
/**
 * Some runs add targeted faults, such as store outages. Those runs inject only this fraction of the random faults that
 * an ordinary run has.
 */
const ORDINARY_SHARE = 0.3;
/** The number of recent operation histories that a run's result retains, which `--history` writes to files. */
const HISTORIES_MAX = 3;
/** Faults start after this time, so that the cluster can bootstrap first. */
const CALM_MS = 2000;
/** All pending requests must end within this time after the workload stops. */
const LAST_REPLIES_MS = 40_000;
/** The number of round trips that the last calls get on a slow network. A scan with tiny pages can take this many. */
const SCAN_ROUND_TRIPS = 400;
/**
 * A long run is split into stages, each with its own keys. This is the time allowed between two stages for deleting the
 * keys of earlier ones. Any keys that remain are deleted after the next stage.
 */
const SWEEP_MS = 30_000;
/** The time for which the workload continues after the faults have ended. */
const AFTER_MS = 5000;
/**
 * The time allowed for nodes to discard incomplete uploads of large values. A node does so after 30 s without a chunk.
 */
const UPLOADS_DROPPED_MS = 40_000;
/** The maximum number of search steps that the linearizability checker may take. */
const JUDGE_STEPS_MAX = 300_000;

export async function runScenario(options: RunOptions): Promise<RunResult> {
  const scenario = new Scenario(options);
  return scenario.age === null ? scenario.run() : withOrigins(scenario.age.origins, () => scenario.run());
}

/** Returns the faults that a run with these options would inject, without running the simulation. */
export function plannedFaults(options: RunOptions): readonly Fault[] {
  return new Scenario(options).faults;
}

/** Changes the size of a cluster. If its nodes discover each other, they still wait for a majority or for all. */
function withNodes(chosen: ClusterSettings, nodes: number): ClusterSettings {
  const expect = chosen.expect === 0 ? 0 : Math.min(nodes, Math.max(chosen.expect, majorityOf(nodes)));
  return { ...chosen, nodes, expect };
}

class Scenario {
  readonly #world: World;
  /** The choices of the seed's world, or null if the seed is below `FIRST_WORLD_SEED`. */
  readonly #draws: Draws | null;
  readonly age: Age | null;
  readonly #cluster: SimCluster;
  readonly #load: Workload;
  readonly #observer: Observer;
  readonly #progress: ProgressChecks;
  readonly faults: readonly Fault[];
  readonly #runner: FaultRunner;
  readonly #counters: Counters = new Counters();
  readonly #histories: string[][] = [];
  readonly #seconds: number;
  readonly #untilMs: number;
  readonly #loadSettings: LoadSettings;
  readonly #drill: Drill | null;
  readonly #sick: SickPlan | null;
  readonly #store: StoreRun | null;
  readonly #ingredients: ReadonlySet<Ingredient> | null;
  readonly #coordination: CoordinationRun | null;
  readonly #apps: AppsRun | null;
  readonly #policies: PolicyRun | null;
  readonly #waves: WaveRun | null;
  #combined: CombinedRun | null = null;
  #figures: readonly string[] = [];

  constructor(given: RunOptions) {
    this.#draws = given.seed < FIRST_WORLD_SEED ? null : new Draws(given.seed, given.set);
    this.age = this.#draws && drawAge(this.#draws);
    this.#world = new World(given.seed, { trace: given.trace, ...this.age?.clocks });
    const options = this.#draws !== null && given.drawsRun ? drawRun(this.#draws, given) : given;
    this.#seconds = options.seconds ?? SECONDS;
    this.#drill = options.drill === undefined ? null : DRILLS[options.drill];
    this.#sick = options.sick ?? null;
    const { ingredients: allowed } = options;
    this.#ingredients = allowed === undefined ? null : chooseIngredients(this.#world.random('ingredients'), allowed);
    this.#loadSettings = this.#chooseLoad(options);
    const { viaBalancer = false } = options;
    const chosen = { ...this.#settings(options.nodes), hot: this.#loadSettings.hot, viaBalancer };
    const store = this.#storeChoice(options);
    const stored = store === null ? chosen : withStore(chosen, store, options.mergesBySize);
    const settings = this.#layoutDraws === null ? stored : drawCluster(this.#layoutDraws, options, stored);
    const kinds = options.kinds ?? this.#drill?.kinds ?? faultKinds;
    const { faults, untilMs } =
      this.#ingredients === null
        ? { faults: this.#plan(settings, kinds, options.load === 'locks'), untilMs: this.#seconds * 1000 }
        : this.#planCombined(settings, kinds, this.#ingredients);
    this.faults = options.faults ?? (this.#draws === null ? faults : withSurvivableDiskLosses(faults, settings));
    this.#untilMs = options.untilSeconds === undefined ? untilMs : options.untilSeconds * 1000;
    this.#cluster = new SimCluster(this.#world, settings, {
      started: (seat, node) => {
        this.#observer.started(seat, node);
        this.#load.memory.started(node);
        this.#store?.copies.started(seat, node);
        this.#combined?.started(node);
        this.#coordination?.started(seat, node);
        this.#apps?.started(node);
        this.#policies?.started(node);
        this.#waves?.started(node);
      },
      stopping: (node) => this.#store?.stops.stopping(node),
      stopped: (seat, node, isComplete) => this.#store?.stops.stopped(seat, node, isComplete),
      ended: (node) => {
        this.#observer.ended(node);
        this.#store?.stops.ended(node);
      },
      nodeError: (seat, event, fields) => this.#nodeError(seat, event, fields),
    });
    if (this.#layoutDraws !== null) drawOldDirectories(this.#layoutDraws, this.#cluster, faults);
    this.#observer = new Observer(this.#cluster, this.#counters, (partition) => this.#lost(partition));
    this.#load = new Workload(this.#cluster, this.#loadSettings, this.#counters);
    this.#observer.onEviction = (key, isForQuota): void => this.#load.onEviction(key, isForQuota);
    this.#progress = new ProgressChecks(this.#load);
    this.#store = settings.store === undefined ? null : new StoreRun(this.#load);
    this.#coordination = options.coordination ? new CoordinationRun(this.#load) : null;
    this.#apps = options.hasSickApps ? new AppsRun(this.#load) : null;
    this.#policies = this.#choosePolicies(settings);
    this.#waves = this.#hasWaves(settings) ? new WaveRun(this.#load) : null;
    this.#observer.isQuotaEviction = (node, key): boolean =>
      this.#policies?.quotas.explainsEviction(node, key) ?? false;
    this.#runner = new FaultRunner(this.#cluster, this.#counters, {
      clientCrashed: (index) => this.#load.replace(index),
      allKilled: () => this.#onAllDown(),
    });
    this.#observer.watchSteps();
    if (options.hasLastingFaults) mixLastingFaults(this.#cluster, this.#untilMs);
    if (this.#layoutDraws !== null) applyDrawnSettings(this.#layoutDraws, this.#cluster);
  }

  #chooseLoad({ load: kind = 'all', hasSickApps }: RunOptions): LoadSettings {
    const chosen = LOADS[kind](this.#world.random('load'));
    const load = this.#layoutDraws === null ? chosen : fitLoad(this.#layoutDraws, chosen);
    if (this.#sick !== null) return sickLoad(load);
    if (hasSickApps) return { ...sickLoad(load), clients: 1, flowsPerClient: 1 };
    if (this.#ingredients !== null) return combinedLoad(load);
    return this.#draws === null ? load : withDrawnSizes(load, this.#draws);
  }

  #choosePolicies(settings: ClusterSettings): PolicyRun | null {
    if (this.#draws === null || this.#sick !== null || this.#apps !== null) return null;
    const plan = drawPolicies(this.#draws, settings, this.#drill !== null);
    return plan && new PolicyRun(this.#load, plan, this.#untilMs);
  }

  #hasWaves({ partitions }: ClusterSettings): boolean {
    if (this.#sick !== null || this.#apps !== null || partitions === 1) return false;
    return this.#draws?.pick('waves', ['none', 'chains', 'chains']) === 'chains';
  }

  /** True if the run follows a script, whose failures three replicas must survive. */
  get #isScripted(): boolean {
    return this.#drill !== null || this.#sick !== null;
  }

  /** The choices of the seed's world, or null if there are none or a script prescribes the layout and settings. */
  get #layoutDraws(): Draws | null {
    return this.#isScripted ? null : this.#draws;
  }

  #settings(nodes: number | undefined): ClusterSettings {
    const chosen = clusterSettings(this.#world.random('cluster'));
    if (this.#ingredients !== null)
      return combinedSettings(this.#world.random('combined'), this.#ingredients, chosen, nodes);
    if (this.#sick !== null) return sickSettings(this.#sick, { ...chosen, nodes: nodes ?? 3 });
    if (this.#drill === null) return withNodes(chosen, nodes ?? chosen.nodes);
    const size = nodes ?? pick(this.#world.random('drill size'), this.#drill.nodes);
    return drillSettings(this.#drill, chosen, size);
  }

  #storeChoice({ store }: RunOptions): StoreOptions | null {
    if (store !== undefined || this.#ingredients === null) return store ?? null;
    return chooseStore(this.#world.random('store'), this.#ingredients);
  }

  #onAllDown(): void {
    if (!this.#store?.protectsKeys) this.#load.forget('all');
  }

  #lost(partition: number): void {
    // With a durable store, data loss is checked later, when the partition is reloaded (store/load-watch.ts).
    if (this.#store?.protectsKeys) return;
    if (!this.#isScripted) this.#load.forget(partition);
    else this.#world.fail('partition lost', `partition ${partition} is lost, though a replica of it was to survive`);
  }

  #plan({ nodes, store, isCareful }: ClusterSettings, kinds: readonly FaultKind[], isLockLoad: boolean): Fault[] {
    const endMs = this.#seconds * 1000;
    const firstToCrash = this.#world.random('who may crash').below(nodes);
    const faults: Fault[] = [];
    for (let beginMs = 0; beginMs < endMs; beginMs += STAGE_MS) {
      const untilMs = Math.min(endMs, beginMs + STAGE_MS);
      const random = this.#world.random(`faults from ${beginMs}`);
      const plan: FaultPlan = {
        nodes,
        clients: this.#loadSettings.clients,
        fromMs: beginMs + Math.min(CALM_MS, (untilMs - beginMs) / 2),
        untilMs,
        // All nodes may crash. A partition that loses all replicas restarts empty (R9), and the workload uses new keys.
        crashable: nodes,
        firstToCrash,
        // In these runs a simulated operator may remove members. Inject no disk losses then, because a single one
        // during a removal could destroy the Raft majority.
        kinds: store && isCareful ? kinds.filter((kind) => !DISK_LOSS_KINDS.has(kind)) : kinds,
        least: 5,
        most: Math.max(6, Math.round((untilMs - beginMs) / FAULT_EVERY_MS)),
      };
      pushAll(faults, planFaults(random, plan));
      if (isLockLoad) pushAll(faults, planFaults(random, { ...plan, kinds: HOLDER_FAULTS, ...HOLDER_FAULTS_COUNT }));
      if (store === undefined || this.#isScripted) continue;
      pushAll(faults, [
        ...planFaults(random, { ...plan, ...STORE_FAULTS }),
        ...planFaults(random, { ...plan, ...OUTAGES }),
      ]);
    }
    return faults;
  }

  #planCombined(settings: ClusterSettings, kinds: readonly FaultKind[], chosen: ReadonlySet<Ingredient>): CombinedPlan {
    const random = this.#world.random('combined faults');
    // Inject no disk losses in a run that adds and removes members. Faults are scheduled in advance, so the schedule
    // cannot ensure that a majority of the members at that time retain their disks.
    const allowed = chosen.has('members') ? kinds.filter((kind) => !DISK_LOSS_KINDS.has(kind)) : kinds;
    const ordinary = this.#plan(settings, allowed, false).filter(() => chance(random, ORDINARY_SHARE));
    const untilMs = this.#seconds * 1000;
    return planCombined(random, chosen, settings, { fromMs: Math.min(CALM_MS, untilMs / 2), untilMs }, ordinary);
  }

  #nodeError({ host, disk, hasUnknownFile }: Seat, event: string, fields: Readonly<Record<string, unknown>>): void {
    if (disk.hasFailed || disk.isDamaged) return; // A node with a faulty disk is expected to log errors.
    if (this.#store?.mayLog(event)) return;
    // After a restore of early state directories, a node cannot know that a corrupt file is its store, and exits (S24).
    if (hasUnknownFile && fields.code === 'KV_STORE') return;
    // A node may log that partitions have lost their data. The simulator's `Observer` separately checks that the design
    // permits each such loss (R9).
    if (event === 'partitions lost') return;
    // A node is expected to log this error after it was removed from the cluster. The simulated operator then wipes the
    // node's data directory (H12).
    if (fields.message === removalText(disk.path)) return;
    // A peer may reject the connection of a node that restarted so quickly that the peer has not yet noticed the end of
    // the node's previous process.
    if (event === 'peer refuses') return;
    this.#world.fail('node error', `${host}: ${event} ${JSON.stringify(fields)}`);
  }

  async run(): Promise<RunResult> {
    const world = this.#world;
    this.#cluster.startAll();
    this.#load.start();
    if (this.#ingredients !== null) this.#startCombined(this.#ingredients);
    this.#coordination?.start();
    this.#apps?.start();
    this.#policies?.start();
    this.#waves?.start();
    this.#runner.plan(this.faults);
    if (this.#sick !== null) this.#figures = [await new SickRun(this.#load, this.#sick).run(this.#untilMs)];
    else await (this.#drill === null ? this.#runFaults() : this.#runDrill(this.#drill));
    if (this.#policies !== null) await this.#finishPolicies(this.#policies);
    await this.#combined?.mustRecover(this.#store);
    const healedMs = world.nowMs;
    if (this.#layoutDraws !== null && this.#apps === null) await this.#checkLayout(this.#layoutDraws);
    await world.run(Math.max(0, AFTER_MS - (world.nowMs - healedMs)));
    await this.#settle();
    await this.#coordination?.finish();
    await this.#apps?.finish();
    await this.#progress.mustTakeWrites();
    if (this.#draws !== null) await new WantedCheck(this.#load).mustNotifyHolder();
    if (this.#draws?.pick('resend', [false, true])) await new ResendCheck(this.#load).mustApplyOnce();
    await world.run(1000);
    this.#observer.compareStates();
    this.#checkHistory();
    await this.#mustDropUploads();
    await this.#store?.mustStoreEverything();
    if (await this.#coordination?.mustProgress()) await this.#store?.mustStoreEverything();
    if (this.#draws !== null && this.#sick === null && this.#apps === null) await this.#runSizes(this.#draws);
    await this.#coordination?.mustDropFeeds();
    await this.#load.memory.mustRebalance();
    await this.#policies?.check();
    return this.#result();
  }

  /** Checks the layout's promise. That injects further faults, during which deadlocks may persist. */
  async #checkLayout(draws: Draws): Promise<void> {
    this.#observer.deadlocks.unhealed();
    await new LayoutPromise(this.#load).check(draws);
    this.#observer.deadlocks.healed();
  }

  /** Ends the changes of the policies. That may inject a further fault, during which deadlocks may persist. */
  async #finishPolicies(policies: PolicyRun): Promise<void> {
    this.#observer.deadlocks.unhealed();
    await policies.finishFaults();
    this.#observer.deadlocks.healed();
  }

  /** Runs the loads of drawn sizes on the healed cluster. */
  async #runSizes(draws: Draws): Promise<void> {
    await mustHandleSizes(this.#load, draws);
    await mustCatchUp(this.#load, draws);
    await this.#mustDropUploads();
    await this.#store?.mustStoreEverything();
  }

  #startCombined(chosen: ReadonlySet<Ingredient>): void {
    this.#combined = new CombinedRun(this.#load, chosen, {
      allDown: () => this.#onAllDown(),
      restoring: () => this.#store?.copies.onRestoring(),
      copied: () => {
        const protectsKeys = this.#store?.protectsKeys;
        return () => {
          if (!protectsKeys) this.#load.forget('all');
          this.#observer.restored();
        };
      },
    });
    this.#runner.combined = this.#combined.actions;
    this.#combined.start();
  }

  async #runFaults(): Promise<void> {
    const world = this.#world;
    const stageMs = this.#combined === null ? STAGE_MS : Number.POSITIVE_INFINITY;
    for (;;) {
      await world.run(Math.min(stageMs, this.#untilMs - world.nowMs));
      await this.#heal();
      if (world.nowMs >= this.#untilMs || world.breach !== null) break;
      this.#load.forget('all');
      this.#checkHistory();
      await this.#discardEarlierStages();
      this.#observer.deadlocks.unhealed();
      this.#runner.again();
    }
  }

  async #runDrill(drill: Drill): Promise<void> {
    const faultsEndMs = this.faults.length === 0 ? 0 : this.#untilMs;
    this.#world.schedule(null, faultsEndMs, () => this.#runner.end());
    const steps = new DrillSteps(this.#load, faultsEndMs);
    await drill.run(steps, this.#world.random('drill'), this.#load);
    if (this.#world.breach === null) this.#figures = steps.figures;
    await this.#heal();
  }

  /** Ends all faults, restarts the processes that they stopped, and waits until the cluster serves. */
  async #heal(): Promise<void> {
    this.#runner.end();
    // Removing the commander would restart the wait of a lost partition (R9), so it counts as a fault too.
    if (this.#draws !== null && this.#world.nowMs >= this.#untilMs) this.#cluster.calmOperator();
    await this.#combined?.finishFaults(this.#draws !== null);
    await this.#progress.mustServe();
    this.#observer.deadlocks.healed();
    await this.#load.memory.mustRebalance();
  }

  /** Deletes the recorded data and keys of a long run's earlier stages, so that the run uses bounded memory. */
  async #discardEarlierStages(): Promise<void> {
    this.#observer.stageEnded();
    const sweeper = this.#cluster.clients.find(({ process }) => process.state === 'running');
    if (sweeper === undefined) return;
    let swept = false;
    void this.#load.sweep(sweeper).then(() => {
      swept = true;
    });
    await this.#world.run(SWEEP_MS, () => swept);
  }

  /** Stops the workload and waits until all requests have ended. */
  async #settle(): Promise<void> {
    this.#load.stop();
    const withinMs = Math.max(LAST_REPLIES_MS, SCAN_ROUND_TRIPS * this.#cluster.roundTripMs);
    if (await this.#world.run(withinMs, () => this.#load.idle)) return;
    this.#world.fail('progress', `a request was not answered within ${withinMs} ms, far beyond its deadline`);
  }

  /** Checks that the idle nodes retain no chunks of large values whose upload was interrupted. */
  async #mustDropUploads(): Promise<void> {
    if (await this.#world.run(UPLOADS_DROPPED_MS, () => this.#observer.uploadedText() === '')) return;
    this.#world.fail('uploaded', `${UPLOADS_DROPPED_MS} ms after the last request: ${this.#observer.uploadedText()}`);
  }

  #checkHistory(): void {
    if (this.#world.breach !== null || this.#load.recorder.size === 0) return;
    const lines = this.#load.recorder.take(this.#loadSettings.leaseMs);
    this.#histories.push(lines);
    if (this.#histories.length > HISTORIES_MAX) this.#histories.shift();
    const verdict = judgeHistory(lines, { maxSteps: JUDGE_STEPS_MAX });
    if (verdict.verdict === 'linearizable') return;
    const rule = verdict.violations[0]?.rule ?? 'undecided';
    this.#world.fail(rule, formatVerdict(verdict));
  }

  #result(): RunResult {
    const cluster = this.#cluster;
    const { world } = cluster;
    const counters = this.#counters;
    const { connections, refused, resets, timeouts, delayed } = cluster.network.counters;
    counters.count('delayedWrites', delayed);
    counters.count('connections', connections);
    counters.count('refusedConnections', refused);
    counters.count('brokenConnections', resets);
    counters.count('timedOutConnections', timeouts);
    for (const { node } of cluster.seats) if (node !== null) this.#observer.ended(node);
    counters.count('disksReplaced', cluster.disksReplaced);
    counters.count('plannedStops', cluster.stopped);
    for (const { disk } of cluster.seats) {
      counters.count('disksWiped', disk.counters.wiped);
      counters.count('disksDamaged', disk.counters.damaged);
      counters.count('tornWrites', disk.counters.torn);
      counters.count('refusedWrites', disk.counters.refused);
    }
    counters.runs = 1;
    counters.events = world.steps;
    counters.virtualMs = world.nowMs;
    if (this.#load.recorder.size > 0) this.#histories.push(this.#load.recorder.take(this.#loadSettings.leaseMs));
    return {
      seed: world.seed,
      hash: world.hash,
      breach: world.breach,
      faults: this.faults,
      untilSeconds: this.#untilMs / 1000,
      ingredients: [...(this.#ingredients ?? [])],
      drawn: this.#draws?.chosen ?? {},
      cluster: cluster.settings,
      load: this.#loadSettings,
      counters,
      trace: world.trace.lines,
      figures: this.#figures,
      histories: this.#histories,
    };
  }
}

/** Runs one seed. If `twice` is true, runs it again and fails if the two runs' events differ. */
export async function runSeed(options: RunOptions, twice: boolean): Promise<RunResult> {
  const first = await runScenario(options);
  if (!twice || first.breach !== null) return first;
  const second = await runScenario(options);
  if (second.hash === first.hash) return first;
  const text = `two runs of seed ${options.seed} differ: ${first.hash} and ${second.hash} after ${first.counters.events} and ${second.counters.events} events`;
  return { ...first, breach: { rule: 'not deterministic', text, atMs: 0 } };
}
