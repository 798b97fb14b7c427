/** Tests the runner that checks that every process and thread of a test run has native add-ons disabled. */
import test from 'ava';
import { areAddonsRefused, loadedAddons } from '../../native-free-bench/addons.ts';
import { runSuite, verdictOf } from '../../native-free-bench/suite.ts';

const innocent = { process: 1, thread: 0, addonsRefused: true, addons: [] };

test('native add-ons are disabled in this process if and only if NODE_OPTIONS contains --no-addons', (t) => {
  const isNativeFree = (process.env.NODE_OPTIONS ?? '').includes('--no-addons');
  t.is(areAddonsRefused(), isNativeFree);
  if (isNativeFree) t.deepEqual(loadedAddons(), []);
});

test('in a test run with add-ons disabled, the main thread and the worker thread report no loaded add-on', async (t) => {
  const outcome = await runSuite(['test/base/mix.test.ts'], 'ignore');
  const { isGood, text } = verdictOf(outcome);
  t.true(isGood, text);
  t.true(outcome.testimonies.some(({ thread }) => thread === 0));
  t.true(outcome.testimonies.some(({ thread }) => thread > 0));
});

test('a run of the test suite with native add-ons disabled succeeds only if all tests pass and the threads report that no add-on was loaded', (t) => {
  const addon = '/somewhere/nice.node';
  t.true(verdictOf({ exitCode: 0, testimonies: [innocent] }).isGood);
  t.false(verdictOf({ exitCode: 1, testimonies: [innocent] }).isGood);
  t.false(verdictOf({ exitCode: 0, testimonies: [] }).isGood);
  t.false(verdictOf({ exitCode: 0, testimonies: [innocent, { ...innocent, addonsRefused: false }] }).isGood);
  const guilty = verdictOf({ exitCode: 0, testimonies: [innocent, { ...innocent, thread: 3, addons: [addon] }] });
  t.false(guilty.isGood);
  t.regex(guilty.text, /^1 processes and 1 worker threads .* 1 were not free of add-ons: \/somewhere\/nice\.node/);
});
