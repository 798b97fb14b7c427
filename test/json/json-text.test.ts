/** `JsonDocument` accepts the same documents as `JSON.parse`, and reports the line and column of each error. */
import test from 'ava';
import { JsonDocument, JsonSyntaxError } from '../../src/json/json-text.ts';
import fc from '../helpers/fast-check.ts';

function mistake(text: string): string {
  try {
    new JsonDocument(text);
    return 'none';
  } catch (error) {
    if (!(error instanceof JsonSyntaxError)) throw error;
    return `${error.position.line}:${error.position.column}: ${error.message}`;
  }
}

test('JsonDocument parses any valid document to the same value as JSON.parse', async (t) => {
  await fc.assert(
    fc.property(fc.json(), fc.constantFrom(0, 1, 2), (text, indent) => {
      const pretty = JSON.stringify(JSON.parse(text), null, indent);
      t.deepEqual(new JsonDocument(pretty).value, JSON.parse(pretty));
    }),
  );
});

/** Generates valid documents in which one character was then replaced or removed. */
const damaged = fc
  .tuple(fc.json({ maxDepth: 2 }), fc.nat(), fc.constantFrom('', '"', '\\', ',', '}', ']', '0', 'x', '\n', '-', '.'))
  .map(([text, at, sign]) => `${text.slice(0, at % text.length)}${sign}${text.slice((at % text.length) + 1)}`);

test('JsonDocument and JSON.parse reject the same corrupted documents, apart from duplicate properties', async (t) => {
  await fc.assert(
    fc.property(damaged, (text) => {
      let accepted = true;
      try {
        JSON.parse(text);
      } catch {
        accepted = false;
      }
      const said = mistake(text);
      if (said.includes('duplicate property')) return;
      t.notRegex(said, /invalid JSON/);
      t.is(said === 'none', accepted, `${JSON.stringify(text)}: ${said}`);
    }),
    { numRuns: 2000 },
  );
});

const cases: readonly (readonly [string, string])[] = [
  ['', '1:1: expected a value'],
  ['{"a": 1,\n  "b" 2}', '2:7: expected a colon after the property name'],
  ['{"a": 1\n  "b": 2}', '2:3: expected a comma'],
  ['{"a": 1,\n}', '2:1: JSON does not allow a trailing comma'],
  ['{"a": [1, ]}', '1:11: JSON does not allow a trailing comma'],
  ['{a: 1}', '1:2: unexpected text; strings and property names need double quotes'],
  ["{'a': 1}", '1:2: unexpected text; strings and property names need double quotes'],
  ['{"a": yes}', '1:7: unexpected text; strings and property names need double quotes'],
  ['{"a": 1 // one\n}', '1:9: JSON does not allow comments'],
  ['{"a": "b\n"}', '1:7: the string has no closing quote'],
  ['{"a": "\\x"}', '1:7: the string has an invalid escape sequence'],
  ['{"a": "\t"}', '1:7: the string contains a control character; write it as an escape sequence'],
  ['{"a": 1, "a": 2}', '1:10: duplicate property "a"'],
  ['{"a": 1} {', '1:10: unexpected text after the end of the document'],
  ['{"a": 01}', '1:8: expected a comma'],
  ['{"a": [1', '1:9: expected a closing ]'],
  ['[}'.repeat(100_000), '1:2: expected a value'],
  ['['.repeat(1000), '1:66: nested more than 64 levels deep'],
];
for (const [text, expected] of cases) {
  test(`parsing ${JSON.stringify(text.slice(0, 30))} fails with the position and message "${expected}"`, (t) => {
    t.is(mistake(text), expected);
  });
}

test('positionOf returns the line and column of the value at a path, or of its nearest existing parent', (t) => {
  const document = new JsonDocument('\n{"a": 1,\n  "b": [true, {"c": "x"}]}');
  const places = ([[], ['a'], ['b'], ['b', 1], ['b', 1, 'c']] as const).map((path) => document.positionOf(path));
  t.deepEqual(
    places.map(({ line, column }) => [line, column]),
    [
      [2, 1],
      [2, 7],
      [3, 8],
      [3, 15],
      [3, 21],
    ],
  );
  t.deepEqual(document.positionOf(['b', 9, 'c']), { line: 3, column: 8 }, 'of what is not there: the nearest that is');
});

test('a property named __proto__ is parsed as an ordinary property', (t) => {
  const { value } = new JsonDocument('{"__proto__": 1}');
  t.deepEqual(Object.keys(value as object), ['__proto__']);
});
