/** X29: which commands the cursor takes, compared with the parser. */
import test from 'ava';
import { SUPERUSER } from '../../../src/node/access/access.ts';
import { User } from '../../../src/node/access/user.ts';
import { PlainCommands } from '../../../src/redis/bursts/plain-commands.ts';
import { CommandParser } from '../../../src/redis/parser.ts';
import { encodeCommand } from '../../../tools/resp-client.ts';
import fc from '../../helpers/fast-check.ts';

const cursor = new PlainCommands();
const bytesOf = (line: string): Buffer => Buffer.from(encodeCommand(line.split(' ')), 'latin1');

function* otherKeys(): Generator<string> {
  while (cursor.nextKey()) yield Buffer.from(cursor.key).toString('latin1', 0, cursor.keyLength);
}

/** Returns the key, value and TTL of the first command, or null if it is not plain. */
function scan(bytes: Buffer, user = SUPERUSER): unknown[] | null {
  const commands = cursor.reset(bytes, 0, 'db/', user);
  if (!commands.next()) return null;
  const key = Buffer.from(commands.key).toString('latin1', 0, commands.keyLength);
  const { name, valueStart, valueEnd, ttlMs } = commands;
  if (name === 'mget') return [[key, ...otherKeys()]];
  return name === 'get' ? [key] : [key, bytes.toString('latin1', valueStart, valueEnd), ttlMs];
}

test('GET and the forms of SET with a relative TTL are plain, in any letter case', (t) => {
  const lines = ['gEt k', 'SET k ', 'set k v Ex 2', 'SET k v PX 30', 'SETEX k 999999999 v', 'PSETEX k 5 v'];
  t.deepEqual(
    lines.map((line) => scan(bytesOf(line))),
    [
      ['db/k'],
      ['db/k', '', 0],
      ['db/k', 'v', 2000],
      ['db/k', 'v', 30],
      ['db/k', 'v', 999_999_999_000],
      ['db/k', 'v', 5],
    ],
  );
});

test('an MGET of up to 256 keys is plain, and the cursor visits each key', (t) => {
  for (const length of [1, 2, 4, 9, 10, 100, 256, 257]) {
    const keys = Array.from({ length }, (_, at) => `k${at}`);
    t.deepEqual(scan(bytesOf(`mGet ${keys.join(' ')}`)), length > 256 ? null : [keys.map((key) => `db/${key}`)]);
  }
  for (const line of ['MGET', 'MGET a ', 'SET k v EX 1 NX']) t.is(scan(bytesOf(line)), null, line);
});

test('options, invalid times, empty or long keys, and values that may be collections are not plain', (t) => {
  const times = ['0', '01', '-1', '1.5', '', '1000000000', 'GET'].map((time) => `SET k v EX ${time}`);
  const others = ['GET ', `GET ${'k'.repeat(1025)}`, 'GET a b', 'DEL k', 'SET k v NX', 'SET k v EXAT 5', 'SET k \xff'];
  for (const line of [...times, ...others]) t.is(scan(bytesOf(line)), null, line);
});

test("a command is plain only with the user's permission for the prefixed key", (t) => {
  const user = new User('app', { read: ['db/r'], write: ['db/w'], lock: [], admin: [] });
  const isPlain = (line: string): boolean => scan(bytesOf(line), user) !== null;
  t.deepEqual(['GET r', 'SET w v', 'GET w', 'SET r v'].map(isPlain), [true, true, false, false]);
  t.deepEqual(['MGET r r2', 'MGET r w', 'MGET w r'].map(isPlain), [true, false, false]);
});

test('after any damage, the cursor takes only what the parser reads as the same command', async (t) => {
  const line = fc.constantFrom(
    'GET key',
    'MGET a b',
    `MGET${' k'.repeat(11)}`,
    'SET key value',
    'SET key value PX 10',
    'SETEX key 10 value',
  );
  const byte = fc.constantFrom(...Buffer.from('*$\r\n0123459gG '));
  const property = fc.property(line, fc.nat(), byte, fc.nat(2), (text, at, replacement, cut) => {
    const intact = bytesOf(text);
    intact[at % intact.length] = replacement;
    const bytes = intact.subarray(0, intact.length - cut);
    const [key, value] = scan(bytes) ?? [];
    if (key === undefined) return;
    const parser = new CommandParser();
    const args = parser.next(bytes) ?? [];
    t.is(cursor.end, parser.offset);
    const keys = args.slice(1).map((name) => `db/${name}`);
    if (Array.isArray(key)) t.deepEqual(key, keys);
    else t.deepEqual([key, value], [keys[0], args[args.length === 4 ? 3 : 2]]);
  });
  await fc.assert(property, { numRuns: 2000 });
});
