/** A client loop that changes the watched keys with transactions and plain writes. */
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { EPHEMERAL_KEYS, GROUPS, type KeyGroup, UNTAGGED_KEYS } from './keys.ts';
import type { Ledger } from './ledger.ts';
import type { Operation, Proposal, TransactionModel } from './transaction-model.ts';

const THINK_MS = { least: 20, most: 1200 } as const;
const COUNTER_MAX = 6;
/** A value of this size is too large for a watch event, which then reports only its size. */
const LARGE_BYTES = 66_000;

export class Writer {
  readonly #side: SideClient;
  readonly #ledger: Ledger;
  readonly #model: TransactionModel;
  #writes = 0;

  constructor(side: SideClient, ledger: Ledger, model: TransactionModel) {
    this.#side = side;
    this.#ledger = ledger;
    this.#model = model;
  }

  start(): void {
    const side = this.#side;
    const actions = [this.#transfer, this.#transfer, this.#atomic, this.#atomic, this.#readOnly, this.#writePlain];
    side.repeat('transactions', async () => {
      await pick(side.random, actions).call(this, pick(side.random, GROUPS));
      await side.sleep(spread(side.random, THINK_MS.least, THINK_MS.most));
      return true;
    });
  }

  /**
   * Moves money between two accounts in a transaction. Its first attempt pauses after each read, to provoke conflicts.
   */
  async #transfer(group: KeyGroup): Promise<void> {
    const { client, random, load } = this.#side;
    const first = random.below(group.accounts.length);
    const accounts = [first, first + 1].map((index) => group.accounts[index % group.accounts.length] as string);
    const amount = 1 + random.below(100);
    const runs: Proposal[] = [];
    const transfer = client.transaction(async (tx) => {
      const previous = runs.at(-1);
      if (previous !== undefined) this.#model.onRejected(previous);
      const run = this.#model.propose(group);
      runs.push(run);
      const writes = [{ put: group.marker, value: run.id }];
      for (const [index, key] of accounts.entries()) {
        const value = await tx.get(key);
        run.operations.push(value === null ? { check: key, exists: false } : { check: key, value });
        this.#model.onRead(run, null);
        if (runs.length === 1) await this.#side.sleep(spread(random, 1, 400));
        writes.push({ put: key, value: String(Number(value) + (index === 0 ? -amount : amount)) });
      }
      for (const write of writes) {
        run.operations.push(write);
        tx.put(write.put, write.value);
      }
    });
    const result = await this.#side.attempt('transfer', transfer);
    load.counters.count('transactionReruns', runs.length - 1);
    const last = runs.at(-1) as Proposal;
    if (result instanceof KeyvalError) return this.#onFailed(last, result);
    load.counters.count('transactions');
    this.#model.onCommitted(last, null);
  }

  async #atomic(group: KeyGroup): Promise<void> {
    const { client, random, load } = this.#side;
    const proposal = this.#model.propose(group);
    const [from, to] = group.accounts as [string, string];
    const register = pick(random, group.registers);
    const amount = 1 + random.below(100);
    const choices: Operation[][] = [
      [chance(random, 0.7) ? { put: register, value: proposal.id } : { delete: register }],
      [this.#checkOf(group)],
      [{ incr: group.counter, by: pick(random, [-2, -1, 1, 2]), min: 0, max: COUNTER_MAX }],
      [
        { incr: from, by: -amount },
        { incr: to, by: amount },
      ],
      [this.#checkOf(group)],
      [{ get: this.#readableKeyOf(group) }],
    ];
    const chosen = choices.filter(() => chance(random, 0.5)).flat();
    for (const operation of [{ put: group.marker, value: proposal.id }, ...chosen]) proposal.operations.push(operation);
    const result = await this.#side.attempt('atomic', client.atomic(proposal.operations));
    if (result instanceof KeyvalError) return this.#onFailed(proposal, result);
    load.counters.count('transactions');
    this.#model.onCommitted(proposal, result);
  }

  async #readOnly(group: KeyGroup): Promise<void> {
    const { client, random } = this.#side;
    const proposal = this.#model.propose(group);
    for (const key of [...group.accounts, group.marker, group.expiring]) proposal.operations.push({ get: key });
    if (chance(random, 0.3)) proposal.operations.push(this.#checkOf(group));
    const result = await this.#side.attempt('multiget', client.atomic(proposal.operations));
    if (result instanceof KeyvalError) this.#onFailed(proposal, result);
    else this.#model.onRead(proposal, result);
  }

  #onFailed(proposal: Proposal, { outcome, code, index }: KeyvalError): void {
    if (outcome === 'not-done') this.#model.onRejected(proposal);
    if (code !== 'KV_CONFLICT' || typeof index !== 'number') return;
    this.#side.load.counters.count('transactionConflicts');
    this.#model.onConflict(proposal, index);
  }

  #readableKeyOf({ registers, counter, expiring }: KeyGroup): string {
    return pick(this.#side.random, [...registers, counter, expiring]);
  }

  /**
   * Returns a transaction precondition on a key's revision, existence or value. It usually holds, but is sometimes
   * based on an older state, to provoke conflicts.
   */
  #checkOf(group: KeyGroup): Operation {
    const { random } = this.#side;
    const check = this.#readableKeyOf(group);
    const { versions } = this.#ledger.of(check);
    const value = versions.at(chance(random, 0.7) ? -1 : -4)?.keys.get(check);
    return pick<Operation>(random, [
      { check, revision: value?.revision ?? 0n },
      { check, exists: value !== undefined },
      { check, value: value?.text ?? '' },
    ]);
  }

  async #writePlain({ expiring }: KeyGroup): Promise<void> {
    const { client, random, load, name } = this.#side;
    this.#writes += 1;
    const value = `${name}.${this.#writes}`;
    const key = pick(random, UNTAGGED_KEYS);
    const ttlMs = Math.round(spread(random, 50, 3000));
    const isLarge = load.cluster.settings.memoryBytesMax === 0 && chance(random, 0.05);
    const write = pick<() => Promise<unknown>>(random, [
      () => client.put(expiring, value, { ttlMs }),
      () => client.put(expiring, value, { ttlMs }),
      () => client.expire(expiring, ttlMs),
      () => client.put(key, value),
      () => client.put(key, value.padEnd(isLarge ? LARGE_BYTES : 500, '.')),
      () => client.delete(key),
      // An ephemeral key belongs to a lock holder. Another client's delete must fail with KV_FENCED or find no key
      // (C20).
      () => client.delete(pick(random, EPHEMERAL_KEYS)),
      () => client.atomic([{ delete: pick(random, EPHEMERAL_KEYS) }]),
    ]);
    await this.#side.attempt('plain', write());
  }
}
