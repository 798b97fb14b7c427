/** The commands that delete, copy, rename and inspect keys, and those that read and change their TTLs. */
import { DATABASE_PREFIXES } from '../../base/redis-databases.ts';
import { shortened, syntaxError, unknownSubcommandError } from '../errors.ts';
import { NO_TTL, type Overlay } from '../execution/overlay.ts';
import { OK, type Reply, ReplyError, Status } from '../reply.ts';
import { EX, EXAT, integerOf, optionOf, PX, PXAT, type TimeForm, ttlOf } from './arguments.ts';
import { type Args, type Command, type DataCommand, type MultiKeyCommand, READ, READ_WRITE, WRITE } from './command.ts';
import { helpOf } from './server.ts';

/** Defines a command that reports on a key from its TTL, which is null if the key does not exist. */
function inspection(
  name: string,
  needsTtl: boolean,
  replyOf: (ttlMs: number | null, unixMs: number) => Reply,
): DataCommand {
  return {
    form: 'data',
    name,
    arity: 2,
    rights: READ,
    effect: 'read',
    ignoresValues: true,
    waveRole: 'plain',
    run(overlay, [, key = '']) {
      if (!overlay.has(key)) return replyOf(null, overlay.unixMs);
      return replyOf(needsTtl ? overlay.ttlOf(key) : NO_TTL, overlay.unixMs);
    },
    send: (keys, [, key = '']) =>
      keys.outline(key).then((found) => replyOf(found && (found.ttlMs ?? NO_TTL), keys.unixMs)),
  };
}

function ttlReading(name: string, { unitMs, isAbsolute }: TimeForm): DataCommand {
  return inspection(name, true, (ttlMs, unixMs) => {
    if (ttlMs === null) return -2;
    return ttlMs === NO_TTL ? -1 : Math.round((isAbsolute ? Math.floor(unixMs) + ttlMs : ttlMs) / unitMs);
  });
}

/** Defines a command that counts the keys for which `part` replies with 1. */
function counting(name: string, part: DataCommand): MultiKeyCommand {
  return {
    form: 'multi-key',
    name,
    arity: -2,
    isSplitByDefault: true,
    part,
    split: (args) => args.slice(1).map((key) => [name, key]),
    merge: (replies) => replies.filter((reply) => reply === 1).length,
  };
}

const existence: DataCommand = {
  ...inspection('exists', false, (ttlMs) => (ttlMs === null ? 0 : 1)),
  run: (overlay, [, key = '']) => Number(overlay.counts(key)),
};

const deletion: DataCommand = {
  form: 'data',
  name: 'del',
  arity: 2,
  rights: WRITE,
  effect: 'delete',
  isPlainDelete: true,
  waveRole: 'plain',
  run: (overlay, [, key = '']) => Number(overlay.delete(key)),
  send: (keys, [, key = '']) => keys.delete(key),
};

/** Returns the conditions of an EXPIRE command in lower case. */
function conditionsOf(args: Args): Set<string> {
  const invalid = args.slice(3).find((argument) => !['nx', 'xx', 'gt', 'lt'].includes(optionOf(argument)));
  if (invalid !== undefined) throw new ReplyError(`ERR Unsupported option ${shortened(invalid)}`);
  const conditions = new Set(args.slice(3).map(optionOf));
  if (conditions.has('nx') && conditions.size > 1)
    throw new ReplyError('ERR NX and XX, GT or LT options at the same time are not compatible');
  if (conditions.has('gt') && conditions.has('lt'))
    throw new ReplyError('ERR GT and LT options at the same time are not compatible');
  return conditions;
}

function isMet(condition: string, currentMs: number, ttlMs: number): boolean {
  if (currentMs === NO_TTL) return condition === 'nx' || condition === 'lt';
  return condition === 'xx' || (condition === 'gt' && ttlMs > currentMs) || (condition === 'lt' && ttlMs < currentMs);
}

function expiry(name: string, form: TimeForm): DataCommand {
  return {
    form: 'data',
    name,
    arity: -3,
    rights: WRITE,
    effect: (args, { unixMs }) => (Number(args[2]) * form.unitMs > (form.isAbsolute ? unixMs : 0) ? 'write' : 'delete'),
    waveRole: 'plain',
    hasRequest: (args) => args.length === 3,
    run(overlay, args) {
      const [key, conditions] = [args[1] as string, conditionsOf(args)];
      const ttlMs = ttlOf(name, args[2] as string, form, overlay.unixMs, false);
      if (!overlay.has(key) || [...conditions].some((one) => !isMet(one, overlay.ttlOf(key), ttlMs))) return 0;
      if (ttlMs > 0) overlay.expire(key, ttlMs, form.isAbsolute);
      else overlay.delete(key);
      return 1;
    },
    send(keys, args) {
      if (args.length > 3) return undefined;
      const ttlMs = ttlOf(name, args[2] as string, form, keys.unixMs, false);
      return ttlMs > 0 ? keys.expire(args[1] as string, ttlMs) : keys.delete(args[1] as string);
    },
  };
}

