/**
 * Collects the commands for single partitions on the Raft leader while an earlier entry is being committed, and combines
 * them into few log entries (H26). Each entry makes a new version of the cluster map, which costs every member a pass
 * over all partitions.
 */
import type { Command, PartitionCommand } from '../../cluster/commands.ts';

/** The maximum number of commands in one entry. It bounds the entry's size and the time that a member takes to apply it. */
const BATCH_COMMANDS_MAX = 1024;

export class CommandQueue {
  readonly #commands: Map<number, PartitionCommand> = new Map();

  get size(): number {
    return this.#commands.size;
  }

  /** Queues a command. Of several commands for one version of a partition, only the first could take effect (R1). */
  add(command: PartitionCommand): void {
    const queued = this.#commands.get(command.partition);
    if (queued === undefined || queued.version < command.version) this.#commands.set(command.partition, command);
  }

  /** Empties the queue and returns the entries to append. */
  take(): Command[] {
    const commands = [...this.#commands.values()];
    this.#commands.clear();
    if (commands.length <= 1) return commands;
    const batches: Command[] = [];
    for (let at = 0; at < commands.length; at += BATCH_COMMANDS_MAX)
      batches.push({ kind: 'batch', commands: commands.slice(at, at + BATCH_COMMANDS_MAX) });
    return batches;
  }
}
