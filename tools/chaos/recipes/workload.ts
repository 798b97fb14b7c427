/**
 * The entry point and the workload of one client process in the chaos scenario `recipes`. Its loops use semaphores, an
 * election and other coordination primitives, and log what they observe. judge.ts checks the logs.
 */
import { setMaxListeners } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import type { Client, Leadership, Permit } from '../../../src/index.ts';
import { type Control, type ProgramTask, runClientProcess } from '../locks/client-process.ts';
import type { Journal } from '../locks/journal.ts';
import { retryUntil } from '../retry.ts';
import { BARRIER, BARRIER_COUNT, CHANNEL, ELECTION, LATCH_COUNT, type Report, ROOT, SEMAPHORES } from './events.ts';

const RETRY_MS = 100;
const SAMPLE_MS = 15;
const HOLD_MS_MAX = 80;
/** This fraction of the permits is held for longer than a lease, which tests lease renewal. */
const LONG_HOLDS = 0.01;
/** A client that is about to be killed or paused holds its semaphore permit or leadership for this long. */
const LINGER_MS = 400;
const SHORT_WAIT_MS_MAX = 400;
/**
 * The longest time that a client sleeps before it enters the barrier again. It is long enough that the other clients
 * often have to wait for a single late one.
 */
const BARRIER_PAUSE_MS_MAX = 800;
/** All client processes move on to a new countdown latch at this interval, which they time with a shared clock. */
const LATCH_PERIOD_MS = 1000;
const LATCH_TTL_MS = 600_000;
const PUBLISH_PAUSE_MS_MAX = 100;
const DRAIN_MS_MAX = 12_000;
/** The placeholder that a newly elected leader publishes as its value. The leader then publishes its fencing token. */
const NO_TOKEN = 'elected';

class Workload {
  readonly #client: Client;
  readonly #journal: Journal;
  readonly #task: ProgramTask;
  readonly #random: Prng;
  readonly #signal: AbortSignal;
  readonly #reportGrant: () => boolean;
  #nextId = 0;

  constructor(client: Client, journal: Journal, task: ProgramTask, { signal, reportGrant }: Control) {
    this.#client = client;
    this.#journal = journal;
    this.#task = task;
    this.#random = new Prng(task.seed).fork(task.name);
    this.#signal = signal;
    this.#reportGrant = reportGrant;
    setMaxListeners(0, signal);
  }

  /** Runs all loops until the signal aborts, and then checks for leaked permits. */
  async run(): Promise<void> {
    const { loops, host } = this.#task;
    await Promise.all([
      ...Array.from({ length: loops }, () => this.#repeat('semaphore', () => this.#usePermits())),
      this.#repeat('lead', () => this.#lead()),
      this.#repeat('leaders', () => this.#observeLeaders()),
      ...[1, 2].flatMap((loop) => [
        this.#repeat('barrier', () => this.#passBarrier()),
        this.#repeat('countDown', () => this.#countDown(`${host}/${loop}`)),
      ]),
      this.#repeat('latch', () => this.#awaitLatch()),
      this.#repeat('publish', () => this.#publish()),
      this.#repeat('subscribe', () => this.#subscribe()),
    ]);
    await this.#drain();
  }

  #record(report: Report): void {
    this.#journal.append({ p: this.#task.name, ns: this.#journal.nowNs(), ...report });
  }

  /** Returns a random integer from 1 to `max`. */
  #upTo(max: number): number {
    return 1 + Math.floor(this.#random.float() * max);
  }