/** Renames a key and returns true, unless the target is the same key or must not be replaced. */
function rename(overlay: Overlay, [, source = '', target = '']: Args, replaces: boolean): boolean {
  if (!overlay.has(source)) throw new ReplyError('ERR no such key');
  if (source === target || (!replaces && overlay.has(target))) return false;
  overlay.copy(source, target);
  return overlay.delete(source);
}

const renaming = {
  form: 'data',
  arity: 3,
  rights: READ_WRITE,
  effect: 'delete',
  keyIndexes: () => [1, 2],
} as const;

/** Returns the prefix of the database that COPY's last DB option names, if it is valid. */
function targetPrefixOf(args: Args): string | undefined {
  const at = args.findLastIndex((argument) => optionOf(argument) === 'db');
  return at > 2 ? DATABASE_PREFIXES.find((_, database) => `${database}` === args[at + 1]) : undefined;
}

const copy: DataCommand = {
  ...renaming,
  name: 'copy',
  arity: -3,
  effect: 'write',
  rightsOfKey: (at) => (at === 0 ? READ : WRITE),
  withPrefixes: (args, prefix) => args.with(1, prefix + args[1]).with(2, (targetPrefixOf(args) ?? prefix) + args[2]),
  run(overlay, [, source = '', target = '', ...options]) {
    let replaces = false;
    for (let at = 0; at < options.length; at += 1) {
      const option = optionOf(options[at]);
      if (option === 'replace') replaces = true;
      else if (option !== 'db' || ++at === options.length) throw syntaxError();
      else if (DATABASE_PREFIXES[Number(integerOf(options[at] as string))] === undefined)
        throw new ReplyError('ERR DB index is out of range');
    }
    if (source === target) throw new ReplyError('ERR source and destination objects are the same');
    if (!overlay.has(source) || (!replaces && overlay.has(target))) return 0;
    overlay.copy(source, target);
    return 1;
  },
};

/** MEMORY USAGE counts the bytes of the key and its stored value on one replica. */
const memory: DataCommand = {
  form: 'data',
  name: 'memory',
  arity: -2,
  subcommands: { usage: -3, help: 2 },
  rights: READ,
  effect: 'read',
  ignoresValues: true,
  keyIndexes([, subcommand = '']) {
    if (optionOf(subcommand) === 'help') return [];
    if (optionOf(subcommand) !== 'usage') throw unknownSubcommandError('memory', subcommand);
    return [2];
  },
  run(overlay, args, { keys: [key] }) {
    if (key === undefined) return helpOf('MEMORY', ['USAGE <key> [SAMPLES <count>]']);
    for (let at = 3; at < args.length; at += 2)
      if (optionOf(args[at]) !== 'samples' || integerOf(args[at + 1] ?? '-1') < 0) throw syntaxError();
    return overlay.has(key) ? key.length + overlay.storedSizeOf(key) : null;
  },
};

export const keyCommands: readonly Command[] = [
  counting('del', deletion),
  counting('unlink', deletion),
  counting('exists', existence),
  counting('touch', existence),
  {
    ...existence,
    name: 'type',
    waveRole: undefined,
    run: (overlay, [, key = '']) => new Status(overlay.typeOf(key) ?? 'none'),
    send: (keys, [, key = '']) => keys.readHeader(key).then((header) => new Status(header.typeOf(key) ?? 'none')),
  },
  copy,
  memory,
  ttlReading('ttl', EX),
  ttlReading('pttl', PX),
  ttlReading('expiretime', EXAT),
  ttlReading('pexpiretime', PXAT),
  expiry('expire', EX),
  expiry('pexpire', PX),
  expiry('expireat', EXAT),
  expiry('pexpireat', PXAT),
  {
    form: 'data',
    name: 'persist',
    arity: 2,
    rights: WRITE,
    effect: 'write',
    run(overlay, [, key = '']) {
      if (!overlay.has(key) || overlay.ttlOf(key) === NO_TTL) return 0;
      overlay.expire(key, NO_TTL);
      return 1;
    },
  },
  {
    ...renaming,
    name: 'rename',
    run(overlay, args) {
      rename(overlay, args, true);
      return OK;
    },
  },
  { ...renaming, name: 'renamenx', run: (overlay, args) => Number(rename(overlay, args, false)) },
];
