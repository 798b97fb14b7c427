/** Runs the three benchmark modes as processes, and checks that each loads exactly the add-ons that it should. */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { ask, environmentOf, modes, native, withoutAddons, withoutBufferutil } from '../../native-free-bench/modes.ts';

const request = { sizes: [20, 200], keys: 50, seconds: 0.001 };
const addon = '/somewhere/bufferutil.node';

/** bufferutil ships binaries only for some platforms. */
const binaries = new URL(
  `../../node_modules/bufferutil/prebuilds/${process.platform}-${process.arch}/`,
  import.meta.url,
);
const canLoadBufferutil = existsSync(fileURLToPath(binaries));

test('when the benchmark runs with native add-ons, it loads the bufferutil add-on, or fails if bufferutil is unavailable', async (t) => {
  if (!canLoadBufferutil) {
    await t.throwsAsync(ask(native, request), { message: /bufferutil must be loaded/ });
    return;
  }
  const { addons } = await ask(native, request);
  t.true(addons.some((path) => path.endsWith('bufferutil.node')));
});

test('when the benchmark runs with WS_NO_BUFFER_UTIL=1, it does not load the bufferutil add-on', async (t) => {
  const { addons } = await ask(withoutBufferutil, request);
  t.false(addons.some((path) => path.includes('bufferutil')));
});

test('the benchmark mode with --no-addons loads no add-on and runs its workloads, including worker threads', async (t) => {
  const { addons, execArgv, figures } = await ask(withoutAddons, request);
  t.deepEqual(addons, []);
  t.deepEqual(execArgv, ['--no-addons']);
  const named = figures.map(({ path, payloadBytes }) => (payloadBytes === 0 ? path : `${path} ${payloadBytes}`));
  for (const path of [
    'mask 20',
    'unmask 200',
    'echo 200',
    'keyval put 200',
    'keyval get 20',
    'decode a frame',
    'digest of 1 MiB in a worker thread',
  ]) {
    t.true(named.includes(path), path);
  }
  for (const { path, nanos } of figures) t.true(nanos > 0, path);
});

test('each benchmark mode reports an error if a required add-on is missing or a forbidden add-on is loaded', (t) => {
  t.regex(native.fault([]) ?? '', /^bufferutil must be loaded, and is not; loaded: none/);
  t.is(native.fault([addon]), null);
  t.regex(withoutBufferutil.fault([addon]) ?? '', /^bufferutil must not be loaded/);
  t.is(withoutBufferutil.fault(['/somewhere/nice.node']), null);
  t.is(withoutAddons.fault(['/somewhere/nice.node']), 'no add-on must be loaded; loaded: /somewhere/nice.node');
  t.is(withoutAddons.fault([]), null);
});

test.serial('the benchmark modes do not inherit NODE_OPTIONS or WS_NO_BUFFER_UTIL from the environment', (t) => {
  const before = { ...process.env };
  t.teardown(() => {
    process.env = before;
  });
  process.env = { ...before, NODE_OPTIONS: '--no-addons', WS_NO_BUFFER_UTIL: '1', PATH: '/bin' };
  const given = modes.map((mode) => environmentOf(mode));
  t.deepEqual(
    given.map(({ NODE_OPTIONS, WS_NO_BUFFER_UTIL, PATH }) => [NODE_OPTIONS, WS_NO_BUFFER_UTIL, PATH]),
    [
      [undefined, undefined, '/bin'],
      [undefined, '1', '/bin'],
      [undefined, undefined, '/bin'],
    ],
  );
});
