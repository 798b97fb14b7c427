/**
 * Serves BLPOP (Y12). A node has one queue and one watch for each awaited key, and tries to pop when the key changes.
 */
import { onAbort } from '../base/abort-listeners.ts';
import type { TimerHandle } from '../base/ports.ts';
import { Shares } from '../base/shares.ts';
import type { Client } from '../client/client.ts';
import { nameOf } from '../client/transactions/operations.ts';
import type { Watch } from '../client/watch/watch.ts';
import type { Clients } from '../gateway/clients.ts';
import type { NodeContext } from '../node/context.ts';
import { popFirst, timeoutOf } from './commands/blpop.ts';
import type { Call } from './commands/command.ts';
import { OutageError, TooLargeError } from './errors.ts';
import { bytesOf, codec } from './execution/native-keys.ts';
import type { Overlay } from './execution/overlay.ts';
import { type Outcome, taskUnit } from './execution/unit.ts';
import { streamsMaxOf } from './pubsub/broker.ts';
import { bytesOfText, NULL_ARRAY, type Reply } from './reply.ts';
import { checkCall, firstReplyOf, sizeOf, slotOf, unitOf } from './requests.ts';

/** Bounds the watches that one command starts in one event-loop turn. */
const KEYS_MAX = 64;
/** The largest number of a queue's waiters that try together. */
const ROUND_MAX = 128;
const CANCELLED_TEXT =
  'this node is stopping or closing the connection, so nothing was popped; reconnect and send BLPOP again';

interface Waiter {
  readonly call: Call;
  /** Resolves when the waiter has no attempt in flight. */
  attempts: Promise<void>;
  /** The reply, once the wait is over. No further attempt starts then, but one in flight can still replace it. */
  reply: Reply | undefined;
  onOver(): void;
}

interface Queue {
  readonly key: string;
  /** Identifies the user against whose share of the watches the queue counts. */
  readonly share: number;
  readonly watch: Watch<string>;
  readonly waiters: Set<Waiter>;
  /** True if the list may have elements that no attempt has seen. */
  hasNews: boolean;
  isServing: boolean;
}

export class ListWaits {
  readonly #context: NodeContext;
  readonly #clients: Clients;
  readonly #queues: Map<string, Queue> = new Map();
  readonly #shares: Shares = new Shares();
  /** The client for the watches. It has its own connections, because polls are limited per connection. */
  #client: Client<string> | null = null;

  constructor(context: NodeContext, clients: Clients) {
    this.#context = context;
    this.#clients = clients;
  }

  /** Runs a BLPOP, and resolves when it has replied. */
  async serve(call: Call): Promise<void> {
    const { connection, args, keys } = call;
    const timeoutMs = timeoutOf(args, connection.gateway.keys.unixMs);
    if (keys.length > KEYS_MAX)
      throw new TooLargeError(
        `BLPOP may wait for at most ${KEYS_MAX} keys, got ${keys.length}`,
        'it has too many keys',
      );
    const bytes = sizeOf(args);
    call.reply = connection.reserveReply(bytes);
    connection.lockWaitCount += 1;
    const reply = await this.#wait(call, timeoutMs);
    connection.lockWaitCount -= 1;
    connection.isBlocked = false;
    // The commands behind an interrupted wait must not run, because they may rely on its element (X9).
    if (connection.signal.aborted && !Array.isArray(reply)) connection.endInput();
    else if (reply instanceof OutageError) {
      const slot = slotOf(connection, keys[0] as string);
      await new Promise((resolve) =>
        connection.scheduler.add(taskUnit(slot, 'remove', () => Promise.reject(reply), resolve)),
      );
    }
    connection.completeReply(call.reply, reply, bytes);
  }

