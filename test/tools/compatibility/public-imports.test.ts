import test from 'ava';
import { findPrivateTests, redirectImports } from '../../../tools/compatibility/public-imports.ts';

const ENTRIES = ['src/client.ts'];
const sources = redirectImports(
  new Map([
    ['src/client.ts', "export { Client } from './client/client.ts';"],
    ['public.ts', "import {\n  Client as C,\n  type Hidden,\n} from './src/client/client.ts';"],
    ['helper.ts', "import { Client, hidden } from './src/client/client.ts';"],
    ['private.ts', "import { help } from './helper.ts';"],
    ['unrelated.ts', "import { hidden } from './src/errors.ts';"],
  ]),
  ENTRIES,
);

test('only public names are redirected to the entry point, and line numbers stay', (t) => {
  t.is(
    sources.get('public.ts'),
    "import { Client as C } from './src/client.ts'; import type { Hidden } from './src/client/client.ts';\n\n\n",
  );
});

test('a test is left out if a helper loads a private part of the client, or if it never loads the package', (t) => {
  t.deepEqual(Object.fromEntries(findPrivateTests(sources, ENTRIES, ['public.ts', 'private.ts', 'unrelated.ts'])), {
    'private.ts': 'needs private parts of src/client/client.ts',
    'unrelated.ts': 'does not load the package',
  });
});
