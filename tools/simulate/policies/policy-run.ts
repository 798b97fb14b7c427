/**
 * Adds policies to a run. While the faults last, an operator sets, changes and removes them, and tenants write to their
 * prefixes. Afterwards the operator widens the quotas and the tenants delete their keys, so that the remaining checks
 * can demand that every write succeeds.
 */
import { EVICTION_CHANGES, type PolicyChange } from '../../../src/base/policies.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { Node } from '../../../src/node/node.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import { RejectionWatch } from '../combined/rejection-watch.ts';
import { SideClient } from '../combined/side-client.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import type { PolicyPlan } from '../worlds/policies.ts';
import { HistoryWatch } from './history-watch.ts';
import { QuotaWatch } from './quota-watch.ts';
import { Separation } from './separation.ts';
import { type Step, Tenant } from './tenants.ts';

const MIB = 2 ** 20;
const WIDE_BYTES = 1024 * MIB;
const TIGHT_QUOTAS = [MIB, MIB, MIB, MIB, 1.25 * MIB, 2 * MIB, 'off'] as const;
/** The prefixes whose quotas are never reached. Changing them makes the nodes recount, and moves keys between quotas. */
const WIDE_PREFIXES = ['calm/', 'poo', '{', '{k', '{team}/flood1', 'pool/flood2', 'co/'] as const;
/** Keys with and without a quota, some of which nearly have a tight prefix. The last two count as the rest of their names. */
const NEIGHBORS = [
  'calm/a',
  'calm/b',
  'pool',
  'pools/a',
  '{team}',
  '{team}a',
  '.schedules/calm/a',
  '.schedules/pool/a',
];
const HISTORIES = [1, 1, 2, 3, 3, 12] as const;
const HISTORY_TTLS_MS = [1000, 5000, 86_400_000, 86_400_000] as const;
/** The editors write to this prefix, which lies inside another one with a history. */
const EXEMPT_PREFIX = '{conf}/deep/';
const SEPARATED_KEY = '{conf}/separated';
/** If the policies were in force for less than this during the faults, the tenants continue for this long after them. */
const ACTIVE_MS_MIN = 4000;
const CHANGE_MS = 2500;
const RETRY_MS = 200;
/** The time for the last calls of the tenants, and for each step of the cleanup. */
const CALLS_MS = 120_000;

type Change = readonly [prefix: string, change: PolicyChange];

export class PolicyRun extends RunPart {
  readonly quotas: QuotaWatch = new QuotaWatch(this.load);
  readonly #rejections: RejectionWatch = new RejectionWatch(this.load);
  readonly #histories: HistoryWatch | null;
  readonly #plan: PolicyPlan;
  #untilMs: number;
  #firstChangeAtMs: number | null = null;
  #isOver = false;
  #tenant: Tenant | null = null;
  #loops = 0;

  /** @param untilMs The time at which the faults end. */
  constructor(load: Workload, plan: PolicyPlan, untilMs: number) {
    super(load);
    this.#histories = plan.recorded.length === 0 ? null : new HistoryWatch(load, plan.recorded);
    this.#plan = plan;
    this.#untilMs = untilMs;
  }

  started(node: Node): void {
    this.quotas.started(node);
    this.#histories?.started(node);
    this.#rejections.started(node);
  }

