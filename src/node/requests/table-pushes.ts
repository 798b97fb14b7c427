/**
 * Pushes the routing table to clients that route requests themselves, whenever routing changes. Pushes are sent in
 * small batches, starting with the clients that may be waiting for a new primary. A client that is still queued when
 * the table changes again receives only the newest table.
 *
 * If the cluster map changes without affecting routing, the table is pushed only to clients whose requests were
 * rejected, because a retry may now succeed.
 */
import { encodeTable, type RoutingTable } from '../../protocol/hello-codec.ts';
import { TABL } from '../../protocol/opcode.ts';
import type { Connection } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';
import { routeAlike } from './routing-table.ts';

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
  readonly #waiting: Set<Connection> = new Set();
  readonly #resting: Set<Connection> = new Set();
  /** The clients whose push is postponed because they have not read the previous routing table yet. */
  readonly #slow: Set<Connection> = new Set();
  #isTellingWaiting = false;
  #isTellingResting = false;

  constructor(context: NodeContext, connections: Iterable<Connection>) {
    this.#context = context;
    this.#connections = connections;
    this.#table = context.table;
  }

  /** Starts pushing the routing table if it has changed. Call it at the end of each event-loop turn. */
  endOfTurn(): void {
    const table = this.#context.table;
    if (table === this.#table) return;
    const isNews = !routeAlike(table, this.#table);
    this.#table = table;
    for (const connection of this.#connections) {
      if (connection.routes && (isNews || connection.turnedAway)) this.#add(connection);
    }
    const left = this.#tell(this.#waiting, TABLES_AT_A_TIME);
    if (!this.#isTellingResting) this.#tell(this.#resting, left);
    this.#goOn();
  }

  #add(connection: Connection): void {
    const mayWait = connection.turnedAway || this.#context.nowMs - connection.heardAtMs < ACTIVE_MS;
    if (!mayWait) return void this.#resting.add(connection);
    this.#resting.delete(connection);
    this.#waiting.add(connection);
  }

  /** Requeues the slow clients, which may have read the previous routing table by now. Call it periodically. */
  tick(): void {
    if (this.#slow.size === 0) return;
    for (const connection of this.#slow) this.#resting.add(connection);
    this.#slow.clear();
    this.#goOn();
  }

  #goOn(): void {
    const { timers } = this.#context.ports;
    if (this.#waiting.size > 0 && !this.#isTellingWaiting) {
      this.#isTellingWaiting = true;
      timers.atTurnEnd(() => {
        this.#isTellingWaiting = false;
        this.#tell(this.#waiting, TABLES_AT_A_TIME);
        this.#goOn();
      });
    }
    if (this.#resting.size > 0 && !this.#isTellingResting) {
      this.#isTellingResting = true;
      timers.after(PAUSE_MS, () => {
        this.#isTellingResting = false;
        if (this.#waiting.size === 0) this.#tell(this.#resting, TABLES_AT_A_TIME);
        this.#goOn();
      });
    }
  }

  /** Pushes the routing table to up to `most` clients from `due`. Returns the unused part of that budget. */
  #tell(due: Set<Connection>, most: number): number {
    let left = most;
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
