/**
 * `npm run test:transport -- MODE [FILES]` runs the tests of the client and the command line over another transport.
 * This includes the processes that the tests start (see preload.ts).
 *
 * - `tls`: every node has `--tls require`, and every client uses TLS.
 * - `websocket`: every client dials `ws://` URLs. Set WS_NO_BUFFER_UTIL=1 to run without bufferutil.
 * - `relay`: every client has `directRouting: false` and dials one round-robin TCP relay in front of its endpoints.
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Certificates } from '../certificates.ts';
import { root } from '../cluster/checkout.ts';
import { Relays } from './relays.ts';

const SUITES = 'test/{client,cli}/**/*.test.ts';
/** The tests that are skipped over TLS, because they check default options or configure TLS themselves. */
const NOT_OVER_TLS = [
  '!test/client/input/*options.test.ts',
  '!**/tls.test.ts',
  '!**/web-socket*.test.ts',
  '!**/node-configuration.test.ts',
];

/**
 * The tests that are skipped in `relay` mode. They forbid writing files (`ulimit -f 0`), but in that mode a process
 * must write a file to ask the test runner for a TCP load balancer.
 */
const NOT_THROUGH_RELAY = ['!**/full-disk.slow.test.ts'];

const [mode = '', ...given] = process.argv.slice(2);

async function runAva(defaultArgs: readonly string[], variables: NodeJS.ProcessEnv): Promise<number> {
  const cache = mkdtempSync(join(tmpdir(), 'keyval-compiled-'));
  const env = {
    ...process.env,
    ...variables,
    TEST_TRANSPORT: mode,
    NODE_OPTIONS: `--import=${new URL('preload.ts', import.meta.url).href}`,
    NODE_COMPILE_CACHE: cache,
  };
  const args = [join(root, 'node_modules/ava/entrypoints/cli.js'), ...(given.length > 0 ? given : defaultArgs)];
  const [code] = await once(spawn(process.execPath, args, { cwd: root, env, stdio: 'inherit' }), 'exit');
  rmSync(cache, { recursive: true, force: true });
  return code ?? 1;
}

if (mode === 'tls') {
  using certificates = new Certificates();
  const variables = { TEST_TLS_OPTIONS: JSON.stringify(certificates.options) };
  process.exitCode = await runAva([SUITES, ...NOT_OVER_TLS], variables);
} else if (mode === 'websocket') {
  process.exitCode = await runAva([SUITES], {});
} else if (mode === 'relay') {
  using relays = new Relays();
  process.exitCode = await runAva([SUITES, ...NOT_THROUGH_RELAY], { TEST_RELAY_FOLDER: relays.folder });
  console.log(`  ${relays.connections} connections went through a relay`);
  if (relays.connections === 0) process.exitCode ||= 1;
} else {
  console.error(`the mode must be tls, websocket or relay, got '${mode}'`);
  process.exitCode = 2;
}
