import test from 'ava';
import { bufferCodec, jsonCodec, stringCodec } from '../../../src/client/input/codecs.ts';
import { type ConnectOptions, clientSettings } from '../../../src/client/input/options.ts';
import { refusal } from '../../helpers/refusal.ts';

function settings(options: Record<string, unknown> = {}): ReturnType<typeof clientSettings<string>> {
  return clientSettings<string>('127.0.0.1', options as ConnectOptions<string>, 'here:1');
}

test('connect options that are omitted get their default values', (t) => {
  t.deepEqual(settings(), {
    endpoints: ['127.0.0.1:6234'],
    codec: stringCodec,
    timeoutMs: 5000,
    connectTimeoutMs: 5000,
    directRouting: true,
    leaseMs: 10_000,
    renewal: 'thread',
    hangBudgetMs: 5000,
    isHangBudgetDefault: true,
    isTimeoutDefault: true,
    readFlags: 0,
    nearCache: null,
    tls: null,
    cluster: 'keyval',
    secret: null,
    user: null,
    name: 'here:1',
    isNamed: false,
    isLeaseFlexible: true,
    traceCalls: false,
    startOffline: false,
    strictTurns: false,
    failFast: false,
    adaptersFailFast: true,
    releaseOnExit: 'exit',
  });
});

test('explicit connect options override the defaults', (t) => {
  const codec = { encode: () => new Uint8Array(0), decode: () => '' };
  const times = { timeoutMs: 1, connectTimeoutMs: 0.5, leaseMs: 100, hangBudgetMs: 170 };
  const given = {
    codec,
    ...times,
    renewal: 'main' as const,
    cluster: 'other',
    name: 'me',
    traceCalls: true,
    startOffline: true,
    strictTurns: true,
    failFast: true,
    releaseOnExit: false,
    secret: 'ü',
  };
  const { endpoints: _, ...taken } = settings(given);
  t.deepEqual(taken, {
    ...given,
    isNamed: true,
    adaptersFailFast: true,
    directRouting: true,
    isLeaseFlexible: false,
    isHangBudgetDefault: false,
    isTimeoutDefault: false,
    readFlags: 0,
    nearCache: null,
    tls: null,
    user: null,
    secret: new Uint8Array(Buffer.from('ü')),
  });
  t.is(settings({ leaseMs: 300 }).hangBudgetMs, 150, 'the default is half the lease');
  t.is(settings({ leaseMs: 100 }).hangBudgetMs, 100, 'the default is at least 100 ms');
  t.is(settings({ hangBudgetMs: Number.POSITIVE_INFINITY }).hangBudgetMs, Number.POSITIVE_INFINITY);
  t.deepEqual(settings({ secret: Uint8Array.of(0, 1) }).secret, Uint8Array.of(0, 1));
  t.is(settings({ codec: 'buffer' }).codec as unknown, bufferCodec);
  t.is(settings({ codec: 'json' }).codec, jsonCodec as never);
  t.is(settings({ codec: 'string' }).codec, stringCodec);
  t.deepEqual(
    (['strict', 'lease', 'stale'] as const).map((reads) => settings({ reads }).readFlags),
    [16, 32, 48],
  );
});

test('an out-of-range connect option is rejected with its name and allowed values', (t) => {
  const range = 'KV_USAGE: leaseMs must be an integer from 100 to 60000, got';
  for (const leaseMs of [99, 100.5, Number.NaN])
    t.is(
      refusal(() => settings({ leaseMs })),
      `${range} ${leaseMs}`,
    );
  t.is(
    refusal(() => settings({ leaseMs: 60_001 })),
    `${range} 60001; the nodes' --max-lease may set a lower limit`,
  );
  for (const hangBudgetMs of [99, 0, -1, Number.NaN])
    t.is(
      refusal(() => settings({ hangBudgetMs })),
      `KV_USAGE: hangBudgetMs must be 100 or more, got ${hangBudgetMs}`,
    );
  for (const name of ['timeoutMs', 'connectTimeoutMs']) {
    for (const value of [0, -1, Number.NaN]) {
      t.is(
        refusal(() => settings({ [name]: value })),
        `KV_USAGE: ${name} must be above 0, got ${value}`,
      );
    }
  }
  t.is(
    refusal(() => settings({ renewal: 'off' })),
    "KV_USAGE: unknown renewal mode 'off'; use thread or main",
  );
  for (const codec of ['xml', 'toString'])
    t.is(
      refusal(() => settings({ codec })),
      `KV_USAGE: unknown codec '${codec}'; use string, buffer or json`,
    );
  t.regex(
    refusal(() => settings({ secret: '' })),
    /^KV_USAGE: .*secret.*empty/,
  );
  t.regex(
    refusal(() => settings({ secret: new Uint8Array(0) })),
    /^KV_USAGE: .*secret.*empty/,
  );
});

test('a connect option of the wrong type is rejected immediately with the expected type', (t) => {
  for (const [name, value, rule] of [
    ['name', 5, 'a string, got 5'],
    ['cluster', 5, 'a string, got 5'],
    ['secret', 5, 'a string or a Uint8Array, got 5'],
    ['codec', null, 'string, buffer, json, or an object with encode() and decode(), got null'],
    ['codec', { encode: () => null }, 'string, buffer, json, or an object with encode() and decode(), got an object'],
    ['timeoutMs', '5', "a number, got '5'"],
    ['connectTimeoutMs', null, 'a number, got null'],
    ['leaseMs', '1000', "a number, got '1000'"],
    ['hangBudgetMs', 500n, 'a number, got 500n'],
    ['renewal', true, 'a string, got true'],
    ['reads', 5, 'a string, got 5'],
    ['signal', 5, 'an AbortSignal, got 5'],
  ] as const)
    t.is(
      refusal(() => settings({ [name]: value })),
      `KV_USAGE: connect: ${name} must be ${rule}`,
    );
});

test('the `secret` connect option overrides a secret in the URL', (t) => {
  const secretOf = (options: ConnectOptions<string>): string =>
    Buffer.from(clientSettings('keyval://:swordfish@a', options, 'here').secret ?? []).toString();
  t.is(secretOf({}), 'swordfish');
  t.is(secretOf({ secret: 'other' }), 'other');
  t.regex(
    refusal(() => clientSettings('keyval://:@a', {}, 'here')),
    /^KV_USAGE: .*secret.*empty/,
  );
});

test('errors for invalid options never reveal the secret in a URL', (t) => {
  for (const run of [
    () => settings({ cluster: 5, name: 'keyval://:swordfish@a' }),
    () => clientSettings('a', 'keyval://:swordfish@a' as never, 'here'),
    () => settings({ leaseMs: 'keyval://:swordfish@a' }),
  ])
    t.notRegex(refusal(run), /swordfish/);
});
