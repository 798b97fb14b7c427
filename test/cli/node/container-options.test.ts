/** Options of `keyval-node` that matter in a container: inherited store variables and wildcard addresses. */
import { resolve } from 'node:path';
import test from 'ava';
import { nodeConfiguration } from '../../../src/cli/node/node-configuration.ts';

const PAIR = { peers: '127.0.0.1,127.0.0.2', listen: '127.0.0.1' };
const IMAGE = { KEYVAL_STORE: 'sqlite:/data/keys.sqlite', KEYVAL_STORE_MODE: 'through', KEYVAL_STORE_MERGE: 'size' };

function configure(flags: Record<string, unknown>, environment: Record<string, string> = {}) {
  return nodeConfiguration({ _: [], ...flags }, environment, { tryAddress: false });
}

test('a witness (a node that only votes) ignores the KEYVAL_STORE environment variables', async (t) => {
  const byFlag = await configure({ ...PAIR, witness: true }, IMAGE);
  const byVariable = await configure(PAIR, { ...IMAGE, KEYVAL_WITNESS: '1' });
  for (const { problems, options } of [byFlag, byVariable]) {
    t.deepEqual(problems, []);
    t.deepEqual([options.witness, options.store, options.storeMode], [true, undefined, undefined]);
  }
  t.like((await configure(PAIR, IMAGE)).options, { store: IMAGE.KEYVAL_STORE, storeMode: 'through' });
});

test('--witness (a node that only votes) cannot be combined with an explicit --store', async (t) => {
  const { problems } = await configure({ ...PAIR, witness: true, store: 'sqlite:keys.sqlite' }, IMAGE);
  t.regex(problems.join('\n'), /^--witness cannot be combined with --store/);
});

test('a node that listens on 0.0.0.0 advertises 127.0.0.1 by default', async (t) => {
  const { found } = await configure({ listen: '0.0.0.0', insecure: true });
  const value = (name: string): unknown => found.find(({ option }) => option.name === name)?.value;
  t.is(value('advertise'), '127.0.0.1:6234');
  t.is(value('data'), resolve('keyval-data/0.0.0.0-6234'));
});

test("a node with KEYVAL_STORE=none accepts the image's KEYVAL_STORE_MERGE", async (t) => {
  const { problems, summary } = await configure(PAIR, { KEYVAL_STORE: 'none', KEYVAL_STORE_MERGE: 'size' });
  t.deepEqual(problems, []);
  t.regex(summary, /, no store$/);
});
