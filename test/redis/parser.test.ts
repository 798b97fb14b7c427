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

test('the RESP parser returns the commands that were sent, however their bytes are split', (t) => {
  fc.assert(
    fc.property(commandLists, cutLists, (commands, cuts) => {
      t.deepEqual(parse(commands.map(encodeCommand).join(''), cuts), { commands, error: null });
    }),
  );
});

test('damaged RESP input yields the commands before the damage, and the same result for every split', (t) => {
  const damages = fc.record({ at: fc.nat(100), removed: fc.nat(3), added: fc.string({ unit: byte, maxLength: 3 }) });
  fc.assert(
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

test('the RESP parser rejects nesting, inline commands and invalid lengths as soon as it sees them', (t) => {
  for (const [text, problem] of [
    ['*1\r\n*', "expected '$', got '*'"],
    ['*0\r\nP', "expected '*', got 'P'"],
    ['*-', 'invalid multibulk length'],
    ['*1\r\n$-', 'invalid bulk length'],
    ['*00000000000', 'invalid multibulk length'],
    ['*100001\r\n', 'a command may have at most 100000 arguments'],
    ['*1\r\n$9999999999\r\n', 'a command may have at most 67239936 bytes'],
    ['*1\r\n$1\r\nab', 'a bulk string is longer than its declared length'],
  ] as const)
    t.deepEqual(parse(text), { commands: [], error: `ERR Protocol error: ${problem}` });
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
