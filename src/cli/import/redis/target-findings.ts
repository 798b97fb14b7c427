/** Judges the commands that keyval has, but restricts in some databases or without a node option. */
import type { Command } from '../../../redis/commands/command.ts';
import type { RedisOptions } from './options.ts';
import type { Finding } from './server-findings.ts';

export type Target = Pick<RedisOptions, 'targetDatabase' | 'allowsFlush' | 'splitsSlots'>;

/** Arguments with which every command that can take several keys has several. */
const SAMPLE_ARGUMENTS: readonly string[] = Array(6).fill('2');
/** The commands that `--redis-cross-slot split` never splits, and whose use prevents it from splitting a block. */
const UNSPLIT_IN_BLOCKS = /^(?:watch|eval)/;

/**
 * Returns the findings for those of the `used` commands that fail on the target, or fail for some keys. The statistics
 * of Redis have neither keys nor databases, so only a flush is certain to fail.
 */
export function checkRestrictions(used: readonly Command[], target: Target): Finding[] {
  const isDatabase0 = target.targetDatabase === 0;
  const splitsBlocks = target.splitsSlots && !used.some(({ name }) => UNSPLIT_IN_BLOCKS.test(name));
  return used.flatMap((command): Finding[] => {
    const name = command.name.toUpperCase();
    if (!target.allowsFlush && (name === 'FLUSHALL' || (name === 'FLUSHDB' && isDatabase0))) {
      const message = `${name} was called on this server, but keyval rejects it by default; use FLUSHDB in a database from 1 to 15, or pass --redis-flush to the nodes and to the dry run`;
      return [{ level: 'blocker', topic: 'commands', name, message }];
    }
    const needsOneTag = name === 'MULTI' ? !splitsBlocks : combinesKeys(command, target);
    if (!isDatabase0 || !needsOneTag) return [];
    const message = `${name} was called on this server, but in keyval's database 0 it fails with CROSSSLOT unless its keys share a {tag}; choose a database from 1 to 15 with --redis-database`;
    return [{ level: 'warning', topic: 'commands', name, message }];
  });
}

/** Returns true if a command can name several keys, and needs them in one slot (X6). */
function combinesKeys(command: Command, { splitsSlots }: Target): boolean {
  if (command.form === 'multi-key') return !command.isSplitByDefault && !splitsSlots;
  return command.form === 'data' && (command.keyIndexes?.([command.name, ...SAMPLE_ARGUMENTS]).length ?? 1) > 1;
}
