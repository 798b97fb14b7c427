/** The commands that read and write string values. */
import { arityError, syntaxError, WrongTypeError } from '../errors.ts';
import { KEEP_TTL, NO_TTL, type Overlay } from '../execution/overlay.ts';
import { REDIS_STRING_BYTES_MAX } from '../parser.ts';
import { OK, ReplyError } from '../reply.ts';
import { EX, EXAT, integerOf, optionOf, PX, PXAT, type TimeForm, ttlOf } from './arguments.ts';
import { type Args, type Command, type DataCommand, type Effect, READ, READ_WRITE, WRITE } from './command.ts';

const TIME_FORMS: ReadonlyMap<string, TimeForm> = new Map(Object.entries({ ex: EX, px: PX, exat: EXAT, pxat: PXAT }));

/** The options of SET and GETEX. */
interface Options {
  condition: 'nx' | 'xx' | null;
  returnsValue: boolean;
  /** The name of the option that concerns the TTL, or the empty string. */
  ttlOption: string;
  /** The argument of `ttlOption`. */
  time: string;
}

function optionsOf(args: Args, isSet: boolean): Options {
  const options: Options = { condition: null, returnsValue: false, ttlOption: '', time: '' };
  for (let at = isSet ? 3 : 2; at < args.length; at += 1) {
    const name = optionOf(args[at]);
    const hasTime = TIME_FORMS.has(name) && at + 1 < args.length;
    const isTtlOption = hasTime || name === (isSet ? 'keepttl' : 'persist');
    if (isSet && (name === 'nx' || name === 'xx') && (options.condition ?? name) === name) options.condition = name;
    else if (isSet && name === 'get') options.returnsValue = true;
    else if (isTtlOption && (options.ttlOption || name) === name) options.ttlOption = name;
    else throw syntaxError();
    if (hasTime) options.time = args[++at] as string;
  }
  return options;
}

/** Returns the TTL that the options give, `NO_TTL` or `KEEP_TTL`, or null for a time that has passed. */
function ttlIn({ ttlOption, time }: Options, command: string, unixMs: number): number | null {
  const form = TIME_FORMS.get(ttlOption);
  if (form === undefined) return ttlOption === 'keepttl' ? KEEP_TTL : NO_TTL;
  const ttlMs = ttlOf(command, time, form, unixMs, true);
  return ttlMs > 0 ? ttlMs : null;
}

/** Returns the effect of SET or GETEX, which delete the key if their expiry time has passed. */
function effectOfOptions(args: Args, now: { readonly unixMs: number }): Effect {
  for (let at = 2; at < args.length - 1; at += 1) {
    const form = TIME_FORMS.get(optionOf(args[at]));
    if (form?.isAbsolute && Number(args[at + 1]) * form.unitMs <= now.unixMs) return 'delete';
  }
  return 'write';
}

export const get: DataCommand = {
  form: 'data',
  name: 'get',
  arity: 2,
  rights: READ,
  effect: 'read',
  waveRole: 'plain',
  run: (overlay, args) => overlay.get(args[1] as string),
  send: (keys, args, call) => keys.get(args[1] as string, call),
};

function nullIfWrongType(error: unknown): null {
  if (error instanceof WrongTypeError) return null;
  throw error;
}

/** Reads one key of an MGET, which treats a collection as absent. */
const getIfString: DataCommand = {
  ...get,
  run: (overlay, [, key = '']) => (overlay.typeOf(key) === 'string' ? overlay.get(key) : null),
  send: (keys, [, key = ''], call) => keys.get(key, call).catch(nullIfWrongType),
};

const set: DataCommand = {
  form: 'data',
  name: 'set',
  arity: -3,
  effect: effectOfOptions,
  waveRole: 'replace',
  hasRequest: (args) => !args.some((argument, at) => at > 2 && /^(xx|get|keepttl)$/i.test(argument)),
  rights: (args) =>
    args.length > 3 && args.some((argument, at) => at > 2 && optionOf(argument) === 'get') ? READ_WRITE : WRITE,
  run(overlay, args) {
    const [, key = '', value = ''] = args;
    const options = optionsOf(args, true);
    const ttlMs = ttlIn(options, 'set', overlay.unixMs);
    const reply = options.returnsValue ? overlay.get(key) : OK;
    if (options.condition !== null && overlay.has(key) === (options.condition === 'nx'))
      return options.returnsValue ? reply : null;
    if (ttlMs === null) overlay.delete(key);
    else overlay.set(key, value, ttlMs, TIME_FORMS.get(options.ttlOption)?.isAbsolute);
    return reply;
  },
  send(keys, args) {
    const [, key = '', value = ''] = args;
    if (args.length === 3) return keys.put(key, value, NO_TTL);
    const options = optionsOf(args, true);
    const ttlMs = ttlIn(options, 'set', keys.unixMs);
    if (ttlMs === null || ttlMs === KEEP_TTL || options.returnsValue || options.condition === 'xx') return undefined;
    if (options.condition === null) return keys.put(key, value, ttlMs);
    return keys.create(key, value, ttlMs).then((isCreated) => (isCreated ? OK : null));
  },
};

function setWithTtl(name: string, form: TimeForm): DataCommand {
  return {
    form: 'data',
    name,
    arity: 4,
    rights: WRITE,
    effect: 'write',
    waveRole: 'replace',
    run(overlay, [, key = '', time = '', value = '']) {
      overlay.set(key, value, ttlOf(name, time, form, overlay.unixMs, true));
      return OK;
    },
    send: (keys, [, key = '', time = '', value = '']) =>
      keys.put(key, value, ttlOf(name, time, form, keys.unixMs, true)),
  };
}

