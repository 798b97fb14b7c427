/** The forms of the arguments of `connect`. Nothing here opens a connection. */
import test from 'ava';
import { type ClientSettings, clientSettings, resolveConnectArguments } from '../../../src/client/input/options.ts';
import { refusal } from '../../helpers/refusal.ts';

function settingsOf(target: unknown, given: unknown = {}, variable?: string): ClientSettings<unknown> {
  const { endpoints, options } = resolveConnectArguments<unknown>(target as never, given as never, variable);
  return clientSettings(endpoints, options, 'test');
}

test('without explicit endpoints, connect uses KEYVAL_ENDPOINTS and then the local node', (t) => {
  for (const target of [undefined, {}, { timeoutMs: 5 }, { host: undefined, port: undefined }]) {
    t.deepEqual(settingsOf(target, {}, 'a,b:7').endpoints, ['a:6234', 'b:7']);
    t.deepEqual(settingsOf(target, {}, '').endpoints, ['127.0.0.1:6234']);
    t.deepEqual(settingsOf(target).endpoints, ['127.0.0.1:6234']);
  }
});

test('KEYVAL_ENDPOINTS can select TLS and a user', (t) => {
  const { tls, user } = settingsOf(undefined, {}, 'keyvals://anna:swordfish@a');
  t.not(tls, null);
  t.is(user?.name, 'anna');
});

test('connect() ignores KEYVAL_ENDPOINTS and the secret in it when endpoints are passed explicitly', (t) => {
  for (const [target, endpoints] of [
    ['a', ['a:6234']],
    [new URL('keyval://a:7'), ['a:7']],
    [{ host: 'a' }, ['a:6234']],
    [{ host: 'a:7' }, ['a:7']],
    [{ port: 7 }, ['127.0.0.1:7']],
    [{ host: 'a', port: '7' }, ['a:7']],
    [{ host: '::1', port: 7 }, ['[::1]:7']],
    [
      [{ host: 'a', port: 7 }, 'b'],
      ['a:7', 'b:6234'],
    ],
  ] as const) {
    const settings = settingsOf(target, {}, 'keyval://:swordfish@other');
    t.deepEqual([settings.endpoints, settings.secret], [endpoints, null]);
  }
});

test('in connect({ host, ...options }, overrides), the second argument takes precedence', (t) => {
  const settings = settingsOf({ host: 'a', timeoutMs: 5, name: 'one' }, { name: 'two', timeoutMs: undefined });
  t.like(settings, { timeoutMs: 5, name: 'two' });
});

test('connect() rejects an invalid address instead of falling back to the default address', (t) => {
  for (const [target, message] of [
    ['', /'' is not a valid endpoint/],
    [null, /got null$/],
    [6234, /got 6234$/],
    [Promise.resolve('a'), /got a Promise$/],
    [{ url: 'keyval://a' }, /unknown option 'url'; pass the endpoints first/],
    [{ hostname: 'a' }, /unknown option 'hostname'/],
    [{ host: '' }, /host must be a host name/],
    [{ host: 'a:1', port: 2 }, /host must be a host name/],
    [{ host: 'keyval://:swordfish@a' }, /^(?!.*swordfish).*host must be a host name/],
    [{ port: Number.NaN }, /port must be an integer from 1 to 65535, got NaN$/],
    [{ port: 65_536 }, /port must be an integer/],
    [[{ host: 'a', tls: true }], /accepts only host and port, got 'tls'$/],
    [[{}], /needs a host or a port$/],
  ] as const) {
    t.regex(
      refusal(() => settingsOf(target)),
      message,
    );
  }
  t.regex(
    refusal(() => settingsOf(undefined, {}, 'a b')),
    /^KV_USAGE: KEYVAL_ENDPOINTS: 'a b' is not a valid endpoint/,
  );
  t.regex(
    refusal(() => settingsOf({ host: 'a' }, 7)),
    /options must be an object, got 7$/,
  );
});
