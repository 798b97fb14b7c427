/** Counts Redis commands and their keys for `keyval top`. */
import type { Sample } from '../node/connection/traffic-sampler.ts';
import type { TopKind } from '../protocol/top-facts.ts';
import { type Args, type Call, type Command, mayWrite } from './commands/command.ts';
import type { Connection } from './connection.ts';

const CONNECTION_COMMANDS: Readonly<Record<string, TopKind>> = { 'kv.lock': 'locks', scan: 'reads', keys: 'reads' };

/** The undeclared keys that have been counted for each call of a script, which can run several times (Y11). */
const countedKeys: WeakMap<Call, Set<string>> = new WeakMap();

export function kindOfCommand(command: Command): TopKind {
  if (mayWrite(command)) return 'writes';
  return command.form === 'connection' ? (CONNECTION_COMMANDS[command.name] ?? 'other') : 'reads';
}

/** Counts a key that a script uses without declaring it, as if it were declared. */
export function sampleUndeclared(script: Call, key: string): void {
  const sample = script.connection.gateway.sampler.current;
  if (sample === null) return;
  const counted = countedKeys.get(script) ?? new Set();
  if (!counted.has(key)) sample.countKey(kindOfCommand(script.command), key);
  countedKeys.set(script, counted.add(key));
}

/** Counts a command. The keys of a data command are counted later, when its calls are created. */
export function sampleCommand(sample: Sample, connection: Connection, command: Command | undefined, args: Args): void {
  if (!connection.isLoggedIn) return;
  const kind = command === undefined ? 'other' : kindOfCommand(command);
  sample.countRequest(kind, 'redis', connection, connection.user, connection.name);
  if (kind === 'locks' && args.length > 1) sample.countKey(kind, connection.prefix + args[1]);
}
