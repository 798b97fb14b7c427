/**
 * Pushes the routing table to clients that route requests themselves, whenever routing changes. Pushes are sent in
 * small batches, starting with the clients that may be waiting for a new primary. A client that is still queued when
 * the table changes again receives only the newest table.
 *
 * If the cluster map changes without affecting routing, the table is pushed only to clients whose requests were
 * rejected, because a retry may now succeed.
 */
import { encodeTable, haveSameRoutes, type RoutingTable } from '../../protocol/hello-codec.ts';
import { TABL } from '../../protocol/opcode.ts';
import type { Connection } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';

/** The number of clients that receive the routing table in one batch. A batch takes 1–2 ms, mostly in system calls. */
export const TABLES_AT_A_TIME = 64;
/** The pause between batches of pushes to idle clients. It leaves more than half of the node's time for other work. */
export const PAUSE_MS = 2;
/**
 * Clients that sent data within this time receive a new routing table first, because they may be waiting for a failed
 * primary. Detecting a failure takes much less time than this.
 */
export const ACTIVE_MS = 5000;

export class TablePushes {
  readonly #context: NodeContext;
  readonly #connections: Iterable<Connection>;
  /** The routing table as of the last call to `endOfTurn`. */
  #table: RoutingTable;
  readonly #active: Set<Connection> = new Set();
  readonly #idle: Set<Connection> = new Set();
  /** The clients whose push is postponed because they have not read the previous routing table yet. */
  readonly #slow: Set<Connection> = new Set();
  #isActiveScheduled = false;
  #isIdleScheduled = false;

  constructor(context: NodeContext, connections: Iterable<Connection>) {
    this.#context = context;
    this.#connections = connections;
    this.#table = context.table;
  }

  /** Starts pushing the routing table if it has changed. Call it at the end of each event-loop turn. */
  endOfTurn(): void {
    const table = this.#context.table;
    if (table === this.#table) return;
    const hasNewRoutes = table.self !== this.#table.self || !haveSameRoutes(table, this.#table);
    this.#table = table;
    for (const connection of this.#connections) {
      if (connection.routes && (hasNewRoutes || connection.turnedAway)) this.#add(connection);
    }
    const left = this.#pushBatch(this.#active, TABLES_AT_A_TIME);
    if (!this.#isIdleScheduled) this.#pushBatch(this.#idle, left);
    this.#scheduleBatches();
  }

  #add(connection: Connection): void {
    const mayWait = connection.turnedAway || this.#context.nowMs - connection.heardAtMs < ACTIVE_MS;
    if (!mayWait) return void this.#idle.add(connection);
    this.#idle.delete(connection);
    this.#active.add(connection);
  }

  /** Requeues the slow clients, which may have read the previous routing table by now. Call it periodically. */
  tick(): void {
    if (this.#slow.size === 0) return;
    for (const connection of this.#slow) this.#idle.add(connection);
    this.#slow.clear();
    this.#scheduleBatches();
  }

  #scheduleBatches(): void {
    const { timers } = this.#context.ports;
    if (this.#active.size > 0 && !this.#isActiveScheduled) {
      this.#isActiveScheduled = true;
      timers.atTurnEnd(() => {
        this.#isActiveScheduled = false;
        this.#pushBatch(this.#active, TABLES_AT_A_TIME);
        this.#scheduleBatches();
      });
    }
    if (this.#idle.size > 0 && !this.#isIdleScheduled) {
      this.#isIdleScheduled = true;
      timers.after(PAUSE_MS, () => {
        this.#isIdleScheduled = false;
        if (this.#active.size === 0) this.#pushBatch(this.#idle, TABLES_AT_A_TIME);
        this.#scheduleBatches();
      });
    }
  }

  /** Pushes the routing table to up to `most` clients from `due`. Returns the unused part of that budget. */
  #pushBatch(due: Set<Connection>, limit: number): number {
    let left = limit;
    for (const connection of due) {
      if (left === 0) break;
      due.delete(connection);
      if (connection.closed) continue;
      if (connection.tableUntaken) this.#slow.add(connection);
      else this.#write(connection);
      left -= 1;
    }
    return left;
  }

  #write(connection: Connection): void {
    connection.turnedAway = false;
    connection.tableUntaken = true;
    connection.frames.begin(TABL, 0);
    encodeTable(connection.frames, this.#table);
    connection.frames.end();
  }
}