  async #wait(call: Call, timeoutMs: number): Promise<Reply> {
    const { signal, gateway } = call.connection;
    if (signal.aborted) return new OutageError(false, CANCELLED_TEXT);
    const { promise: over, resolve: onOver } = Promise.withResolvers<void>();
    const waiter: Waiter = { call, attempts: Promise.resolve(), reply: undefined, onOver };
    const timer = timeoutMs > 0 ? this.#context.ports.timers.after(timeoutMs, () => end(waiter, NULL_ARRAY)) : null;
    const unlisten = onAbort(signal, () => end(waiter, new OutageError(false, CANCELLED_TEXT)));
    await this.#attempt(waiter, null);
    try {
      if (waiter.reply === undefined) for (const key of call.keys) this.#queueOf(key, call).waiters.add(waiter);
    } catch (error) {
      end(waiter, gateway.toReply(error));
    }
    call.connection.isBlocked = waiter.reply === undefined;
    call.connection.resume();
    await over;
    timer?.cancel();
    unlisten();
    for (const key of call.keys) this.#leave(key, waiter);
    await waiter.attempts;
    return waiter.reply as Reply;
  }

  /** Tries to pop, at first or because it is the waiter's turn in `served`. It never rejects. */
  async #attempt(waiter: Waiter, served: Queue | null): Promise<void> {
    if (waiter.reply !== undefined) return;
    const { call } = waiter;
    const { connection, command, keys, prefix } = call;
    const reservedOf = (key: string): number => {
      const queue = this.#queues.get(key);
      if (queue === undefined || queue === served) return 0;
      return queue.waiters.values().next().value === waiter ? 0 : queue.waiters.size;
    };
    const run = (overlay: Overlay): Reply => {
      if (connection.signal.aborted) return NULL_ARRAY;
      // As in Redis, a key that gets another type does not end a wait.
      const lists = served === null ? keys : keys.filter((key) => overlay.typeOf(key) === 'list');
      return popFirst(overlay, lists, prefix, reservedOf);
    };
    const reply = await new Promise<Outcome>((resolve) => {
      checkCall(call);
      connection.scheduler.add(unitOf({ ...call, command: { ...command, run } }, resolve));
    }).then(firstReplyOf, connection.gateway.toReply);
    if (reply === NULL_ARRAY) return;
    waiter.reply = reply;
    waiter.onOver();
  }

  #queueOf(key: string, { connection }: Call): Queue {
    const known = this.#queues.get(key);
    if (known !== undefined) return known;
    const [share, limit] = [this.#context.access.shareOf(connection.user), streamsMaxOf(this.#context)];
    if (!this.#shares.admits(share, 1, limit))
      throw new TooLargeError(
        `the BLPOP commands of a node may wait for ${limit} keys, and one user for seven eighths of what the others leave; wait for fewer, or use another node`,
        'too many keys are awaited',
      );
    this.#client ??= this.#clients.open(codec, `${this.#context.settings.address} (Redis)`);
    const watch = this.#client.watchFor(share, { key: bytesOf(key), values: false });
    const queue: Queue = { key, share, watch, waiters: new Set(), hasNews: false, isServing: false };
    this.#queues.set(key, queue);
    this.#shares.add(share, 1);
    const { toReply } = connection.gateway;
    this.#follow(queue, this.#client.timeoutMs).catch((error: unknown) => this.#close(queue, toReply(error)));
    return queue;
  }

  #leave(key: string, waiter: Waiter): void {
    const queue = this.#queues.get(key);
    if (queue?.waiters.delete(waiter) && queue.waiters.size === 0) this.#close(queue, NULL_ARRAY);
  }

  /** Removes a queue, and gives `reply` to any waiters that it still has. */
  #close(queue: Queue, reply: Reply): void {
    if (this.#queues.get(queue.key) !== queue) return;
    this.#queues.delete(queue.key);
    this.#shares.add(queue.share, -1);
    for (const waiter of queue.waiters) end(waiter, reply);
    queue.waiters.clear();
    void queue.watch.close();
  }

  /**
   * Serves a queue whenever its key is written. A watch reports an existing key at its start and after a reset, so no
   * push is missed. If it stays stale for `outageMs`, the waiters fail like any other command.
   */
  async #follow(queue: Queue, outageMs: number): Promise<void> {
    const onOutage = (): void => {
      const problem = `the partition of ${nameOf(queue)} has been unavailable for ${outageMs} ms; send BLPOP again`;
      this.#close(queue, new OutageError(false, bytesOfText(problem)));
    };
    let timer: TimerHandle | null = null;
    try {
      for await (const update of queue.watch) {
        timer?.cancel();
        timer = update.type === 'stale' ? this.#context.ports.timers.after(outageMs, onOutage) : null;
        if (update.type !== 'changes' || update.events.at(-1)?.type !== 'put') continue;
        queue.hasNews = true;
        if (!queue.isServing) void this.#serveQueue(queue);
      }
    } finally {
      timer?.cancel();
    }
  }

  /** Lets the oldest waiter try, and then twice as many in each round, until one of them finds the list empty. */
  async #serveQueue(queue: Queue): Promise<void> {
    queue.isServing = true;
    for (let count = 1; queue.hasNews && queue.waiters.size > 0;) {
      queue.hasNews = false;
      const round = [...queue.waiters.values().take(count)];
      for (const waiter of round) waiter.attempts = waiter.attempts.then(() => this.#attempt(waiter, queue));
      await Promise.all(round.map(({ attempts }) => attempts));
      const wasEmpty = round.some(({ reply }) => reply === undefined);
      queue.hasNews ||= !wasEmpty;
      count = wasEmpty ? 1 : Math.min(ROUND_MAX, 2 * count);
    }
    queue.isServing = false;
  }
}

function end(waiter: Waiter, reply: Reply): void {
  waiter.reply ??= reply;
  waiter.onOver();
}
