/**
 * Logs the partitions for which this node became or stopped being primary. Changes within one event-loop turn share a
 * log line, because one node failure moves many partitions.
 */
import type { Log } from '../../base/ports.ts';

/** The maximum number of partitions listed in one log line. */
const PARTITIONS_SHOWN = 16;

export class RoleLog {
  readonly #begun: number[] = [];
  readonly #ended: number[] = [];

  began(partition: number): void {
    this.#begun.push(partition);
  }

  ended(partition: number): void {
    this.#ended.push(partition);
  }

  /**
   * Logs the role changes collected in this event-loop turn. `clusterMap` is the version of the cluster map that caused
   * them.
   */
  write(log: Log, clusterMap: number): void {
    if (this.#begun.length > 0) writeLine(log, 'primary of partitions', this.#begun.splice(0), clusterMap);
    if (this.#ended.length > 0) writeLine(log, 'no longer primary of partitions', this.#ended.splice(0), clusterMap);
  }
}

function writeLine(log: Log, event: string, all: readonly number[], book: number): void {
  const shown = all.slice(0, PARTITIONS_SHOWN).join(' ');
  const partitions = all.length > PARTITIONS_SHOWN ? `${shown} …` : shown;
  log.write('info', event, { count: all.length, partitions, book });
}
