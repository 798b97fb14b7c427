import test from 'ava';
import { componentsOf, type DocumentOf, PRIMITIVES, schemaOf } from '../../src/documents/schema.ts';

const SHAPES = {
  named: { name: 'text', 'note?': 'text' },
  state: ['up', 'down'],
  Member: { '...': 'named', state: 'state | null' },
  Group: { members: 'Member[]' },
} as const;

test('componentsOf() generates a JSON Schema for each named type, with $ref links between them', (t) => {
  const { text } = PRIMITIVES;
  const state = { oneOf: [{ enum: ['up', 'down'] }, { type: 'null' }] };
  const members = { type: 'array', items: { $ref: '#/components/schemas/Member' } };
  t.deepEqual(componentsOf(SHAPES), {
    Member: { type: 'object', required: ['name', 'state'], properties: { name: text, state, note: text } },
    Group: { type: 'object', required: ['members'], properties: { members } },
  });
});

test('schemaOf() throws on a reference to an unknown type name', (t) => {
  t.throws(() => schemaOf({ members: 'Membre[]' }, SHAPES), { message: 'the table has no shape named Membre' });
});

// The type check verifies that `DocumentOf` accepts exactly the documents of a shape.
type Group = DocumentOf<typeof SHAPES, 'Group'>;
void ({
  members: [
    { name: 'a', state: null },
    { name: 'b', state: 'up', note: '' },
  ],
} satisfies Group);
// @ts-expect-error: the included field `name` is required.
void ({ members: [{ state: 'up' }] } satisfies Group);
// @ts-expect-error: `state` has only two values.
void ({ members: [{ name: 'a', state: 'gone' }] } satisfies Group);
