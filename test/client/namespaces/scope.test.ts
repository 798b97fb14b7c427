/** Tests which schema a nested namespace gets, and what its errors reveal. */
import { inspect } from 'node:util';
import { z } from 'zod';
import { scenario } from '../../node/support/stored-cluster.ts';

const schema = z.object({ name: z.string() });
const INHERITED = { code: 'KV_USAGE', message: /inherits its schema, so pass another schema or schema: null/ };

scenario('a nested namespace inherits the schema, also if it repeats the codec', {}, async (t, { client: kv }) => {
  const custom = {
    encode: (value: unknown) => Buffer.from(JSON.stringify(value)),
    decode: (bytes: Uint8Array, start: number, end: number) => JSON.parse(`${Buffer.from(bytes.subarray(start, end))}`),
  };
  await kv.put('members/eu/old', '{}');
  for (const codec of ['json', custom] as const) {
    const members = kv.namespace('members/', { codec, schema });
    await t.throwsAsync(members.namespace('eu/', {}).get('old'), { message: /does not match the schema/ });
    await t.throwsAsync(members.namespace('eu/', { codec }).put('1', {}), INHERITED);
    await t.throwsAsync(members.namespace('eu/', { codec }).get('old'), INHERITED);
  }
  const flags = kv.namespace('flags/', { schema: z.enum(['on', 'off']) });
  await t.throwsAsync(flags.namespace('eu/', { codec: 'string' }).put('1', 'maybe'), INHERITED);
});

scenario('schema: null, another schema or a different codec replaces the inherited schema', {}, async (t, c) => {
  const members = c.client.namespace('members/', { codec: 'json', schema });
  t.is(await members.namespace<number>('a/', { schema: null }).incr('visits'), 1n);
  await members.namespace('b/', { codec: 'json', schema: null }).namespace('c/').put('1', 2);
  await members.namespace('d/', { schema: z.number() }).put('1', 3);
  await members.namespace('e/', { codec: 'string' }).put('1', 'text');
  t.deepEqual(await c.client.getMany(['members/b/c/1', 'members/d/1', 'members/e/1']), ['2', '3', 'text']);
});

scenario('an error omits the expectation of a union, in which ArkType quotes the stored value', {}, async (t, c) => {
  const validate = (value: unknown) => ({
    issues: [{ code: 'union', message: `was ${value}`, expected: `an email address or a UUID (was ${value})` }],
  });
  await c.client.put('contacts/1', 'swordfish');
  const contacts = c.client.namespace('contacts/', { schema: { '~standard': { version: 1, validate } } });
  const error = await t.throwsAsync(contacts.get('1'), { message: /invalid \(union\)/ });
  t.notRegex(inspect(error, { depth: 9 }), /swordfish/);
});
