/** Tests the parsing of endpoints in every accepted notation. */
import test from 'ava';
import { type Endpoint, hasTlsScheme, parseEndpoints, splitEndpoints } from '../../../src/client/input/endpoints.ts';
import { refusal } from '../../helpers/refusal.ts';

const addresses = (given: Endpoint | readonly Endpoint[]): readonly string[] => parseEndpoints(given).addresses;

for (const text of [
  'keyval://a:7000',
  'keyval://a:7000/',
  'KeyVal://A:7000/',
  ' keyval://a:7000\n',
  'a:7000',
  'a:7000/',
  'a:7000, A:7000',
  'keyval://a:7000,keyval://a:7000',
]) {
  test(`${JSON.stringify(text)} parses as a single endpoint`, (t) => {
    t.deepEqual(parseEndpoints(text), { addresses: ['a:7000'], secret: undefined });
    t.deepEqual(addresses([text]), ['a:7000']);
  });
}

test('endpoint lists parse with default ports, explicit ports and IPv6 addresses', (t) => {
  t.deepEqual(addresses('keyval://127.0.0.1'), ['127.0.0.1:6234']);
  t.deepEqual(addresses('keyval://a.example, b:7000,[::1]:7001,[fe80::1]/'), [
    'a.example:6234',
    'b:7000',
    '[::1]:7001',
    '[fe80::1]:6234',
  ]);
  t.deepEqual(addresses(['keyval://a/', 'b:1,c', '::1']), ['a:6234', 'b:1', 'c:6234', '[::1]:6234']);
  t.deepEqual(addresses('keyval://[fe80::1%25eth0]:1,[fe80::2%eth0]:1'), ['[fe80::1%eth0]:1', '[fe80::2%eth0]:1']);
});

test('URL objects are accepted as endpoints', (t) => {
  t.deepEqual(addresses(new URL('keyval://a:7000/')), ['a:7000']);
  t.deepEqual(addresses([new URL('keyval://[::1]'), 'b']), ['[::1]:6234', 'b:6234']);
  t.is(parseEndpoints(new URL('keyval://:a%40b%3D%2F@a')).secret, 'a@b=/');
});

test('the secret in an endpoint URL is parsed, whether literal or percent-encoded', (t) => {
  for (const [text, secret] of [
    ['keyval://:swordfish@a,b', 'swordfish'],
    ['keyval://:c29y+ZA/==@a,b', 'c29y+ZA/=='],
    ['keyval://:c29y%2BZA%2F%3D%3D@a,b', 'c29y+ZA/=='],
    ['keyval://:one,two@three@a,b/', 'one,two@three'],
    ['keyval://:100%@a,b', '100%'],
    ['keyval://:same@a,keyval://:same@b', 'same'],
    [':swordfish@a,b', 'swordfish'],
  ] as const) {
    t.deepEqual(parseEndpoints(text), { addresses: ['a:6234', 'b:6234'], secret }, text);
    t.deepEqual(parseEndpoints(splitEndpoints(text)), parseEndpoints(text), text);
  }
});

test('an invalid endpoint is rejected with a message that quotes it', (t) => {
  t.throws(() => parseEndpoints('https://kv.example.com'), { message: /use ws:\/\/ or wss:/ });
  for (const bad of ['', '127.0.0.256', 'a b', 'a:70000', 'a:0', '[::1', 'ftp://a', 'a:x', '1.2.3', '-a']) {
    t.is(
      refusal(() => parseEndpoints(['ok', bad])),
      `KV_USAGE: '${bad}' is not a valid endpoint; use host, host:port or [v6]:port`,
    );
  }
  for (const empty of ['keyval://a,,b', 'keyval://'])
    t.regex(
      refusal(() => parseEndpoints(empty)),
      /^KV_USAGE: '' is not a valid endpoint/,
    );
  t.is(
    refusal(() => parseEndpoints([])),
    'KV_USAGE: no endpoint was given; use host, host:port or [v6]:port',
  );
  t.is(
    refusal(() => parseEndpoints(undefined as never)),
    'KV_USAGE: endpoints must be a string, a URL, { host, port } or a list of them, got undefined',
  );
});

test('errors for invalid endpoints never reveal the secret', (t) => {
  for (const bad of [
    'keyval://:swordfish@a b',
    'keyval://:swordfish@',
    'keyval://:swordfish',
    'keyval://anna:swordfish',
    'keyval://anna:swordfish@a,keyval://bert:swordfish@b',
    'http://:swordfish@a',
    'keyval:/:swordfish@a',
    'keyval://:swordfish@a,keyval://:other@b',
  ]) {
    const text = refusal(() => parseEndpoints(bad));
    t.regex(text, /^KV_USAGE: /, bad);
    t.notRegex(text, /swordfish/, bad);
  }
});

for (const [text, url] of [
  ['ws://a', 'ws://a:80/'],
  [' WSS://A/Path/ ', 'wss://a:443/Path/'],
  ['ws://[0::1]:7000?route=kv', 'ws://[::1]:7000/?route=kv'],
  ['wss://a:7000/kv%40b', 'wss://a:7000/kv%40b'],
] as const) {
  test(`the endpoint ${JSON.stringify(text)} is parsed as the WebSocket URL ${url}`, (t) => {
    t.deepEqual(addresses(text), [url]);
    t.deepEqual(addresses([url, new URL(url)]), [url]);
    t.is(hasTlsScheme(text), url.startsWith('wss'));
  });
}

test('credentials are extracted from WebSocket URLs and removed from the addresses', (t) => {
  t.deepEqual(parseEndpoints('wss://a/kv,wss://anna:p,w@%2F@b/kv'), {
    addresses: ['wss://a:443/kv', 'wss://b:443/kv'],
    secret: undefined,
    user: 'anna',
    password: 'p,w@/',
  });
  t.is(parseEndpoints('ws://:swordfish@a').secret, 'swordfish');
});

for (const [text, message] of [
  ['wss://a,b', /each must start with ws:\/\/ or wss:\/\//],
  ['wss://a:443/swordfish@b', /ambiguous/],
  ['ws://anna:swordfish', /invalid; write ws:\/\/host/],
  ['ws://a:0', /invalid/],
  ['ws://a/#swordfish', /invalid/],
  ['ws://', /invalid/],
] as const) {
  test(`the invalid endpoint ${text} is rejected with an error that reveals no password`, (t) => {
    const error = refusal(() => addresses(text));
    t.regex(error, /^KV_USAGE: /);
    t.regex(error, message);
    t.notRegex(error, /swordfish/);
  });
}
