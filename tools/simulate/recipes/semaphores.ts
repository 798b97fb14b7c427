/** Tests a semaphore (C24). Clients compete for permits, abort waits, and write with valid and stale fencing tokens. */
import type { Permit } from '../../../src/client/locks/permit.ts';
import type { AcquireOptions } from '../../../src/client/recipes/semaphore.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { formatValue, type Ledger } from '../coordination/ledger.ts';
import type { Workload } from '../scenario/workload.ts';
import { PermitModel } from './permit-model.ts';
import { Holders, limitedWait, PREFIX, Recipe } from './recipe.ts';

const LIMITS: readonly number[] = [1, 2, 3, 3, 4];
/** The fraction of requests that pass a different permit limit, as happens while a deployment changes the limit. */
const OTHER_LIMIT_SHARE = 0.25;

export class Semaphores extends Recipe {
  readonly name = 'semaphore';
  readonly key: string = `${PREFIX}{semaphore}`;
  override readonly loops = 2;
  readonly #model: PermitModel;
  readonly #holders: Holders = new Holders('C24: two holders of a slot');
  /**
   * For each semaphore request that is to be aborted at the very moment of its grant, the function that aborts it. The
   * Map's key is the unique label that the client gave the request.
   */
  readonly #races: Map<string, () => void> = new Map();
  readonly #defaultLimit: number = pick(this.world.random('semaphore'), LIMITS);
  #requests = 0;

  constructor(load: Workload, ledger: Ledger) {
    super(load, ledger);
    this.#model = new PermitModel(load, ledger, this.key);
    this.#model.onGrant = ({ label }) => this.#races.get(label)?.();
  }

  override get remainder(): string | null {
    return this.#model.remainder;
  }

  async step(side: SideClient): Promise<void> {
    const { random } = side;
    const limit = chance(random, OTHER_LIMIT_SHARE) ? pick(random, LIMITS) : this.#defaultLimit;
    const label = this.#nextLabel(side, limit);
    const permits = chance(random, 0.6) ? 1 : 1 + random.below(limit);
    const wait = pick<() => AcquireOptions>(random, [
      () => ({}),
      () => ({}),
      () => ({ waitMs: 0 }),
      () => limitedWait(side, 3000),
      () => ({ signal: this.#abortOnGrant(side, label) }),
    ])();
    const permit = await this.#acquire(side, limit, {
      ...wait,
      permits,
      label,
      delayMs: chance(random, 0.2) ? 1000 : 0,
    });
    this.#races.delete(label);
    if (permit instanceof KeyvalError) return;
    await side.sleep(spread(random, 20, 1500));
    if (chance(random, 0.3)) await this.#write(side, permit);
    this.#checkSlots(side, permit);
    await side.attempt('permit', permit.release({ confirm: chance(random, 0.3) }));
    // Write with only the key and token of the released permit, so that the node, not the client, must reject it.
    if (chance(random, 0.2)) await this.#write(side, { key: permit.key, token: permit.token });
  }

  async probe(side: SideClient): Promise<unknown> {
    const limit = this.#defaultLimit;
    const permit = await this.#acquire(side, limit, { permits: limit, label: this.#nextLabel(side, limit) });
    return permit instanceof KeyvalError ? permit : side.attempt('permit', permit.release());
  }

  #nextLabel({ name }: SideClient, limit: number): string {
    this.#requests += 1;
    return `${name}.${this.#requests}/${limit}`;
  }

  #abortOnGrant({ load, process }: SideClient, label: string): AbortSignal {
    const aborter = new AbortController();
    this.#races.set(label, () => {
      load.counters.count('permitRaces');
      this.world.schedule(process, 0, () => aborter.abort());
    });
    return aborter.signal;
  }

  async #acquire(side: SideClient, limit: number, options: AcquireOptions): Promise<Permit | KeyvalError> {
    const { name, grants } = this.#model;
    const permit = await side.attempt('permit', side.client.semaphore(name, limit).acquire(options));
    if (permit instanceof KeyvalError) return permit;
    const { counters, cluster } = side.load;
    counters.count('permitsGranted');
    permit.on('lost', () => counters.count('permitsLost'));
    const grant = grants.get(permit.token);
    const slots = permit.slots.map(({ index }) => index);
    if (grant?.label !== options.label || `${grant?.slots}` !== `${slots}` || slots.length !== options.permits) {
      const received = `${options.label} requested ${options.permits} permits and received the slots ${slots}`;
      cluster.world.fail('C24: wrong grant', `${received}, but its token belongs to ${formatValue(grant ?? null)}`);
    }
    this.#checkSlots(side, permit);
    return permit;
  }

  #checkSlots(side: SideClient, permit: Permit): void {
    for (const { index } of permit.slots) this.#holders.check(`slot ${index} of '${permit.key}'`, side, permit);
  }

  async #write(side: SideClient, fence: Pick<Permit, 'key' | 'token'>): Promise<void> {
    const result = await side.attempt('fenced', side.client.put(this.#model.fencedKey, `${fence.token}`, { fence }));
    if (result instanceof KeyvalError && result.code === 'KV_FENCED') this.counters.count('permitWritesFenced');
  }
}
