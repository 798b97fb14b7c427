/** Checks that the manual's programs work where people paste them: in a module of a server, and on Node.js 22. */
import test from 'ava';
import { transformSync } from 'esbuild';
import { codeBlocks, manualPages } from '../helpers/manual.ts';

/** The unit tests of this page are TypeScript that a test runner compiles. */
const UNIT_TESTS = 'docs/guide/testing.md';

const programs = manualPages()
  .filter((page) => !page.startsWith('docs/internals/'))
  .flatMap((page) => codeBlocks(page).map((block) => ({ page, ...block })))
  .filter(({ language }) => language === 'js' || language === 'ts');

/** Returns true if a compiler would have to rewrite some of the syntax for Node.js 22. */
function needsNewerNode({ language, code }: { language: string; code: string }): boolean {
  const compile = (target: string): string =>
    transformSync(code, { loader: language === 'ts' ? 'ts' : 'js', format: 'esm', target }).code;
  return compile('node22.20') !== compile('esnext');
}

/** Returns true if the program declares a function, and closes its client while the module loads. */
function closesClientOfHandler({ code }: { code: string }): boolean {
  const closesClient = /^await (?:using kv\b|kv\.(?:close|drain)\()/m.test(code) && !code.includes("'SIGTERM'");
  return closesClient && /^(?:export )?(?:(?:async )?function |const \w+ = (?:async )?\(.*=>)/m.test(code);
}

test('the programs of the manual use only syntax that Node.js 22 has', (t) => {
  t.true(needsNewerNode({ language: 'js', code: 'await using kv = await connect();' }));
  t.true(programs.length >= 50);
  t.deepEqual(
    programs.filter(({ page, language }) => page !== UNIT_TESTS || language === 'js').filter(needsNewerNode),
    [],
  );
});

test('a program of the manual that declares a function keeps its client open until it is stopped', (t) => {
  t.true(closesClientOfHandler({ code: 'await using kv = await connect();\nasync function checkOut() {}' }));
  t.true(closesClientOfHandler({ code: 'const save = () => kv.put(key, value);\nawait kv.close();' }));
  t.deepEqual(programs.filter(closesClientOfHandler), []);
});

test('no program of the manual that handles SIGTERM ends with close() instead of drain()', (t) => {
  t.deepEqual(
    programs.filter(({ code }) => code.includes("'SIGTERM'") && code.includes('kv.close(')),
    [],
  );
});
