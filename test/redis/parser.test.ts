import test from 'ava';
import { parseChunks } from '../../tools/fuzz/targets/resp.ts';
import { encodeCommand } from '../../tools/resp-client.ts';
import fc from '../helpers/fast-check.ts';

const byte = fc.oneof(fc.constantFrom(...'*$\r\n019-'), fc.nat(255).map(String.fromCharCode));
const commandLists = fc.array(fc.array(fc.string({ unit: byte }), { minLength: 1, maxLength: 4 }), { maxLength: 4 });
const cutLists = fc.array(fc.nat(200));

function parse(text: string, cuts: readonly number[] = []): ReturnType<typeof parseChunks> {
  const offsets = [0, ...cuts.toSorted((one, other) => one - other)];
  return parseChunks(offsets.map((start, at) => Buffer.from(text.slice(start, offsets[at + 1]), 'latin1')));
}

test('the RESP parser returns the commands that were sent, however their bytes are split', async (t) => {
  await fc.assert(
    fc.property(commandLists, cutLists, (commands, cuts) => {
      t.deepEqual(parse(commands.map(encodeCommand).join(''), cuts), { commands, error: null });
    }),
  );
});

test('damaged RESP input yields the commands before the damage, and the same result for every split', async (t) => {
  const damages = fc.record({ at: fc.nat(100), removed: fc.nat(3), added: fc.string({ unit: byte, maxLength: 3 }) });
  await fc.assert(
    fc.property(commandLists, damages, cutLists, (commands, { at, removed, added }, cuts) => {
      const text = commands.map(encodeCommand).join('');
      const damaged = text.slice(0, at) + added + text.slice(at + removed);
      const intact = commands.filter(
        (_, index) =>
          commands
            .slice(0, index + 1)
            .map(encodeCommand)
            .join('').length <= at,
      );
      t.deepEqual(parse(damaged, cuts), parse(damaged));
      t.deepEqual(parse(damaged).commands.slice(0, intact.length), intact);
    }),
    { numRuns: 300 },
  );
});

test('the RESP parser rejects nesting, invalid lengths and invalid lines as soon as it sees them', (t) => {
  for (const [text, problem] of [
    ['*1\r\n*', "expected '$', got '*'"],
    ...['a "b', 'a "b"c', "a 'b\\'", 'a "b\\"', "a 'b''c'"].map(
      (line) => [`${line}\n`, 'unbalanced quotes in request'] as const,
    ),
    ...['del /k HTTP/1.1', 'DEL http://a/ HTTP/1.1', 'PRI * HTTP/2.0', 'Host: a'].map(
      (line) => [`${line}\r\nPING\r\n`, 'expected a Redis command, got a line of an HTTP request'] as const,
    ),
    ['a\0\n', 'an inline command contains a zero byte; write it as "\\x00"'],
    ['a'.repeat(65_537), 'too big inline request'],
    ['*-', 'invalid multibulk length'],
    ['*1\r\n$-', 'invalid bulk length'],
    ['*00000000000', 'invalid multibulk length'],
    ['*9999999999\r\n', 'a command may have at most 100000 arguments'],
    ['*1\r\n$9999999999\r\n', 'a command may have at most 67239936 bytes'],
    ['*1\r\n$1\r\nab', 'a bulk string is longer than its declared length'],
  ] as const)
    t.deepEqual(parse(text), { commands: [], error: `ERR Protocol error: ${problem}` });
  for (const text of ['*100001\r\n', '*1\r\n$99999999\r\n'])
    t.regex(`${parse(text).error}`, /^TOOLARGE a command may have at most/);
});

test('the RESP parser returns arguments of several megabytes intact, however they are split', (t) => {
  const value = Array.from({ length: 400_000 }, (_, at) => `\xff${at}`).join('');
  const command = ['MSET', 'a', value, 'b', value.slice(7), 'c', ''];
  const text = encodeCommand(command);
  for (const step of [65_521, 1_500_000]) {
    const cuts = Array.from({ length: text.length / step }, (_, at) => (at + 1) * step);
    t.true(parse(text, cuts).commands[0]?.join(' ') === command.join(' '));
  }
});

test('the parser unquotes inline commands between RESP commands, however their bytes are split', async (t) => {
  const quoted = String.raw`"a b" "" x"\x41\xfF\xg\n\"\\" 'it\'s \n"' \n`;
  const text = `\r\n \t\nping\n${encodeCommand(['GET', 'a b'])} ${quoted}\t\xa0 \r\nSET version HTTP/1.1\r\nincomplete`;
  const commands = [
    ['ping'],
    ['GET', 'a b'],
    ['a b', '', 'xA\xffxg\n"\\', `it's \\n"`, '\\n', '\xa0'],
    ['SET', 'version', 'HTTP/1.1'],
  ];
  await fc.assert(fc.property(cutLists, (cuts) => void t.deepEqual(parse(text, cuts), { commands, error: null })));
});