  async #repeat(call: string, step: () => Promise<void>): Promise<void> {
    while (!this.#signal.aborted) {
      await step().catch((error) => {
        this.#journal.noted(call, error);
        return delay(RETRY_MS);
      });
    }
  }

  async #usePermits(): Promise<void> {
    const semaphores = Object.entries(SEMAPHORES);
    const [name, limit] = semaphores[this.#upTo(semaphores.length) - 1] as [string, number];
    const semaphore = this.#client.semaphore(name, limit);
    const permits = this.#random.float() < 0.75 ? 1 : this.#upTo(limit);
    const shortMs = this.#upTo(SHORT_WAIT_MS_MAX);
    const style = this.#upTo(8);
    const signal = style === 1 ? AbortSignal.timeout(shortMs) : this.#signal;
    await using permit = await (style === 2
      ? semaphore.tryAcquire({ permits, signal })
      : semaphore.acquire({ permits, signal, ...(style === 3 && { waitMs: shortMs }) }));
    if (permit === null) return;
    const slots = permit.slots.map(({ index }) => index);
    if (slots.length !== permits) throw new Error(`${name} granted the slots ${slots} for ${permits} permits`);
    await this.#hold(name, permit, slots);
  }

  async #lead(): Promise<void> {
    await this.#client.lead(ELECTION, { value: NO_TOKEN, signal: this.#signal }, async (leadership) => {
      const announced = leadership.update(`${leadership.token}`).catch((error) => this.#journal.noted('update', error));
      await this.#hold(ELECTION, leadership, [0]).finally(() => announced);
    });
  }

  /**
   * Holds a semaphore permit or the leadership for a random time, and then sends a write with its fencing token. The
   * write is sent even if the permit or leadership has been lost by then.
   */
  async #hold(name: string, grant: Permit | Leadership, slots: readonly number[]): Promise<void> {
    const [hold, token] = [this.#nextId++, `${grant.token}`];
    const usualMs = this.#random.float() < LONG_HOLDS ? 1.2 * this.#task.leaseMs : this.#upTo(HOLD_MS_MAX);
    const endMs = performance.now() + (this.#reportGrant() ? LINGER_MS : usualMs);
    for (;;) {
      // Read the clock before `grant.held`, so that a process pause in between cannot overstate the time held.
      const ns = this.#journal.nowNs();
      if (!grant.held) {
        this.#journal.note('lost', name === ELECTION ? 'lead' : 'semaphore', 'a lost grant', `${name}, token ${token}`);
        break;
      }
      this.#record({ t: 'held', name, hold, token, slots, ns });
      if (performance.now() > endMs) break;
      await delay(SAMPLE_MS);
    }
    const slot = slots[this.#upTo(slots.length) - 1] as number;
    const count = await this.#client.incr(`${name}/writes/${slot}`, 1, { fence: grant });
    this.#record({ t: 'fenced', name, slot, token, count: Number(count) });
  }

  async #observeLeaders(): Promise<void> {
    for await (const leader of this.#client.leaders(ELECTION, { signal: this.#signal })) {
      if (leader !== null && leader.value !== NO_TOKEN) this.#record({ t: 'observed', token: leader.value });
    }
  }

  async #passBarrier(): Promise<void> {
    await delay(this.#upTo(BARRIER_PAUSE_MS_MAX));
    const wait = this.#nextId++;
    const patience = this.#random.float() < 0.25 && { waitMs: this.#upTo(SHORT_WAIT_MS_MAX) };
    let passed = false;
    this.#record({ t: 'arrived', wait });
    try {
      await this.#client.barrier(BARRIER, BARRIER_COUNT).wait({ signal: this.#signal, ...patience });
      passed = true;
    } finally {
      this.#record({ t: 'left', wait, passed });
    }
  }

  /**
   * All clients switch to a new countdown latch at a fixed interval. This waits until `offsetMs` after the next switch,
   * and returns the name of the new latch.
   */
  async #nextLatch(offsetMs: number): Promise<string> {
    const nowMs = this.#journal.nowNs() / 1e6;
    const period = Math.ceil(nowMs / LATCH_PERIOD_MS);
    await delay(period * LATCH_PERIOD_MS + offsetMs - nowMs);
    return `${ROOT}{latch-${period}}`;
  }

  /** Counts a latch down twice with the same ID. The latch must ignore the duplicate. */
  async #countDown(id: string): Promise<void> {
    const name = await this.#nextLatch(this.#upTo(0.8 * LATCH_PERIOD_MS));
    const latch = this.#client.latch(name, LATCH_COUNT, { ttlMs: LATCH_TTL_MS });
    this.#record({ t: 'counting', latch: name, id });
    const remaining = await Promise.all([latch.countDown(id), latch.countDown(id)]);
    if (remaining.includes(0)) this.#record({ t: 'opened', latch: name, by: 'countDown' });
  }

  async #awaitLatch(): Promise<void> {
    const name = await this.#nextLatch(0);
    const latch = this.#client.latch(name, LATCH_COUNT, { ttlMs: LATCH_TTL_MS });
    await latch.wait({ signal: this.#signal, waitMs: 2 * LATCH_PERIOD_MS });
    this.#record({ t: 'opened', latch: name, by: 'wait' });
  }

  async #publish(): Promise<void> {
    await delay(this.#upTo(PUBLISH_PAUSE_MS_MAX));
    const value = `${this.#task.name}/${this.#nextId++}`;
    this.#record({ t: 'published', value, revision: `${await this.#client.publish(CHANNEL, value)}` });
  }

  async #subscribe(): Promise<void> {
    await using subscription = await this.#client.subscribe({ channel: CHANNEL, signal: this.#signal });
    this.#record({ t: 'gap', reason: 'start' });
    for await (const item of subscription) {
      if (item.type === 'gap') this.#record({ t: 'gap', reason: item.reason });
      if (item.type === 'message') this.#record({ t: 'received', value: item.value, revision: `${item.revision}` });
    }
  }

  /**
   * Checks that no semaphore permit or leadership has leaked, by acquiring all of them. It must run before the client
   * is closed, because closing would release the leaked ones.
   */
  async #drain(): Promise<void> {
    const drain = async (name: string, acquire: () => Promise<unknown>): Promise<void> => {
      const result = await retryUntil(acquire, performance.now() + DRAIN_MS_MAX, RETRY_MS);
      if (result !== null) this.#record({ t: 'drained', name });
    };
    const waitMs = DRAIN_MS_MAX;
    await Promise.all([
      drain(ELECTION, () => this.#client.lead(ELECTION, { value: NO_TOKEN, waitMs }, () => true)),
      ...Object.entries(SEMAPHORES).map(([name, permits]) =>
        drain(name, () => this.#client.semaphore(name, permits).withPermit({ permits, waitMs }, () => true)),
      ),
    ]);
  }
}

await runClientProcess((client, journal, task, control) => new Workload(client, journal, task, control).run());
