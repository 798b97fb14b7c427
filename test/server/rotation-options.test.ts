/** The options for rotating the secret. */
import test from 'ava';
import { nodeConfiguration } from '../../src/cli/node/node-configuration.ts';
import { checkNodeOptions } from '../../src/server/check-options.ts';
import type { NodeOptions } from '../../src/server/node-options.ts';
import { secretFile } from '../helpers/secret-file.ts';

test('keyval-node reads --secret-file, --accept-secret-file and --session-key-file into separate options', async (t) => {
  const raw = {
    _: [],
    'secret-file': secretFile(t, 'a\n'),
    'accept-secret-file': secretFile(t, 'b\nc\n'),
    'session-key-file': secretFile(t, 'd'),
  };
  const { options } = await nodeConfiguration(raw, {}, { tryAddress: false });
  const texts = [options.secret, options.acceptSecret, options.sessionKey].map((one) => `${Buffer.from(one ?? '')}`);
  t.deepEqual(texts, ['a', 'b\nc', 'd']);
});

test('an incomplete set of options for secret rotation is rejected with KV_USAGE', (t) => {
  const invalid: readonly (readonly [NodeOptions, RegExp])[] = [
    [{ acceptSecret: 'new' }, /^--accept-secret-file needs --secret-file/],
    [{ sessionKey: 'old' }, /^--session-key-file needs --secret-file/],
    [{ secret: 'old', acceptSecret: '\n' }, /^--accept-secret-file is empty/],
    [{ secret: 'old', acceptSecret: 'new', users: 'users.json' }, /needs --session-key-file/],
  ];
  for (const [options, message] of invalid)
    t.throws(() => checkNodeOptions(options, ''), { code: 'KV_USAGE', message });
});
