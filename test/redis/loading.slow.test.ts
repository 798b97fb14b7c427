import test from 'ava';
import { EXPECTED_STAGES, loadingStages } from './support/loading.ts';

test('a node loads the Redis gateway for the first Redis client, and Lua for the first script', async (t) => {
  t.deepEqual(await loadingStages(import.meta.dirname, ['../../src/client.ts', '../../src/index.ts']), EXPECTED_STAGES);
});
