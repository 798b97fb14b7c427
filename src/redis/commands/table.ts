/** The table of all commands. */
import { shortened } from '../errors.ts';
import { ReplyError } from '../reply.ts';
import { optionOf } from './arguments.ts';
import { blockCommands } from './blocks.ts';
import { blpop } from './blpop.ts';
import { channelCommands } from './channels.ts';
import type { Args, Command } from './command.ts';
import { counterCommands } from './counters.ts';
import { databaseCommands } from './database.ts';
import { hashCommands } from './hashes.ts';
import { keyCommands } from './keys.ts';
import { lockCommands } from './locks.ts';
import { scriptCommands } from './scripts.ts';
import { serverCommands } from './server.ts';
import { sessionCommands } from './session.ts';
import { stringCommands } from './strings.ts';

const commands: Map<string, Command> = new Map();
for (const group of [
  stringCommands,
  counterCommands,
  keyCommands,
  hashCommands,
  databaseCommands,
  blockCommands,
  [blpop],
  channelCommands,
  lockCommands,
  sessionCommands,
  scriptCommands({ commandOf, unknownCommandError }),
  serverCommands(commands),
])
  for (const command of group) commands.set(command.name, command);

/** The commands of the Redis features that keyval does not have, by the name of the feature. */
const MISSING_FEATURES: Readonly<Record<string, RegExp>> = {
  hashes:
    /^h(?:del|exists|p?expire\w*|get\w*|incrby\w*|keys|len|m[gs]et|persist|p?ttl|randfield|scan|set\w*|strlen|vals)$/,
  lists: /^(?:b?[lr]pop\w*|[lr]pushx?|b?lm(?:ove|pop)|l(?:index|insert|len|pos|range|rem|set|trim))$/,
  sets: /^s(?:add|card|diff\w*|inter\w*|m?ismember|members|move|pop|randmember|rem|scan|union\w*)$/,
  'sorted sets': /^(?:b?z\w+|geo\w+)$/,
  streams: /^x(?:ack|add|autoclaim|claim|del|group|info|len|pending|range|read\w*|revrange|setid|trim)$/,
  functions: /^(?:function|fcall\w*)$/,
  'bitmaps or HyperLogLogs': /^(?:[gs]etbit|bit\w+|pf\w+)$/,
  Sentinel: /^sentinel$/,
};

export function commandOf(name: string): Command | undefined {
  return commands.get(name) ?? commands.get(optionOf(name));
}

/** Returns Redis's error, on whose start clients fall back to older commands. */
export function unknownCommandError([name = '', ...args]: Args): ReplyError {
  const start = `ERR unknown command '${shortened(name)}'`;
  const missing = Object.entries(MISSING_FEATURES).find(([, names]) => names.test(optionOf(name)));
  if (missing !== undefined) return new ReplyError(`${start}: keyval has no ${missing[0]}; it stores only strings`);
  let listed = '';
  for (const argument of args)
    if (listed.length < 128) listed += `'${shortened(argument).slice(0, 128 - listed.length)}' `;
  return new ReplyError(`${start}, with args beginning with: ${listed}`);
}
