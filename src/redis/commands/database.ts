/** The commands that walk a database: SCAN, KEYS, RANDOMKEY, DBSIZE, FLUSHDB and FLUSHALL. They are not atomic. */
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import type { Connection } from '../connection.ts';
import type { Position } from '../cursors.ts';
import { syntaxError, TooLargeError } from '../errors.ts';
import { Glob } from '../glob.ts';
import type { Walk } from '../listings.ts';
import { Encoded, encodeReply, OK, type Reply, ReplyError } from '../reply.ts';
import { integerOf, optionOf } from './arguments.ts';
import type { Args, ConnectionCommand } from './command.ts';

const DEFAULT_COUNT = 10;
const KEYS_REPLY_BYTES_MAX: number = 32 * 1024 * 1024;

export function scanOptionsOf(args: Args): { pattern: string; count: number; type: string | null } {
  let [pattern, count] = ['*', DEFAULT_COUNT];
  let type: string | null = null;
  for (let at = 2; at < args.length; at += 2) {
    const [option, value] = [optionOf(args[at]), args[at + 1]];
    if (value === undefined) throw syntaxError();
    if (option === 'match') pattern = value;
    else if (option === 'count') count = Number(integerOf(value));
    else if (option === 'type') type = optionOf(value);
    else throw syntaxError();
    if (count < 1) throw syntaxError();
  }
  return { pattern, count, type };
}

/** Returns the walk over the keys that can match. The user needs `read` for the pattern's literal prefix. */
function listingOf(connection: Connection, { prefix }: Glob): Walk {
  return { connection, right: 'read', prefix: (connection.prefix + prefix).slice(0, KEY_BYTES_MAX) };
}

async function positionOf({ gateway, user }: Connection, cursor: string): Promise<Position | null> {
  if (Number(cursor) === 0) return null;
  const position = await gateway.cursors.find(user.name, cursor);
  if (position !== null) return position;
  throw new ReplyError(
    `ERR invalid cursor ${cursor}: it has expired, belongs to another user, or its node is down; scan again from 0`,
  );
}

async function scan(connection: Connection, args: Args): Promise<Reply> {
  const { listings, cursors } = connection.gateway;
  const cursor = args[1] as string;
  if (!/^\d{1,20}$/.test(cursor)) throw new ReplyError('ERR invalid cursor');
  const { pattern, count, type } = scanOptionsOf(args);
  const glob = new Glob(pattern);
  const walk = listingOf(connection, glob);
  return listings.run(walk, async () => {
    const start = await positionOf(connection, cursor);
    const { keys, next } = await listings.page(walk, start, count);
    const names = await listings.matching(walk, glob, keys);
    const matches = type === null ? names : await listings.ofType(walk, type, names);
    return [next === null ? '0' : cursors.issue(connection.user.name, next), matches];
  });
}

/** Encodes the reply batch by batch, so that a long one does not block the event loop. */
function keys(connection: Connection, args: Args): Promise<Reply> {
  const { listings } = connection.gateway;
  const glob = new Glob(args[1] as string);
  const walk = listingOf(connection, glob);
  return listings.run(walk, async () => {
    let [items, count] = ['', 0];
    try {
      for await (const batch of listings.all(walk)) {
        const matches = await listings.matching(walk, glob, batch);
        const encoded = matches.map((key) => encodeReply(key, 2)).join('');
        if (items.length + encoded.length > KEYS_REPLY_BYTES_MAX)
          throw new TooLargeError(`the reply of KEYS would exceed ${KEYS_REPLY_BYTES_MAX} bytes; use SCAN`);
        items += encoded;
        count += matches.length;
        connection.hold(encoded.length);
      }
    } finally {
      connection.hold(-items.length);
    }
    const reply = `*${count}\r\n${items}`;
    return new Encoded(reply, reply);
  });
}

function countKeys(connection: Connection): Promise<Reply> {
  const { listings } = connection.gateway;
  const walk: Walk = { connection, right: 'read', prefix: connection.prefix };
  return listings.run(walk, async () => {
    let count = 0;
    for await (const batch of listings.all(walk)) count += batch.length;
    return count;
  });
}

async function randomKey(connection: Connection): Promise<Reply> {
  const { listings } = connection.gateway;
  const walk: Walk = { connection, right: 'read', prefix: connection.prefix };
  return (await listings.run(walk, () => listings.randomKey(walk)))?.slice(walk.prefix.length) ?? null;
}

/** ASYNC is accepted, but the reply still waits, because the deletions could otherwise remove later writes. */
async function flush(connection: Connection, args: Args): Promise<Reply> {
  const { listings, settings } = connection.gateway;
  if (args.length > 2 || !['sync', 'async'].includes(optionOf(args[1] ?? 'sync'))) throw syntaxError();
  const spansDatabases = optionOf(args[0]) === 'flushall';
  const prefix = spansDatabases ? '' : connection.prefix;
  if (prefix === '' && !settings.allowsFlush)
    throw new ReplyError(
      `ERR ${optionOf(args[0]).toUpperCase()} is disabled, because it would also delete other applications' keys, including their SET NX locks; use FLUSHDB in a database from 1 to 15, or start the nodes with --redis-flush to allow it`,
    );
  const walk: Walk = { connection, right: 'write', prefix, spansDatabases };
  await listings.run(walk, () => listings.deleteAll(walk));
  return OK;
}

function walking(name: string, arity: number, serve: ConnectionCommand['serve']): ConnectionCommand {
  return { form: 'connection', name, arity, isBarrier: true, usesDatabase: true, serve };
}

export const databaseCommands: readonly ConnectionCommand[] = [
  walking('scan', -2, scan),
  walking('keys', 2, keys),
  walking('randomkey', 1, randomKey),
  walking('dbsize', 1, countKeys),
  walking('flushdb', -1, flush),
  walking('flushall', -1, flush),
];
