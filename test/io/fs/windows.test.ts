/** Tests the advice that a node gives on Windows. The platform is faked. */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { StateDirectory } from '../../../src/io/fs/state-directory.ts';

test('on Windows, opening a state directory fails with KV_STATE and recommends WSL', (t) => {
  const { platform } = process;
  t.teardown(() => Object.defineProperty(process, 'platform', { value: platform }));
  Object.defineProperty(process, 'platform', { value: 'win32' });
  t.throws(() => StateDirectory.open(join(tmpdir(), 'keyval-windows')), { code: 'KV_STATE', message: /WSL 2/ });
});
