/** The commands of hashes. */
import type { Element } from '../../base/packed.ts';
import { arityError } from '../errors.ts';
import type { Collection } from '../execution/collection.ts';
import type { Overlay } from '../execution/overlay.ts';
import { OK, type Reply, ReplyError, ReplyMap } from '../reply.ts';
import { integerOf, tryInteger } from './arguments.ts';
import { collectionCommand, pairOf, randomCommand, requireReplyFits, scanCommand } from './collections.ts';
import { type Args, type Command, type Effect, READ_WRITE, WRITE } from './command.ts';
import { addIntegers } from './counters.ts';
import { readCommand, removeCommand } from './elements.ts';
import { addDecimals, isFiniteDecimal } from './long-double.ts';

/** Sets fields, and returns how many are new. As in Redis, writing a field's current value also aborts a WATCH. */
function setFields(overlay: Overlay, name: string, args: Args): number {
  if (args.length % 2 === 1) throw arityError(name);
  const elements: Element[] = [];
  for (let at = 2; at < args.length; at += 2)
    elements.push({ member: args[at] as string, value: args[at + 1] as string });
  const hash = overlay.open(args[1] as string, 'hash');
  const added = hash.put(elements);
  overlay.save(args[1] as string, hash);
  return added;
}

function getFields(hash: Collection, fields: Args): Reply {
  let bytes = 0;
  return fields.map((field) => {
    const value = hash.get(field)?.value ?? null;
    bytes += value?.length ?? 0;
    requireReplyFits(0, bytes);
    return value;
  });
}

/** Classifies a negative increment as a removal, because decrementing its counter releases a reentrant lock (X8). */
function effectOfIncrement(args: Args): Effect {
  return args[3]?.startsWith('-') ? 'remove' : 'write';
}

function updateField<T extends string | bigint>(
  overlay: Overlay,
  [, key = '', member = '']: Args,
  update: (value: string) => T,
): T {
  const hash = overlay.open(key, 'hash');
  const result = update(hash.get(member)?.value ?? '0');
  hash.put([{ member, value: `${result}` }]);
  overlay.save(key, hash);
  return result;
}

function incrementInteger(overlay: Overlay, args: Args): Reply {
  const amount = integerOf(args[3] as string);
  return updateField(overlay, args, (value) => {
    const current = tryInteger(value);
    if (current === null) throw new ReplyError('ERR hash value is not an integer');
    return addIntegers(current, amount);
  });
}

function incrementFloat(overlay: Overlay, args: Args): Reply {
  const amount = args[3] as string;
  if (!isFiniteDecimal(amount)) throw new ReplyError('ERR value is NaN or Infinity');
  return updateField(overlay, args, (value) =>
    addDecimals(value, amount, () => new ReplyError('ERR hash value is not a float')),
  );
}

export const hashCommands: readonly Command[] = [
  readCommand('hget', 3, 'hash', (hash, [field = '']) => hash.get(field)?.value ?? null),
  readCommand('hmget', -3, 'hash', getFields),
  readCommand('hexists', 3, 'hash', (hash, [field = '']) => Number(hash.has(field))),
  readCommand('hstrlen', 3, 'hash', (hash, [field = '']) => hash.get(field)?.value?.length ?? 0),
  readCommand('hlen', 2, 'hash', (hash) => hash.length),
  readCommand('hkeys', 2, 'hash', (hash) => hash.members()),
  readCommand('hvals', 2, 'hash', (hash) => hash.elements().map(({ value = '' }) => value)),
  readCommand('hgetall', 2, 'hash', (hash) => new ReplyMap(hash.elements().map(pairOf))),
  scanCommand('hscan', 'hash'),
  randomCommand('hrandfield', 'hash', 'withvalues'),
  collectionCommand('hset', -4, WRITE, 'write', (overlay, args) => setFields(overlay, 'hset', args)),
  collectionCommand('hmset', -4, WRITE, 'write', (overlay, args) => {
    setFields(overlay, 'hmset', args);
    return OK;
  }),
  collectionCommand('hsetnx', 4, WRITE, 'write', (overlay, args) =>
    overlay.open(args[1] as string, 'hash').has(args[2] as string) ? 0 : setFields(overlay, 'hsetnx', args),
  ),
  removeCommand('hdel', 'hash'),
  collectionCommand('hincrby', 4, READ_WRITE, effectOfIncrement, incrementInteger),
  { ...collectionCommand('hincrbyfloat', 4, READ_WRITE, effectOfIncrement, incrementFloat), isSlow: true },
];
