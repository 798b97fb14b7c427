/**
 * Runs a connection's consecutive plain GETs and SETs as *bursts*, each of which is one unit with one request (X29). The
 * calls have passed the usual checks and reserved their replies. Whatever a burst cannot do is submitted as usual.
 */
import { INLINE_VALUE_BYTES_MAX } from '../protocol/limits.ts';
import { auditUnit } from './audit.ts';
import type { Call } from './commands/command.ts';
import { get, isPlainSet } from './commands/strings.ts';
import type { Connection } from './connection.ts';
import { type Outcome, Unit } from './execution/unit.ts';
import type { PendingReply } from './output.ts';
import { type Reply, ReplyError } from './reply.ts';
import { sizeOf, slotOf, submitCall } from './requests.ts';

const CALL_BYTES_MAX: number = INLINE_VALUE_BYTES_MAX / 4;
const BURST_BYTES_MAX: number = 512 * 1024;
/** The most GETs in a burst that only reads. Those whose values do not fit into the reply are sent again. */
const READS_MAX = 256;
/** How often a connection submits its calls singly after a read has failed, because large values come in series. */
const SKIPS = 32;

export class Bursts {
  /** The number of GETs that wait for a burst. */
  readCount = 0;
  readonly #connection: Connection;
  /** The calls that follow all units of the connection. */
  #waiting: Call[] = [];
  #isRunning = false;
  #skipsLeft = 0;
  /** Lets the command continue that `settle` has held back. */
  #onSettled: (() => void) | null = null;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  get isEmpty(): boolean {
    return this.#waiting.length === 0 && !this.#isRunning;
  }

  /** Takes a call and reserves its reply, unless it must be submitted as usual. */
  tryAdd(call: Call): boolean {
    const connection = this.#connection;
    if (call.command !== get && !isPlainSet(call)) return false;
    const bytes = sizeOf(call.args);
    if (bytes > CALL_BYTES_MAX || connection.watched !== null) return false;
    // A call must not wait for a unit whose batch or wave it could join, or with which it may run concurrently.
    if (this.isEmpty && !(connection.scheduler.hasStartedAll && (call.prefix !== '' || connection.gateway.isStrict)))
      return false;
    call.reply = connection.reserveReply(bytes);
    this.#waiting.push(call);
    if (call.command === get) this.readCount += 1;
    return true;
  }

  /**
   * Submits the waiting calls before any other command. Returns a promise if that command must wait for it, because a
   * running burst may still return calls.
   */
  settle(): Promise<void> | undefined {
    if (this.#isRunning) return new Promise((resolve) => (this.#onSettled = resolve));
    if (this.#waiting.length > 0) this.#submitSingly();
    return undefined;
  }

  /** Starts the waiting calls once no further command can join them. Returns false if there are none, or they wait. */
  start(): boolean {
    if (this.#waiting.length === 0 || this.#isRunning) return false;
    const { scheduler } = this.#connection;
    const slot = this.#sharedSlot();
    if (slot === null || scheduler.hasFailures) this.#submitSingly();
    else if (scheduler.size > 0) return false;
    else if (this.#waiting.length === 1 || this.#skipsLeft > 0) this.#submitSingly();
    else this.#run(slot, this.#takeBurst());
    return true;
  }

  #sharedSlot(): string | null {
    const first = this.#waiting[0] as Call;
    const slot = slotOf(this.#connection, first.keys[0] as string);
    if (first.prefix !== '') return slot;
    return this.#waiting.every(({ keys }) => slotOf(this.#connection, keys[0] as string) === slot) ? slot : null;
  }

  /** The GETs before the first SET are a burst of their own, so that a stalled write does not delay them (X25). */
  #takeBurst(): Call[] {
    const waiting = this.#waiting;
    const isReadOnly = waiting[0]?.command === get;
    let [count, bytes] = [0, 0];
    for (; count < waiting.length && bytes < BURST_BYTES_MAX; count += 1) {
      const { command, args } = waiting[count] as Call;
      if (isReadOnly && (command !== get || count === READS_MAX)) break;
      if (command === get) this.readCount -= 1;
      bytes += sizeOf(args);
    }
    return waiting.splice(0, count);
  }

  #run(slot: string, calls: readonly Call[]): void {
    const connection = this.#connection;
    const { gateway, scheduler } = connection;
    const effect = calls[0]?.command === get ? 'read' : 'write';
    const unit = new Unit(slot, effect, calls, [], (outcome) => this.#onEnded(calls, outcome));
    unit.task = () => gateway.transactions.runBurst(unit);
    unit.isAlone = true;
    unit.avoidsWaves = true;
    if (gateway.node.context.audit.hasPrefixes) auditUnit(connection, unit);
    this.#isRunning = true;
    scheduler.add(unit);
  }

  /** `outcome` has the replies of the leading calls, or is null if the burst has had no effect. */
  #onEnded(calls: readonly Call[], outcome: Outcome): void {
    const replies = outcome instanceof ReplyError ? calls.map(() => outcome) : (outcome ?? []);
    this.#isRunning = false;
    if (replies.length < calls.length) {
      const rest = calls.slice(replies.length);
      this.readCount += rest.filter(({ command }) => command === get).length;
      this.#waiting = rest.concat(this.#waiting);
    }
    if (outcome === null && calls[0]?.command === get) this.#skipsLeft = SKIPS;
    const onSettled = this.#onSettled;
    this.#onSettled = null;
    const connection = this.#connection;
    connection.beforeResuming(() => {
      for (let at = 0; at < replies.length; at += 1) {
        const { reply, args } = calls[at] as Call;
        connection.completeReply(reply as PendingReply, replies[at] as Reply, sizeOf(args));
      }
      if (outcome === null || onSettled !== null) this.#submitSingly();
    });
    onSettled?.();
  }

  #submitSingly(): void {
    const calls = this.#waiting;
    this.#waiting = [];
    this.readCount = 0;
    if (this.#skipsLeft > 0) this.#skipsLeft -= 1;
    for (const call of calls) submitCall(call);
  }
}
