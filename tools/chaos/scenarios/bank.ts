/**
 * The chaos scenario for transactions, watches and ephemeral keys. Clients transfer money between bank accounts, while
 * watches, mirrors (local copies of a prefix) and backups read the balances. The first phase injects faults, and the
 * second restarts every node with SIGTERM. After each phase, all watches and mirrors must converge to the cluster's
 * state. The checks are in bank/audit.ts.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import type { Client, KeyvalError } from '../../../src/index.ts';
import { rounded } from '../../figures.ts';
import { takeBackup } from '../backups.ts';
import { Audit } from '../bank/audit.ts';
import { BANKS, ROOT, tellerOf } from '../bank/keys.ts';
import { Observers } from '../bank/observers.ts';
import { openBanks, TransferLoop } from '../bank/transfers.ts';
import { connectFrom } from '../client.ts';
import { type Access, withDeployment } from '../deployment.ts';
import { planFaults } from '../faults.ts';
import type { Incident } from '../injector.ts';
import { incidentFailures, type Outcome } from '../report.ts';
import type { Course, Scene } from '../scene.ts';
import { injectAll } from './faults.ts';

const CLIENTS = 4;
const LOOPS = 16;
const BACKUP_PAUSE_MS = 7000;
const PROGRESS_MS = 10_000;
const RECOVERY_MS_MAX = 60_000;

export async function runBank(course: Course): Promise<Outcome> {
  return await withDeployment(course, { root: ROOT, programs: CLIENTS }, (scene, access) =>
    new BankRun(course, scene, access).play(),
  );
}

class BankRun {
  readonly #course: Course;
  readonly #scene: Scene;
  readonly #access: Access;
  readonly #audit: Audit = new Audit();
  readonly #loops: TransferLoop[] = [];
  #backups = 0;

  constructor(course: Course, scene: Scene, access: Access) {
    this.#course = course;
    this.#scene = scene;
    this.#access = access;
  }

  async play(): Promise<Outcome> {
    const { options, say, stop } = this.#course;
    const scene = this.#scene;
    const audit = this.#audit;
    const incidents: Incident[] = [];
    await using started = new AsyncDisposableStack();
    const login = this.#access.customer;
    const clients: Client[] = [];
    for (const host of scene.programHosts) {
      clients.push(started.use(await connectFrom(host, scene.endpoints, `bank ${host}`, { login })));
    }
    if (options.user) await this.#checkUserIsRestricted(clients[0] as Client);
    await openBanks(scene.client, LOOPS);
    const observers = await Observers.start(clients, audit);
    const random = new Prng(options.seed);
    for (let index = 0; index < LOOPS; index++) {
      this.#loops.push(
        new TransferLoop(index, clients[index % CLIENTS] as Client, audit, random.fork(`loop ${index}`)),
      );
    }
    const plan = planFaults(options, new Prng(options.seed).fork('plan'));
    const progress = (): string =>
      `${incidents.length} of ${plan.length} faults, ${rounded(this.#transfers)} transfers, ${audit.resets.length} resets`;
    started.use(setInterval(() => say(progress()), PROGRESS_MS));

    say(`transferring with ${LOOPS} loops in ${BANKS.length} banks`);
    await this.#runPhase(observers, () => injectAll(scene, plan, this.#course, incidents));
    if (!stop.aborted && incidents.every(({ blocker }) => blocker === null)) {
      say('restarting each node with SIGTERM');
      const resetsBefore = audit.resets.length;
      const restarts = await this.#runPhase(observers, () => this.#restartNodes());
      const resets = audit.resets.slice(resetsBefore);
      const problem = resets.length === 0 ? null : `the rolling restart caused ${resets.length} resets; ${resets[0]}`;
      if (restarts > 0) audit.check('rolling restarts without a reset', problem);
    }
    for (const { kind } of incidents) audit.count(`faults: ${kind}`);
    const failures = [...incidentFailures(plan.length, incidents), ...audit.failures, ...scene.cluster.complaints];
    return { title: `bank: ${progress()}`, text: audit.text, failures };
  }

  get #transfers(): number {
    return this.#loops.reduce((sum, { transfers }) => sum + transfers, 0);
  }

  async #checkUserIsRestricted(client: Client): Promise<void> {
    const result = (await errorCodeOf(client.put('elsewhere', ''))) ?? 'success';
    if (result !== 'KV_FORBIDDEN') this.#audit.fail(`a write outside the banks ended with ${result}, not KV_FORBIDDEN`);
  }

  /**
   * Runs money transfers and backups while the callback `disturb` injects faults or restarts nodes. Then checks the
   * final state.
   */
  async #runPhase<T>(observers: Observers, disturb: () => Promise<T>): Promise<T> {
    const end = new AbortController();
    const transfersBefore = this.#transfers;
    const pauseMs = (1000 * LOOPS) / this.#course.options.rate;
    const running = [this.#takeBackups(end.signal), ...this.#loops.map((loop) => loop.run(pauseMs, end.signal))];
    const result = await disturb().finally(() => {
      end.abort();
      return Promise.all(running);
    });
    if (this.#transfers === transfersBefore) this.#audit.fail('no transfer was acknowledged during a phase');
    const keys = await observers.checkConvergence(this.#scene.client);
    for (const loop of this.#loops) loop.checkCounters(keys);
    return result;
  }

  /**
   * Takes and checks backups until `signal` aborts. After each backup, it forcibly releases one ephemeral key, which
   * the client that registered the key must then recreate.
   */
  async #takeBackups(signal: AbortSignal): Promise<void> {
    const { client, cluster } = this.#scene;
    while (!signal.aborted) {
      this.#backups += 1;
      const file = join(this.#course.folder, `backup-${this.#backups}.kvb`);
      await takeBackup(file, cluster.endpoints, this.#access).then(
        (keys) => this.#audit.checkBackup(file, keys),
        (error: Error) => this.#audit.fail(`a backup failed: ${error.message}`),
      );
      const code = await errorCodeOf(client.admin().breakLock(tellerOf(this.#backups % BANKS.length)));
      this.#audit.count(`attempts to break a registration that ${code === null ? 'succeeded' : `failed with ${code}`}`);
      await delay(BACKUP_PAUSE_MS, undefined, { signal }).catch(() => undefined);
    }
  }

  /** Restarts one node at a time, and returns the number of nodes that were restarted. */
  async #restartNodes(): Promise<number> {
    const scene = this.#scene;
    let restarts = 0;
    for (const node of scene.cluster.nodes) {
      if (this.#course.stop.aborted) break;
      const { code, signal } = await node.signal('SIGTERM');
      if (code !== 0) this.#audit.fail(`${node.address} ended with ${code ?? signal} after SIGTERM, expected 0`);
      node.launch();
      const problem = await scene.untilRecovered(node, RECOVERY_MS_MAX);
      if (problem !== null) {
        this.#audit.fail(`the cluster did not recover from the restart of ${node.address}: ${problem}`);
        break;
      }
      restarts += 1;
      this.#audit.count('nodes restarted with SIGTERM');
    }
    return restarts;
  }
}

/** Returns the code of the error with which a request fails, or null if it succeeds. */
function errorCodeOf(request: Promise<unknown>): Promise<string | null> {
  return request.then(() => null).catch(({ code }: KeyvalError) => code);
}
