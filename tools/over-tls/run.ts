/**
 * `npm run test:tls [-- FILES]`: the tests of client and command line, with every node on `--tls require` and every client
 * speaking TLS, also in the processes that they start (preload.ts).
 */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { Certificates } from '../certificates.ts';
import { root } from '../start/serving-cluster.ts';

/** Without those that compare options with their defaults, or choose between TLS and plain text themselves. */
const USUAL = [
  'test/{client,cli}/**/*.test.ts',
  '!test/client/input/*options.test.ts',
  '!**/tls.test.ts',
  '!**/node-configuration.test.ts',
];

using certificates = new Certificates();
const args = process.argv.length > 2 ? process.argv.slice(2) : USUAL;
const env = {
  ...process.env,
  TEST_TLS_OPTIONS: JSON.stringify(certificates.options),
  NODE_OPTIONS: `--import=${new URL('preload.ts', import.meta.url).href}`,
  NODE_COMPILE_CACHE: join(certificates.folder, 'compiled'),
};
const ava = join(root, 'node_modules/ava/entrypoints/cli.js');
process.exitCode = spawnSync(process.execPath, [ava, ...args], { cwd: root, env, stdio: 'inherit' }).status ?? 1;
