/** Executes the units of all connections: as native requests, in the batches of their slots (X4), or alone. */
import { KeyvalError } from '../../errors.ts';
import { ATOMIC_OPERATIONS_MAX } from '../../protocol/atomic-codec.ts';
import type { Call } from '../commands/command.ts';
import { OutageError } from '../errors.ts';
import { type Reply, ReplyError } from '../reply.ts';
import type { NativeKeys } from './native-keys.ts';
import type { Runner, Scheduler } from './scheduler.ts';
import type { Transactions } from './transactions.ts';
import { type Outcome, Unit } from './unit.ts';

const BATCH_UNITS_MAX = 256;
/** Half of a transaction's limit, so that a batch's writes and messages together rarely exceed it. */
const BATCH_KEYS_MAX: number = ATOMIC_OPERATIONS_MAX / 2;

const toOutcome = (reply: Reply): Outcome => [reply];

export class Executor implements Runner {
  readonly #keys: NativeKeys;
  readonly #transactions: Transactions;
  readonly #toReply: (error: unknown) => ReplyError;
  /** The units that wait for a batch, by slot. A slot has an entry while its batches run. */
  readonly #queues: Map<string, Unit[]> = new Map();

  constructor(keys: NativeKeys, transactions: Transactions, toReply: (error: unknown) => ReplyError) {
    this.#keys = keys;
    this.#transactions = transactions;
    this.#toReply = toReply;
  }

  send({ calls, watched, observed, fence }: Unit): Promise<Outcome> | undefined {
    if (calls.length !== 1 || watched !== null || observed !== null || fence !== null) return undefined;
    return this.#sendCall(calls[0] as Call)?.then(toOutcome, this.#toOutcome);
  }

  /** A command's own error is its reply. Any other error fails its unit. */
  readonly #toOutcome = (error: unknown): Outcome => (error instanceof ReplyError ? [error] : this.#toReply(error));

  #sendCall(call: Call): Promise<Reply> | undefined {
    try {
      return call.command.send?.(this.#keys, call.args, call);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  runAlone(unit: Unit): Promise<Outcome> {
    return this.send(unit) ?? this.#runAlone(unit).catch(this.#toReply);
  }

  async #runAlone(unit: Unit): Promise<Outcome> {
    const { task, calls, keys, isAtomic, watched, fence } = unit;
    if (task !== null) return [await task()];
    try {
      return (await this.#transactions.run([unit], keys))[0] as Outcome;
    } catch (error) {
      if (!(error instanceof KeyvalError) || (error.code !== 'KV_TOO_LARGE' && error.code !== 'KV_VERSION'))
        throw error;
      if (!isAtomic && calls.length > 1) return this.#runOneByOne(unit);
      const call = calls[0] as Call;
      const isPlain =
        calls.length === 1 && keys.length === 1 && call.script === null && watched === null && fence === null;
      const reply = isPlain ? await this.#transactions.runOnLargeValue(call) : undefined;
      if (reply === undefined) throw error;
      return [reply];
    }
  }

  async #runOneByOne({ slot, effect, calls, observed }: Unit): Promise<Outcome> {
    const { connection } = calls[0] as Call;
    const replies: Reply[] = [];
    let heldBytes = 0;
    try {
      for (const call of calls) {
        const part = new Unit(slot, effect, [call], [...new Set(call.keys)], () => undefined);
        part.observed = observed;
        const outcome = await this.runAlone(part);
        if (outcome instanceof OutageError)
          return replies.length === 0 || effect === 'read' ? outcome : partlyDoneError(outcome);
        const reply = outcome instanceof ReplyError ? outcome : (outcome?.[0] as Reply);
        if (typeof reply === 'string') heldBytes += connection.hold(reply.length);
        replies.push(connection.isClosed ? null : reply);
      }
      return replies;
    } finally {
      connection.hold(-heldBytes);
    }
  }

  enqueue(unit: Unit): void {
    const queue = this.#queues.get(unit.slot);
    if (queue !== undefined) return void queue.push(unit);
    const created = [unit];
    this.#queues.set(unit.slot, created);
    void this.#runBatches(unit.slot, created);
  }

  async #runBatches(slot: string, queue: Unit[]): Promise<void> {
    // The units that are enqueued together, such as those of one network packet, share the first batch.
    await undefined;
    while (queue.length > 0) {
      const { units, keys } = takeBatch(queue);
      if (units.length === 0) continue;
      let outcomes: readonly Outcome[];
      try {
        outcomes = await this.#transactions.run(units, keys);
      } catch (error) {
        const reply = this.#toReply(error);
        if (!(reply instanceof OutageError)) {
          returnAll(units, queue);
          continue;
        }
        outcomes = units.map(() => reply);
      }
      for (const unit of units.splice(outcomes.length).reverse()) {
        unit.state = 'queued';
        queue.unshift(unit);
      }
      for (const [at, unit] of units.entries()) (unit.scheduler as Scheduler).end(unit, outcomes[at] as Outcome);
    }
    this.#queues.delete(slot);
  }
}

export function partlyDoneError({ message }: ReplyError): OutageError {
  return new OutageError(true, `the command was split, and only some parts may have taken effect: ${message}`);
}

/** Removes the next batch from a queue. It skips the units that have failed while they waited (X9). */
function takeBatch(queue: Unit[]): { units: Unit[]; keys: string[] } {
  const units: Unit[] = [];
  const keys = new Set<string>();
  let taken = 0;
  for (; taken < queue.length && units.length < BATCH_UNITS_MAX; taken += 1) {
    const unit = queue[taken] as Unit;
    if (unit.state !== 'queued') continue;
    if (units.length > 0 && keys.size + unit.keys.length > BATCH_KEYS_MAX) break;
    unit.state = 'batched';
    units.push(unit);
    for (const key of unit.keys) keys.add(key);
  }
  queue.splice(0, taken);
  return { units, keys: [...keys] };
}

/**
 * Makes the units of a rejected batch run singly, so that one cannot fail the others. The rest of the queue goes back to
 * the schedulers too, because it may have to wait for them.
 */
function returnAll(batch: readonly Unit[], queue: Unit[]): void {
  const units = [...batch, ...queue.splice(0).filter(({ state }) => state === 'queued')];
  for (const unit of batch) unit.isAlone = true;
  for (const unit of units) unit.state = 'waiting';
  for (const unit of units) (unit.scheduler as Scheduler).takeBack(unit);
}
