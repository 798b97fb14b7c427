/**
 * Serves the plain reads and SETs at the start of a connection's input with one request (X29). The input is consumed only
 * when they have their replies, so whatever a burst cannot serve simply takes the usual path.
 */
import type { RequestTurn } from '../../client/transactions/attempt.ts';
import { plainStep } from '../../client/transactions/operations.ts';
import { AtomicKind, operationsIn } from '../../protocol/atomic-codec.ts';
import { DONE_OUTCOME, DoneOutcome } from '../../protocol/client-codec.ts';
import { ATOM, MGET } from '../../protocol/opcode.ts';
import { SPANNING_READ } from '../../protocol/turn-codec.ts';
import type { Connection } from '../connection.ts';
import { hasOrdinaryState } from '../dispatch.ts';
import { OutageError } from '../errors.ts';
import { latin1Of } from '../reply.ts';
import { slotOf } from '../requests.ts';
import { type Burst, repliesOfRead, takeBurst } from './burst.ts';
import { PlainCommands } from './plain-commands.ts';

/**
 * After a burst of N commands fails, the next N × backoff commands take the usual path. The backoff grows with each
 * failure, up to this limit.
 */
const BACKOFF_MAX = 256;

const SPANNING: RequestTurn = { field: SPANNING_READ, overtakes: null };

const commands = new PlainCommands();

/** What the connection does for its bursts. */
export interface BurstHost {
  /** Consumes `bytes` of the input, which are `count` commands. */
  consume(bytes: number, count: number): void;
  /** Sends the encoded replies of a burst that needed no request. */
  send(text: string): void;
  /** Reserves the position and the memory of a burst's replies. Returns the function that sends them or their error. */
  reserve(bytes: number): (replies: string | OutageError, count: number) => void;
}

export class Bursts {
  /** True while a request is in flight. Meanwhile, the connection starts no other command. */
  isRunning = false;
  /** The number of values that the request in flight can return. */
  readCount = 0;
  readonly #connection: Connection;
  readonly #host: BurstHost;
  /** The number of further commands that take the usual path. */
  #skipped = 0;
  #backoff = 1;

  constructor(connection: Connection, host: BurstHost) {
    this.#connection = connection;
    this.#host = host;
  }

  /** Returns true if a plain command is next, and may start a burst once the connection's units have ended. */
  isNext(bytes: Uint8Array, offset: number): boolean {
    const connection = this.#connection;
    const { gateway, scheduler, prefix, user } = connection;
    if (this.#skipped > 0) {
      this.#skipped -= 1;
      return false;
    }
    // A command must not wait for a unit whose batch or wave it could join, or with which it may run concurrently.
    if (scheduler.size > 0 && (prefix === '' || !scheduler.hasStartedAll)) return false;
    // In a cluster with one partition, the usual path counts the MGETs that more partitions would split.
    const takesMget = prefix !== '' || gateway.node.context.partitionCount > 1;
    if (!commands.reset(bytes, offset, prefix, user, takesMget).next()) return false;
    // A single GET or SET has a native request (X1).
    if (commands.name !== 'mget' && commands.end === bytes.length && scheduler.size === 0) return false;
    const isObserved = gateway.sampler.current !== null || gateway.node.context.audit.hasPrefixes;
    return (
      !isObserved &&
      !scheduler.hasFailures &&
      gateway.buffers.shareBytes === Number.POSITIVE_INFINITY &&
      hasOrdinaryState(connection)
    );
  }

  /** Serves or starts the burst that `isNext` has just found at `offset`. Returns false if it takes the usual path. */
  tryStart(offset: number): boolean {
    const connection = this.#connection;
    const { gateway, prefix, protocol } = connection;
    const burst = takeBurst(gateway.node, commands, protocol, prefix !== '');
    const { ends, text, operations } = burst;
    if (ends.length === 0) {
      // An MGET may have copied many values before the one that it cannot serve.
      if (commands.name === 'mget') this.#backOff(1, 0);
      return false;
    }
    if (operations === null) {
      this.#backOff(ends.length, ends.length);
      this.#consume(burst, ends.length, offset);
      this.#host.send(text as string);
      return true;
    }
    // A batch or a wave serves these commands together with those that follow, except for reads before a write (X25).
    const isSplit = commands.end === ends.at(-1) ? commands.isAtOther : prefix === '' || text !== null;
    if (isSplit || (prefix === '' && !gateway.isStrict)) {
      this.#skipped = ends.length - 1;
      return false;
    }
    void this.#send(burst, operations, offset);
    return true;
  }

  async #send(burst: Burst, operations: Uint8Array, offset: number): Promise<void> {
    const connection = this.#connection;
    const { gateway, protocol } = connection;
    const first = operationsIn(operations, 0, operations.length);
    first.next();
    const step = plainStep(AtomicKind.get, latin1Of(operations, first.keyStart, first.keyEnd));
    const complete = this.#host.reserve(operations.length + (burst.text?.length ?? 0));
    const total = burst.ends.length;
    this.isRunning = true;
    this.readCount = burst.readCount;
    let [replies, count]: [string | OutageError, number] = ['', 0];
    try {
      const reply = await gateway.keys.client
        .transactionParts()
        .send(burst.text === null ? MGET : ATOM, step, operations, burst.spans ? SPANNING : undefined);
      if (burst.text === null) ({ text: replies, count } = repliesOfRead(burst, reply, protocol));
      else if (reply[DONE_OUTCOME] === DoneOutcome.applied) [replies, count] = [burst.text, total];
    } catch (error) {
      const reply = gateway.toReply(error);
      if (reply instanceof OutageError) {
        [replies, count] = [reply, total];
        connection.scheduler.recordOutage(slotOf(connection, step.key), burst.text === null ? 'read' : 'write');
      }
    }
    this.isRunning = false;
    this.readCount = 0;
    if (count > 0) this.#consume(burst, count, offset);
    this.#backOff(total, count);
    complete(replies, count);
  }

  /** Adjusts the backoff after a burst has served `count` of its `total` commands. */
  #backOff(total: number, count: number): void {
    this.#skipped = count === 0 ? total * this.#backoff : 0;
    this.#backoff = count === 0 ? Math.min(4 * this.#backoff, BACKOFF_MAX) : Math.max(1, this.#backoff >> 1);
  }

  #consume({ ends, name }: Burst, count: number, offset: number): void {
    this.#connection.command = name;
    this.#host.consume((ends[count - 1] as number) - offset, count);
  }
}
