/**
 * Checks that a partition's copy in the durable store, and the state that is loaded from it, contain no partial
 * transactions and no ephemeral keys (C21).
 */

import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import type { SimRow } from '../../../src/testing/store/sim-rows.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import { EPHEMERAL_KEYS, GROUPS, type KeyGroup, PREFIX } from './keys.ts';
import type { Ledger, Version } from './ledger.ts';

const decoder = new TextDecoder();

export class StoredCopies extends RunPart {
  readonly #ledger: Ledger;
  /**
   * For each group of simulated bank accounts, the sums that its balances may have. Transfers keep the sum at 0, but a
   * load from a damaged store may lose rows, so the sum after such a load is allowed too.
   */
  readonly #totals: Map<KeyGroup, Set<number>> = new Map(GROUPS.map((group) => [group, new Set([0])]));

  constructor(load: Workload, ledger: Ledger) {
    super(load);
    this.#ledger = ledger;
    ledger.listeners.push({ onVersion: (partition, version) => this.#onVersion(partition, version) });
  }

  /**
   * Starts checking each batch that a machine writes to its durable store. The checks that store/copy-watch.ts has
   * installed on that store continue to run.
   */
  started({ store, host }: Seat): void {
    const { events } = store;
    if (!events) return;
    store.events = {
      writing: (part, isAdvanced) => {
        const written = events.writing(part, isAdvanced);
        return (before, after) => {
          written(before, after);
          const rows = textsOf(after.rows);
          this.#check(part.partition, `the copy that ${host} stored`, (key) => rows.get(key), false);
          this.counters.count('bankCopiesChecked');
        };
      },
    };
  }

  #onVersion(partition: number, { isRestart, keys }: Version): void {
    if (!isRestart) return;
    const mayLackRows =
      this.counters.happened.copiesWithRefusals > 0 || this.cluster.seats.some(({ store }) => store.database.wasHarmed);
    this.#check(partition, 'the state after a restart', (key) => keys.get(key)?.text, mayLackRows);
  }

  #check(partition: number, what: string, read: (key: string) => string | undefined, mayLackRows: boolean): void {
    const { world } = this;
    const ephemeral = EPHEMERAL_KEYS.find((key) => read(key) !== undefined);
    if (ephemeral !== undefined) world.fail('C21: ephemeral key stored', `${what} contains '${ephemeral}'`);
    for (const [group, totals] of this.#totals) {
      if (this.#ledger.of(group.marker).id !== partition) continue;
      const total = group.accounts.reduce((sum, key) => sum + Number(read(key) ?? 0), 0);
      if (mayLackRows) totals.add(total);
      if (!totals.has(total))
        world.fail('C1: bank total', `the accounts ${group.prefix} add up to ${total} in ${what}`);
    }
  }
}

/**
 * Returns the values of the keys on which transactions and watches are tested, from the `rows` of a durable store. The
 * key names come from the Map's keys, because a fault may have damaged the names in the rows' bytes.
 */
function textsOf(rows: ReadonlyMap<string, SimRow>): Map<string, string> {
  const texts = new Map<string, string>();
  for (const [key, { bytes, keyLength }] of rows)
    if (key.startsWith(PREFIX)) texts.set(key, decoder.decode(bytes.subarray(keyLength, keyLength + 32)));
  return texts;
}
