/** Checks that the manual's programs work where people paste them: in a module of a server. */
import test from 'ava';
import { codeBlocks, manualPages } from '../helpers/manual.ts';

const programs = manualPages()
  .filter((page) => !page.startsWith('docs/internals/'))
  .flatMap((page) => codeBlocks(page).map((block) => ({ page, ...block })))
  .filter(({ language }) => language === 'js' || language === 'ts');

/** Returns true if the program declares a function, and closes its client while the module loads. */
function closesClientOfHandler({ code }: { code: string }): boolean {
  const closesClient = /^await (?:using kv\b|kv\.(?:close|drain)\()/m.test(code) && !code.includes("'SIGTERM'");
  return closesClient && /^(?:export )?(?:(?:async )?function |const \w+ = (?:async )?\(.*=>)/m.test(code);
}

test('a program of the manual that declares a function keeps its client open until it is stopped', (t) => {
  t.true(closesClientOfHandler({ code: 'await using kv = await connect();\nasync function checkOut() {}' }));
  t.true(closesClientOfHandler({ code: 'const save = () => kv.put(key, value);\nawait kv.close();' }));
  t.true(programs.length >= 50);
  t.deepEqual(programs.filter(closesClientOfHandler), []);
});

test('no program of the manual that handles SIGTERM ends with close() instead of drain()', (t) => {
  t.deepEqual(
    programs.filter(({ code }) => code.includes("'SIGTERM'") && code.includes('kv.close(')),
    [],
  );
});
