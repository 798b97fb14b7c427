/**
 * A simulated client loop that makes cached reads of keys while other loops write, delete and expire them. Each read is
 * recorded as a linearizable read whose start time is moved back by the age that the read reported. The history checker
 * therefore rejects any value that is staler than reported (P1, P2).
 */

import type { Entry } from '../../../src/client/connection/reply-decoders.ts';
import type { NearCacheSettings } from '../../../src/client/input/options.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import { readAnswer } from './recorder.ts';
import { ClientLoop } from './run-part.ts';

const KEYS: readonly string[] = ['k0', 'k0', 'k0', 'e0', 'e0', 'n0', 'L0'];
const THINK_MS_MAX = 20;
const OWN_WRITES = 0.02;
const NS_PER_MS = 1e6;
/**
 * To keep the linearizability check fast, a read is not recorded if it returns the same revision as the last recorded
 * read of its key, and starts within this time of that read.
 */
const SAME_CLAIM_NS: number = 30 * NS_PER_MS;

export class CachedReader extends ClientLoop {
  readonly #near: NearCacheSettings | null = this.load.nearCacheOf(this.cluster.clients.indexOf(this.sim));
  readonly #ageMsMax: number = Math.min(
    this.load.settings.hot?.hotCopyMs ?? 0,
    this.#near?.maxAgeMs ?? Number.POSITIVE_INFINITY,
  );
  readonly #source: string = this.#near === null ? 'node copy' : 'near cache';
  /** The revision of this loop's last write to each key. */
  readonly #ownRevisions: Map<string, bigint> = new Map();
  readonly #recorded: Map<string, { revision: bigint | undefined; fromNs: number }> = new Map();

  async run(): Promise<void> {
    while (this.load.running) {
      const base = pick(this.random, KEYS);
      const key = this.load.names.of(base);
      if (base === 'k0' && chance(this.random, OWN_WRITES)) await this.#write(key);
      await this.#read(key);
      await this.sleep(this.random.float() * THINK_MS_MAX);
    }
  }

  async #write(key: string): Promise<void> {
    const { recorder } = this.load;
    const value = `${this.name}-${recorder.nowNs}`;
    const recorded = recorder.call(this.name, 'put', key, { v: value });
    try {
      const revision = await this.client.put(key, value);
      recorder.answered(recorded, { ver: `${revision}` });
      this.#ownRevisions.set(key, revision);
    } catch (error) {
      recorder.failed(recorded, error);
    }
  }

  async #read(key: string): Promise<void> {
    const { recorder, counters, names } = this.load;
    const calledNs = recorder.nowNs;
    try {
      const entry = await this.client.getEntry(key, { reads: 'cached' });
      counters.operation(entry?.staleMs ? this.#source : 'cached get', 'ok');
      if (names.isCurrent(key)) this.#check(key, entry, calledNs);
    } catch (error) {
      recorder.mustBeExpected(`cached get ${key}`, error);
      counters.operation('cached get', 'fail');
    }
  }

  #check(key: string, entry: Entry<string> | null, calledNs: number): void {
    const { recorder, cluster } = this.load;
    const ageMs = entry === null ? this.#ageMsMax : entry.staleMs;
    if (ageMs === null || ageMs > this.#ageMsMax)
      return cluster.world.fail(
        'copy too old',
        `${this.name}: ${key} is ${ageMs} ms old; ${this.#ageMsMax} are allowed`,
      );
    if (entry !== null && entry.revision < (this.#ownRevisions.get(key) ?? 0n))
      return cluster.world.fail('own write', `${this.name} read ${key} at ${entry.revision}, before its own write`);
    const fromNs = Math.max(0, calledNs - ageMs * NS_PER_MS);
    const last = this.#recorded.get(key);
    if (last !== undefined && last.revision === entry?.revision && fromNs < last.fromNs + SAME_CLAIM_NS) return;
    this.#recorded.set(key, { revision: entry?.revision, fromNs });
    recorder.answered(recorder.call(this.name, 'get', key, {}, fromNs), readAnswer(entry));
  }
}