  /** Call it after the workload has created its clients, because faults select a client by its index. */
  start(): void {
    const { tight, cacheShare, edited } = this.#plan;
    const tenant = new Tenant(new SideClient(this.load), this.#rejections);
    this.#tenant = tenant;
    this.load.recorder.onRejected ??= (key, value): void => this.#rejections.writeRejected(key, value);
    this.quotas.start();
    this.#repeat(tenant.side, 'operator', this.#operator(tenant.side));
    for (const prefix of tight) this.#repeat(tenant.side, `flood ${prefix}`, tenant.flood(prefix, cacheShare));
    if (tight.length > 0) this.#repeat(tenant.side, 'neighbor', tenant.neighbor(NEIGHBORS));
    if (edited.length > 0)
      for (const name of ['editor 1', 'editor 2']) this.#repeat(tenant.side, name, tenant.editor(edited));
  }

  /** Repeats `step` during the faults. */
  #repeat(side: SideClient, what: string, step: Step): void {
    this.#loops += 1;
    side.repeat(what, async () => {
      if (this.#isOver) {
        this.#loops -= 1;
        return false;
      }
      const isDue = this.world.nowMs < this.#untilMs;
      // The tenants wait for the first policy, so that they meet it even in a short run.
      await (isDue && (what === 'operator' || this.#firstChangeAtMs !== null) ? step() : side.sleep(RETRY_MS));
      return true;
    });
  }

  /** Sets the plan's policies, and then changes one at random in each step. */
  #operator(side: SideClient): Step {
    const { random } = side;
    const { tight, recorded, eviction } = this.#plan;
    const drawHistory = (): PolicyChange => ({
      history: pick(random, HISTORIES),
      historyTtlMs: pick(random, HISTORY_TTLS_MS),
    });
    const initial: Change[] = tight.map((prefix) => [prefix, { quotaBytes: MIB }]);
    for (const prefix of recorded) if (chance(random, 0.7)) initial.push([prefix, drawHistory()]);
    // In a nested plan, the inner quota starts without eviction, and must not lose keys to the outer one.
    if (eviction !== 'inherit') initial.push([tight[0] as string, { quotaBytes: MIB, eviction }]);
    if (recorded.length > 0 && chance(random, 0.5)) initial.push([EXEMPT_PREFIX, { history: 'off' }]);
    const ofQuotas: (() => Change)[] = [
      () => [pick(random, tight), { quotaBytes: pick(random, TIGHT_QUOTAS) }],
      () => [pick(random, WIDE_PREFIXES), { quotaBytes: chance(random, 0.6) ? WIDE_BYTES : 'off' }],
    ];
    if (eviction !== 'inherit')
      ofQuotas.push(() => [
        pick(random, tight),
        { quotaBytes: MIB, eviction: pick(random, [eviction, ...EVICTION_CHANGES]) },
      ]);
    const ofHistories: (() => Change)[] = [
      () => [pick(random, recorded), drawHistory()],
      () => [pick(random, recorded), { history: pick(random, [...HISTORIES, 'off', 'inherit']) }],
      () => [EXEMPT_PREFIX, { history: pick(random, ['off', 'off', 'inherit']) }],
    ];
    const choices = [...(tight.length > 0 ? ofQuotas : []), ...(recorded.length > 0 ? ofHistories : [])];
    return async () => {
      const [first] = initial;
      if (first === undefined) await side.sleep(random.float() * CHANGE_MS);
      if (await this.#change(side, first ?? pick(random, choices)())) initial.shift();
      else await side.sleep(RETRY_MS);
    };
  }

  /** Resolves to true if the change was acknowledged, or needs a later cluster version. */
  async #change(side: SideClient, [prefix, change]: Change): Promise<boolean> {
    this.world.trace.line(side.name, `sets the policy of '${prefix}' to ${JSON.stringify(change)}`);
    const mayNeedUpgrade = change.eviction !== undefined || change.history === 'off';
    const request = side.client
      .admin()
      .setPolicy(prefix, change, { force: true })
      .catch((error: KeyvalError) => {
        if (error.code === 'KV_VERSION' && mayNeedUpgrade) return null;
        throw error;
      });
    const result = await side.attempt('policy', request);
    if (result === null || result instanceof KeyvalError) return result === null;
    this.counters.count('policyChanges');
    this.#firstChangeAtMs ??= this.world.nowMs;
    return true;
  }

  /** Call it when the cluster serves again after the faults. */
  async finishFaults(): Promise<void> {
    const { side, keys } = this.#tenant as Tenant;
    if (this.#untilMs - (this.#firstChangeAtMs ?? this.#untilMs) < ACTIVE_MS_MIN) {
      this.#untilMs = this.world.nowMs + ACTIVE_MS_MIN;
      await this.world.run(ACTIVE_MS_MIN);
    }
    this.#isOver = true;
    await this.runUntil('progress', CALLS_MS, () => (this.#loops === 0 ? null : 'a call of a tenant has no reply'));
    await this.check();
    const findTight = (): string | undefined =>
      newestMapOf(this.cluster)?.policies?.find(({ quotaBytes = WIDE_BYTES }) => quotaBytes < WIDE_BYTES)?.prefix;
    await this.#mustFinish('widening the quotas', async () => {
      for (let prefix = findTight(); prefix !== undefined; prefix = findTight()) {
        await this.#change(side, [prefix, { quotaBytes: WIDE_BYTES }]);
        await side.sleep(RETRY_MS);
      }
    });
    if (this.#histories !== null) await this.#separate();
    await this.#mustFinish("deleting the tenants' keys", () =>
      Promise.all([...keys].map((key) => side.attempt('tenant', side.client.delete(key)))),
    );
  }

  /** Checks the counts and the records of all replicas. */
  async check(): Promise<void> {
    await this.quotas.mustFinishCounts();
    this.#histories?.compareAll();
  }

  async #separate(): Promise<void> {
    const tenant = this.#tenant as Tenant;
    if (this.cluster.settings.memoryBytesMax > 0) return;
    await this.#mustFinish('setting a history', async () => {
      await this.#change(tenant.side, ['{conf}/', { history: 3 }]);
      await tenant.put(SEPARATED_KEY, 0);
    });
    await new Separation(this.load).inject(tenant, SEPARATED_KEY);
  }

  async #mustFinish(what: string, calls: Step): Promise<void> {
    let isDone = false;
    void calls().then(() => {
      isDone = true;
    });
    await this.runUntil('progress', CALLS_MS, () => (isDone ? null : `${what} has not finished`));
  }
}
