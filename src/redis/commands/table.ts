/** The table of all commands. */
import { AdmissionError, shortened } from '../errors.ts';
import type { ReplyError } from '../reply.ts';
import { optionOf } from './arguments.ts';
import { blockCommands } from './blocks.ts';
import { blpop } from './blpop.ts';
import { channelCommands } from './channels.ts';
import type { Args, Command } from './command.ts';
import { counterCommands } from './counters.ts';
import { databaseCommands } from './database.ts';
import { hashCommands } from './hashes.ts';
import { keyCommands } from './keys.ts';
import { limitCommand } from './limits.ts';
import { listCommands } from './lists.ts';
import { lockCommands } from './locks.ts';
import { scriptCommands } from './scripts.ts';
import { serverCommands } from './server.ts';
import { sessionCommands } from './session.ts';
import { setOperationCommands } from './set-operations.ts';
import { setCommands } from './sets.ts';
import { sortedSetCommands } from './sorted-sets.ts';
import { stringCommands } from './strings.ts';

const commands: Map<string, Command> = new Map();
for (const group of [
  stringCommands,
  counterCommands,
  keyCommands,
  hashCommands,
  listCommands,
  setCommands,
  sortedSetCommands,
  setOperationCommands,
  databaseCommands,
  blockCommands,
  [blpop],
  channelCommands,
  lockCommands,
  [limitCommand],
  sessionCommands,
  scriptCommands({ commandOf, missingFeatureOf }),
  serverCommands(commands),
])
  for (const command of group) commands.set(command.name, command);

/** The commands of the Redis features that keyval lacks, and what their errors say. Queue workers fail early (Y13). */
const MISSING_FEATURES: readonly (readonly [names: RegExp, problem: string])[] = [
  [
    /^b(?:rpop|rpoplpush|lmove|[lz]mpop|zpopmin|zpopmax)$/,
    'is no job queue, because a collection holds at most 1 MiB; BLPOP works and is the only blocking pop, but use another server for queues',
  ],
  [
    /^x(?:ack\w*|add|autoclaim|claim|del\w*|group|info|len|pending|range|read\w*|revrange|setid|trim)$/,
    'is no job queue and has no streams; use another server for them',
  ],
  [
    /^h(?:p?expire(?:at|time)?|persist|p?ttl|[gs]etex)$/,
    'has no TTLs for hash fields; use EXPIRE on the hash, or one key for each field',
  ],
  [/^sort(?:_ro)?$/, 'has no SORT; use a sorted set, or sort in the client'],
  [/^geo(?:add|dist|hash|pos|radius\w*|search\w*)$/, 'has no geospatial indexes'],
  [/^(?:function|fcall\w*)$/, 'has no functions; use EVAL'],
  [/^(?:[gs]etbit|bit\w+|pf\w+)$/, 'has no bitmaps or HyperLogLogs'],
  [/^sentinel$/, "has no Sentinel; use the client's standalone mode"],
];

/** Returns why keyval lacks a command, as the rest of a sentence that starts with "keyval". */
export function missingFeatureOf(name: string): string | undefined {
  return MISSING_FEATURES.find(([names]) => names.test(name))?.[1];
}

export function commandOf(name: string): Command | undefined {
  return commands.get(name) ?? commands.get(optionOf(name));
}

/** Returns Redis's error, on whose start clients fall back to older commands. */
export function unknownCommandError([name = '', ...args]: Args): ReplyError {
  const start = `ERR unknown command '${shortened(name)}'`;
  const missing = missingFeatureOf(optionOf(name));
  if (missing !== undefined) return new AdmissionError(`${start}: keyval ${missing}`);
  let listed = '';
  for (const argument of args)
    if (listed.length < 128) listed += `'${shortened(argument).slice(0, 128 - listed.length)}' `;
  return new AdmissionError(`${start}, with args beginning with: ${listed}`);
}
