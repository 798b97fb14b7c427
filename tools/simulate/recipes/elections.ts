/** Tests leader election (C23). Several clients compete in the same election and observe who its leader is. */
import { KeyvalError } from '../../../src/errors.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import { chance, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { formatValue } from '../coordination/ledger.ts';
import { type Grant, Holders, limitedWait, PREFIX, Recipe, valueIn, writtenBy } from './recipe.ts';

const NAME = `${PREFIX}{election}`;
const NAME_BYTES = Buffer.from(NAME);
const POLL_MS = 100;

export class Elections extends Recipe {
  readonly name = 'election';
  readonly key: string = NAME;
  readonly #holders: Holders = new Holders('C23: two leaders');
  /**
   * Every value that an elected leader has published for observers, keyed by the revision at which it was committed.
   */
  readonly #published: Map<bigint, string> = new Map();
  /**
   * For each client that observes the election, the leader's value that it last saw. Undefined before its first update.
   */
  readonly #observed: Map<SideClient, string | null | undefined> = new Map();
  #current: string | null = null;
  #values = 0;

  override onEntry(state: PartitionState, revision: bigint): void {
    this.#current = valueIn(state, NAME_BYTES);
    const written = writtenBy(state, NAME_BYTES);
    if (written !== null) this.#published.set(revision, written);
  }

  override get remainder(): string | null {
    return this.#lag ?? (this.#current === null ? null : `${this.#current} is still the leader`);
  }

  get #lag(): string | null {
    const late = [...this.#observed].find(
      ([{ process }, value]) => process.state !== 'dead' && value !== this.#current,
    );
    return late === undefined ? null : `${late[0].name} observes the leader ${late[1]} instead of ${this.#current}`;
  }

  async step(side: SideClient): Promise<void> {
    const { random, client, load } = side;
    void this.#observe(side);
    const wait = chance(random, 0.5) ? {} : limitedWait(side, 5000);
    const options = { ...wait, value: this.#nextValue(side), delayMs: chance(random, 0.2) ? 1000 : 0 };
    const campaign = client.lead(NAME, options, async (leadership) => {
      this.#onElected(side, leadership);
      await side.sleep(spread(random, 100, 4000));
      if (chance(random, 0.3)) await side.attempt('campaign', leadership.update(this.#nextValue(side)));
      this.#holders.check(`'${NAME}'`, side, leadership);
      if (!leadership.held) load.counters.count('leadersLost');
    });
    await side.attempt('campaign', campaign);
  }

  /**
   * Checks that elections work after the faults. One client wins, and stays leader until every observer sees it as the
   * leader, including the observers that were started before the faults.
   */
  probe(side: SideClient, sides: readonly SideClient[]): Promise<unknown> {
    const campaign = side.client.lead(NAME, { value: this.#nextValue(side) }, async (leadership) => {
      this.#onElected(side, leadership);
      for (const observer of sides) void this.#observe(observer);
      while (leadership.held && this.#lag !== null) await side.sleep(POLL_MS);
    });
    return side.attempt('campaign', campaign);
  }

  #nextValue({ name }: SideClient): string {
    this.#values += 1;
    return `${name}.${this.#values}`;
  }

  #onElected(side: SideClient, leadership: Grant): void {
    this.counters.count('leadersElected');
    this.#holders.check(`'${NAME}'`, side, leadership);
    const isOwn = ([revision, value]: [bigint, string]): boolean =>
      revision > leadership.token && value.startsWith(`${side.name}.`);
    if (![...this.#published].some(isOwn))
      this.world.fail('C23: leader not published', `${side.name} leads before its value is committed`);
  }

  /** Starts observing the election's leader on the client `side`, unless that client already does. */
  async #observe(side: SideClient): Promise<void> {
    if (this.#observed.has(side)) return;
    this.#observed.set(side, undefined);
    const result = await side.attempt('leaders', this.#follow(side));
    this.#observed.delete(side);
    if (!(result instanceof KeyvalError))
      this.world.fail('C23: observer ended', `the observer of ${side.name} ended without an error`);
  }

  async #follow(side: SideClient): Promise<void> {
    let newest = 0n;
    for await (const leader of side.client.leaders(NAME)) {
      this.counters.count('leadersObserved');
      this.#observed.set(side, leader?.value ?? null);
      if (leader === null) continue;
      if (this.#published.get(leader.revision) !== leader.value || leader.revision < newest) {
        const text = `${side.name} observes ${formatValue(leader)}, which was never committed or is out of order`;
        this.world.fail('C23: wrong leader observed', text);
      }
      newest = leader.revision;
    }
  }
}
