import { runInNewContext } from 'node:vm';
import test from 'ava';
import { keyvalErrorsIn } from '../../../src/client/requests/error-classification.ts';
import { type Code, codes, hasTrait, KeyvalError } from '../../../src/errors.ts';
import { A, ClientWorld } from '../support/world.ts';

for (const [sent, code] of [
  ['KV_MOVED', 'KV_NO_QUORUM'],
  ['KV_NO_SESSION', 'KV_NO_QUORUM'],
  ['KV_STOPPING', 'KV_UNREACHABLE'],
] as const) {
  test(`a write that gets ${sent} until its deadline fails with ${code}`, async (t) => {
    const world = await ClientWorld.connected({ version: 1, primaries: [0] });
    await world.attach(A, 'key');
    const failure = t.throwsAsync(world.client.put('key', '', { timeoutMs: 300 }));
    const node = world.end(A);
    for (let ms = 0; ms < 400; ms += 1) {
      await world.pass(1);
      for (const request of node.asked())
        await (sent === 'KV_MOVED' ? node.moved(request, 0) : node.fail(request, codes[sent].wire));
    }
    const error = await failure;
    t.like(error, { code, outcome: 'not-done' });
    t.like(error.cause, { code: sent });
  });
}

test('the error classes agree with the public properties of the codes', (t) => {
  for (const code of Object.keys(codes) as Code[]) {
    const { retryable, outcome } = codes[code];
    if (hasTrait(code, 'retried')) t.true(retryable && outcome === 'not-done', code);
    if (retryable) t.true(hasTrait(code, 'transient') || hasTrait(code, 'committed'), code);
  }
  t.false(hasTrait('KV_INTERNAL', 'outage'));
  t.false(hasTrait('ECONNRESET' as Code, 'outage'));
});

test('instanceof KeyvalError accepts the errors of another copy of keyval, and nothing else', async (t) => {
  const copy = await import(new URL('../../../src/errors.ts?copy', import.meta.url).href);
  class Special extends KeyvalError {}
  const error = new copy.KeyvalError('KV_CONFLICT', 'conflict');
  t.not(copy.KeyvalError, KeyvalError);
  t.true(error instanceof KeyvalError);
  t.false(error instanceof Special);
  t.true(new Special('KV_TLS', '') instanceof Special);
  for (const other of [null, undefined, 'text', new Error(), error.toJSON()]) t.false(other instanceof KeyvalError);
});

test('keyvalErrorsIn finds the cause of an error from another realm', (t) => {
  const cause = new KeyvalError('KV_UNREACHABLE', 'no node replied');
  t.deepEqual(keyvalErrorsIn(runInNewContext("new Error('aborted', { cause })", { cause })), [cause]);
});
