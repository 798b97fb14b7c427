import test from 'ava';
import * as v from 'valibot';
import { bytesField } from '../../src/documents/key-json.ts';
import { type DocumentOf, text, textOrBase64 } from '../../src/documents/schema.ts';

const member = v.object({ ...textOrBase64('name'), state: v.nullable(v.picklist(['up', 'down'])) });
const group = v.object({ title: text, members: v.array(member) });

test('textOrBase64() declares the fields that bytesField() writes for text and for binary data', (t) => {
  for (const bytes of [Buffer.from('é'), Buffer.of(0xff)]) {
    const document = { ...bytesField('name', bytes), state: null };
    t.deepEqual(v.parse(member, document), document);
  }
  t.false(v.is(member, { name64: 'é', state: null }));
});

// The type check verifies that `DocumentOf` accepts exactly the documents of a schema.
type Group = DocumentOf<typeof group>;
const members = [{ state: null }, { name: 'b', state: 'up' }] as const;
void ({ title: '', members } satisfies Group);
// @ts-expect-error: `title` is required.
void ({ members } satisfies Group);
// @ts-expect-error: `state` has only two values.
void ({ title: '', members: [{ state: 'gone' }] } satisfies Group);
// @ts-expect-error: an optional field is absent, and never undefined.
void ({ title: '', members: [{ name64: undefined, state: null }] } satisfies Group);
