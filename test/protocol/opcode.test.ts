import test from 'ava';
import * as opcodes from '../../src/protocol/opcode.ts';

const { opcodeName } = opcodes;
const named = Object.entries(opcodes).flatMap(([letters, opcode]): [string, number][] =>
  typeof opcode === 'number' ? [[letters, opcode]] : [],
);

test("an opcode's value is its four ASCII letters read as a big-endian number", (t) => {
  for (const [letters, opcode] of named) t.is(Buffer.from(letters, 'latin1').readInt32BE(), opcode | 0, letters);
});

test('no two opcodes are the same', (t) => {
  t.is(new Set(named.map(([, opcode]) => opcode)).size, named.length);
});

test('opcodeName returns the four letters of a known opcode', (t) => {
  for (const [letters, opcode] of named) t.is(opcodeName(opcode), letters);
});

test('opcodeName returns hexadecimal for an opcode that is not four uppercase letters', (t) => {
  t.is(opcodeName(0), '0x00000000');
  t.is(opcodeName(-1), '0xffffffff');
  t.is(opcodeName(0x0a474554), '0x0a474554');
  t.is(opcodeName(Buffer.from('getk').readUInt32BE()), '0x6765746b');
});
