/** The commands of sets, except those that combine several. */
import { syntaxError } from '../errors.ts';
import type { Overlay } from '../execution/overlay.ts';
import { type Reply, ReplySet } from '../reply.ts';
import { tryInteger } from './arguments.ts';
import { collectionCommand, drawIndexes, popCommand, randomCommand, scanCommand } from './collections.ts';
import { type Args, type Call, type Command, WRITE } from './command.ts';
import { countOf, moveCommand, readCommand, removeCommand } from './elements.ts';

/** Sorts a set of up to 512 integers numerically, as Redis does (set-max-intset-entries). Applications rely on it. */
function inRedisOrder(members: string[]): string[] {
  if (members.length > 512 || members.some((member) => tryInteger(member) === null)) return members;
  return members.toSorted((one, other) => Number(one) - Number(other) || Number(BigInt(one) - BigInt(other)));
}

function add(overlay: Overlay, key: string, members: Args): number {
  const set = overlay.open(key, 'set');
  const added = set.put(members.map((member) => ({ member })));
  if (added > 0) overlay.save(key, set);
  return added;
}

function move(overlay: Overlay, [, source = '', target = '', member = '']: Args): Reply {
  const set = overlay.open(source, 'set');
  if (set.length === 0 || source === target) return Number(set.has(member));
  // The target's type is checked even if the member is missing.
  overlay.open(target, 'set');
  if (set.remove([member]) === 0) return 0;
  overlay.save(source, set);
  add(overlay, target, [member]);
  return 1;
}

function popRandom(overlay: Overlay, [, key = '', countText, extra]: Args, call: Call): Reply {
  if (extra !== undefined) throw syntaxError();
  const count = countOf(countText ?? '1');
  const set = overlay.open(key, 'set');
  const indexes = drawIndexes(set, count, call);
  const members = indexes.map((index) => set.memberAt(index));
  set.removeAt(indexes);
  if (members.length > 0) overlay.save(key, set);
  return countText === undefined ? (members[0] ?? null) : new ReplySet(members);
}

export const setCommands: readonly Command[] = [
  collectionCommand('sadd', -3, WRITE, 'write', (overlay, args) => add(overlay, args[1] as string, args.slice(2))),
  readCommand('scard', 2, 'set', (set) => set.length),
  readCommand('smembers', 2, 'set', (set) => new ReplySet(inRedisOrder(set.members()))),
  readCommand('sismember', 3, 'set', (set, [member = '']) => Number(set.has(member))),
  readCommand('smismember', -3, 'set', (set, members) => members.map((member) => Number(set.has(member)))),
  scanCommand('sscan', 'set'),
  randomCommand('srandmember', 'set'),
  removeCommand('srem', 'set'),
  popCommand('spop', -2, popRandom),
  moveCommand('smove', 4, move),
];
