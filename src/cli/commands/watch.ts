/** `keyval watch` prints the existing keys of a key or prefix, and then their changes. */
import type { WatchEvent, WatchOptions, WatchUpdate } from '../../client/watch/updates.ts';
import { watchUpdateToJson } from '../../documents/watch-json.ts';
import { usage } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { followUntilSignal } from '../shared/follow.ts';
import { keyOf, keyOptions, prefixInsteadOf } from '../shared/key.ts';
import { documentText, type Format, oneLine } from '../shared/output.ts';
import { print } from '../shared/streams.ts';
import type { Values } from '../shared/values.ts';

type Update = WatchUpdate<Uint8Array>;

export const watch: Command = {
  name: 'watch',
  operands: ['KEY'],
  optionalOperands: 1,
  summary: 'print a key, or the keys with a prefix, and then every change',
  details: [
    'Prints one line per event, with tabs between the fields: "put KEY VALUE" or "delete KEY CAUSE". Keys and values are escaped as in keyval scan. A value above 64 KiB is omitted; read it with keyval get.',
    '"reset REASON" means that you must drop your state, because the existing keys follow. "synced" means that your state is complete and live, and "stale" that a partition is unavailable until the next "synced".',
    '--output ndjson prints one object per update, with revisions and a cursor for --after. The command runs until it is interrupted, unless you pass --once or --exit-after.',
  ].join('\n\n'),
  options: {
    ...keyOptions,
    prefix: valueOption("watch all keys that start with this prefix, instead of KEY; '' matches every key"),
    after: valueOption('resume after the update with this cursor, from --output ndjson'),
    'keys-only': flag('omit the values'),
    once: flag('exit at the first "synced"'),
    'exit-after': valueOption('exit after at least this many changes; existing keys do not count'),
  },
  examples: [
    ['keyval watch deploy/state', 'follow one key'],
    ['keyval watch --prefix svc/api/', 'see services register and disappear'],
    ['keyval watch deploy/state --exit-after 1', 'wait for the next change'],
    ['keyval watch --prefix cfg/ --after "$CURSOR" --once --output ndjson', 'print the changes since an earlier run'],
  ],
  run({ operands: [operand], values, format }) {
    const options = { ...rangeOf(operand, values), after: values.text('after'), values: !values.flag('keys-only') };
    const changesMax = changesMaxOf(values);
    return followUntilSignal(values, (client, signal) =>
      printUpdates(client.watch({ ...options, signal }), format, changesMax),
    );
  },
};

function rangeOf(operand: string | undefined, values: Values): WatchOptions {
  const prefix = prefixInsteadOf('watch', 'KEY', operand, values);
  return prefix === null ? { key: keyOf(operand as string, values) } : { prefix };
}

/** Returns the number of changes after which the command exits: 0 for `--once`, and Infinity by default. */
function changesMaxOf(values: Values): number {
  const changes = values.integerInRange('exit-after', 1);
  if (!values.flag('once')) return changes ?? Number.POSITIVE_INFINITY;
  if (changes !== undefined) throw usage('--once cannot be combined with --exit-after');
  return 0;
}

/**
 * Prints each update before it requests the next, so a slow reader slows down the watch. It returns only after a whole
 * update, and never between a reset and `synced`, so the last cursor that it printed can be resumed.
 */
async function printUpdates(updates: AsyncIterable<Update>, format: Format, changesMax: number): Promise<void> {
  let changes = 0;
  let isComplete = changesMax > 0;
  for await (const update of updates) {
    await print(format === 'table' ? updateText(update) : `${documentText(format, watchUpdateToJson(update))}\n`);
    changes += countChanges(update);
    if (update.type === 'reset' || update.type === 'synced') isComplete = update.type === 'synced';
    if (isComplete && changes >= changesMax) return;
  }
}

/** A reset after the start counts as one change, because it replaces changes that the watch has missed. */
function countChanges(update: Update): number {
  if (update.type === 'changes') return update.events.filter(({ cause }) => cause !== 'list').length;
  return update.type === 'reset' && update.reason !== 'start' ? 1 : 0;
}

function updateText(update: Update): string {
  if (update.type === 'changes') return update.events.map(eventText).join('');
  return update.type === 'reset' ? `reset\t${update.reason}\n` : `${update.type}\n`;
}

function eventText({ type, keyBytes, value, cause }: WatchEvent<Uint8Array>): string {
  if (type === 'delete') return `delete\t${oneLine(keyBytes)}\t${cause}\n`;
  return `put\t${oneLine(keyBytes)}${value === null ? '' : `\t${oneLine(value)}`}\n`;
}