/** Returns the keys and values of MSET or MSETNX. */
function pairsOf(command: string, args: Args): [string, string][] {
  if (args.length % 2 === 0) throw arityError(command);
  return Array.from({ length: (args.length - 1) / 2 }, (_, at) => [
    args[2 * at + 1] as string,
    args[2 * at + 2] as string,
  ]);
}

function createAll(overlay: Overlay, pairs: readonly (readonly [string, string])[]): number {
  if (pairs.some(([key]) => overlay.has(key))) return 0;
  for (const [key, value] of pairs) overlay.set(key, value, NO_TTL);
  return 1;
}

function offsetsOf([, , start = '', end = '']: Args): [bigint, bigint] {
  return [integerOf(start), integerOf(end)];
}

/** Returns the part of `value` between inclusive offsets. Negative offsets count from the end. */
function rangeOf([start, end]: [bigint, bigint], value: string | null): string {
  if (value === null || (start < 0 && end < 0 && start > end)) return '';
  const offsetOf = (offset: bigint): number => Math.max(0, Number(offset) + (offset < 0 ? value.length : 0));
  return value.slice(offsetOf(start), offsetOf(end) + 1);
}

function setRange(overlay: Overlay, [, key = '', start = '', part = '']: Args): number {
  const offset = Number(integerOf(start));
  if (offset < 0) throw new ReplyError('ERR offset is out of range');
  const size = overlay.sizeOf(key) ?? 0;
  if (part === '') return size;
  if (offset + part.length > REDIS_STRING_BYTES_MAX)
    throw new ReplyError('ERR string exceeds maximum allowed size (proto-max-bulk-len)');
  overlay.requireFit(key, offset + part.length);
  const value = overlay.get(key) ?? '';
  const changed = value.slice(0, offset).padEnd(offset, '\0') + part + value.slice(offset + part.length);
  overlay.set(key, changed, KEEP_TTL);
  return changed.length;
}

export const stringCommands: readonly Command[] = [
  get,
  set,
  setWithTtl('setex', EX),
  setWithTtl('psetex', PX),
  {
    form: 'data',
    name: 'setnx',
    arity: 3,
    rights: WRITE,
    effect: 'write',
    waveRole: 'plain',
    run: (overlay, args) => createAll(overlay, pairsOf('setnx', args)),
    send: (keys, [, key = '', value = '']) => keys.create(key, value, NO_TTL).then(Number),
  },
  {
    form: 'data',
    name: 'getset',
    arity: 3,
    rights: READ_WRITE,
    effect: 'write',
    returnsValues: true,
    run: (overlay, args, call) => set.run(overlay, [...args, 'get'], call),
  },
  {
    form: 'data',
    name: 'getdel',
    arity: 2,
    rights: READ_WRITE,
    effect: 'delete',
    isPlainDelete: true,
    returnsValues: true,
    run(overlay, [, key = '']) {
      const value = overlay.get(key);
      overlay.delete(key);
      return value;
    },
  },
  {
    form: 'data',
    name: 'getex',
    arity: -2,
    rights: READ_WRITE,
    effect: effectOfOptions,
    returnsValues: true,
    run(overlay, args) {
      const options = optionsOf(args, false);
      const value = overlay.get(args[1] as string);
      if (value === null || options.ttlOption === '') return value;
      const ttlMs = ttlIn(options, 'getex', overlay.unixMs);
      if (ttlMs === null) overlay.delete(args[1] as string);
      else overlay.expire(args[1] as string, ttlMs, TIME_FORMS.get(options.ttlOption)?.isAbsolute);
      return value;
    },
  },
  {
    form: 'data',
    name: 'append',
    arity: 3,
    rights: READ_WRITE,
    effect: 'write',
    run(overlay, [, key = '', suffix = '']) {
      const value = (overlay.get(key) ?? '') + suffix;
      overlay.set(key, value, KEEP_TTL);
      return value.length;
    },
  },
  {
    form: 'data',
    name: 'getrange',
    arity: 4,
    rights: READ,
    effect: 'read',
    run: (overlay, args) => rangeOf(offsetsOf(args), overlay.get(args[1] as string)),
    send: async (keys, args, call) => rangeOf(offsetsOf(args), await keys.get(args[1] as string, call)),
  },
  { form: 'data', name: 'setrange', arity: 4, rights: READ_WRITE, effect: 'write', run: setRange },
  {
    form: 'data',
    name: 'strlen',
    arity: 2,
    rights: READ,
    effect: 'read',
    ignoresValues: true,
    run: (overlay, [, key = '']) => overlay.sizeOf(key) ?? 0,
    send: (keys, [, key = '']) => keys.readHeader(key).then((header) => header.sizeOf(key) ?? 0),
  },
  {
    form: 'multi-key',
    name: 'mget',
    arity: -2,
    isSplitByDefault: true,
    part: getIfString,
    split: (args) => args.slice(1).map((key) => ['get', key]),
    merge: (replies) => replies,
  },
  {
    form: 'multi-key',
    name: 'mset',
    arity: -3,
    isSplitByDefault: false,
    part: set,
    split: (args) => pairsOf('mset', args).map((pair) => ['set', ...pair]),
    merge: () => OK,
  },
  {
    form: 'data',
    name: 'msetnx',
    arity: -3,
    rights: WRITE,
    effect: 'write',
    keyIndexes: (args) => [...args.keys()].filter((at) => at % 2 === 1),
    run: (overlay, args) => createAll(overlay, pairsOf('msetnx', args)),
  },
];
