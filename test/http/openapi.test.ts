import test from 'ava';
import { description } from '../helpers/http.ts';

const { schemas } = description.components;

test('the schema of an operation describes the JSON before its conversion, and allows unknown fields', (t) => {
  const digits = { type: 'string', pattern: '^[0-9]+$' };
  const ttlMs = { oneOf: [digits, { type: 'number', exclusiveMinimum: 0 }, { type: 'null' }] };
  t.deepEqual(
    schemas.Operation.oneOf.find(({ required }: { required: string[] }) => required.includes('expire64')),
    {
      type: 'object',
      required: ['expire64', 'ttlMs'],
      properties: { expire64: { type: 'string', contentEncoding: 'base64' }, ttlMs },
    },
  );
});

test('the schema of a transaction is a bounded list of operations, alone or in an object', (t) => {
  const operations = { type: 'array', minItems: 1, maxItems: 8192, items: { $ref: '#/components/schemas/Operation' } };
  t.deepEqual(schemas.Transaction, {
    oneOf: [operations, { type: 'object', required: ['operations'], properties: { operations } }],
  });
});

test('every reference in the OpenAPI document names one of its components', (t) => {
  for (const [, reference = ''] of JSON.stringify(description).matchAll(/"\$ref":"#\/([^"]+)"/g))
    t.truthy(
      reference.split('/').reduce((part, name) => part?.[name], description),
      reference,
    );
});
