/** Tests the warnings about schemas that silently change data. */
import test from 'ava';
import { z } from 'zod';
import { jsonCodec } from '../../../src/client/input/codecs.ts';
import { Scope } from '../../../src/client/namespaces/scope.ts';
import { scenario } from '../../node/support/stored-cluster.ts';

/** Reads each value through a new namespace of one client, and returns the warnings. */
async function warningsOf(schema: z.ZodType, values: unknown[]): Promise<string> {
  const warnings: string[] = [];
  const root = new Scope('', jsonCodec, null, ({ message }) => warnings.push(message));
  for (const value of values) await root.within('', { schema }).decode('k', jsonCodec.encode(value));
  await new Promise(setImmediate);
  return warnings.join('\n');
}

test('a schema that drops a nested field causes one warning, also if it is asynchronous', async (t) => {
  const schema = z.object({ items: z.array(z.object({ id: z.int() })) });
  const value = { items: [{ id: 1 }, { id: 2, note: '' }] };
  for (const variant of [schema, schema.refine(async () => true)])
    t.regex(await warningsOf(variant, [value, value]), /^the schema drops the field 'items\.\*\.note' .*$/);
});

test('a generated default causes one warning, even if consecutive reads get the same time', async (t) => {
  let reads = 0;
  const schema = z.object({ id: z.int(), at: z.date().default(() => new Date(Math.floor(reads++ / 10))) });
  const values = Array.from({ length: 40 }, (_, id) => ({ id }));
  t.regex(await warningsOf(schema, values), /^the schema generates the field 'at' .*$/);
});

test('constant defaults and computed fields cause no warning, and one extra validation per field', async (t) => {
  let validations = 0;
  const schema = z
    .looseObject({ at: z.coerce.date(), tags: z.array(z.string()).default(['new']) })
    .refine(() => ++validations);
  const values = Array.from({ length: 10 }, (_, at) => ({ at, extra: true }));
  t.deepEqual([await warningsOf(schema, values), validations], ['', 11]);
});

scenario('the client emits the warning when a transaction reads a field that its schema drops', {}, async (t, c) => {
  const codes: string[] = [];
  c.client.on('warning', ({ code }) => codes.push(code));
  await c.client.put('user/1', '{"plan":"paid"}');
  await c.client.namespace('user/', { codec: 'json', schema: z.object({}) }).transaction((tx) => tx.get('1'));
  t.deepEqual(codes, ['KV_USAGE']);
});
