/** Bulk operations report invalid arguments as usage errors. */
import test from 'ava';
import { KeyvalError } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';

// biome-ignore lint/suspicious/noExplicitAny: programs without types pass anything
const wrong = (value: unknown): any => value;

test('load() rejects input that is neither well-formed text nor bytes', async (t) => {
  const node = await readyNode(t);
  await using kv = await connect([node.address]);
  for (const chunk of [null, undefined, 5, [{ key: 'a', value: 'b' }], { key: 'a' }]) {
    const error = await t.throwsAsync<KeyvalError>(kv.load(wrong(chunk)), { instanceOf: KeyvalError });
    t.is(error?.code, 'KV_USAGE');
  }
  await t.throwsAsync(kv.load('{"key":"a","value":"\ud83d"}'), { code: 'KV_USAGE', message: /a lone surrogate/ });
  t.deepEqual(await kv.load('{"key":"a","value":"b"}'), { rows: 1, failed: 0, failures: [] });
});

test('scan() and export() reject a prefix that is neither well-formed text nor bytes', async (t) => {
  const node = await readyNode(t);
  await using kv = await connect([node.address]);
  for (const walk of [kv.scan({ prefix: wrong(5) }), kv.export({ prefix: wrong(5) })]) {
    const error = await t.throwsAsync<KeyvalError>(async () => {
      for await (const one of walk) t.fail(`${one}`);
    });
    t.is(error?.code, 'KV_USAGE');
  }
  const half = async (): Promise<unknown> => kv.scan({ prefix: '\ud83d' })[Symbol.asyncIterator]().next();
  await t.throwsAsync(half(), { code: 'KV_BAD_KEY' });
});
