/**
 * Tests that rewriting the bindings of a bundle chunk to constants does not change its behaviour.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { parseAst } from 'rolldown/parseAst';
import { bindConstants } from '../../../tools/build/constants.ts';

function rewrite(code: string): string {
  return bindConstants(code, parseAst(code), 'chunk.js');
}

test("bindConstants rewrites a bundle's functions, classes and vars as `const` without changing its behaviour", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const chunk = rewrite(`
    import { two as base } from './other.mjs';
    import { sep } from 'node:path';
    const early = double(base); // Größe: non-ASCII text must not shift the offsets.
    function double(value) { return 2 * value; }
    class Box { static size = early; }
    var Box$1 = class {};
    var Plain = class {};
    let calls = 0;
    async function* count() { yield ++calls; }
    export { two } from './other.mjs';
    export { Box, Box$1 as Other, count, double as default, double, sep };`);
  writeFileSync(join(folder, 'other.mjs'), rewrite('const two = 2;\nexport { two };'));
  writeFileSync(join(folder, 'chunk.mjs'), chunk);
  t.notRegex(chunk, /^\s*(?:function|async function|class|var )/m);
  t.regex(chunk, /const base = /);
  t.regex(chunk, /double\$export as double/);

  const loaded = await import(join(folder, 'chunk.mjs'));
  t.deepEqual(Object.keys(loaded), ['Box', 'Other', 'count', 'default', 'double', 'sep', 'two']);
  t.deepEqual([loaded.Box.name, loaded.Other.name, loaded.double.name], ['Box', 'Box', 'double']);
  t.is(loaded.Box.size, 4);
  t.is(loaded.default, loaded.double);
  t.is((await loaded.count().next()).value, 1);
});

test('bindConstants reads only the imported names of a built-in module with lazy exports', async (t) => {
  const chunk = rewrite(`import { connect as open, TLSSocket } from 'node:tls';\nexport { open, TLSSocket };`);
  t.notRegex(chunk, /\bimport\b/);
  const { connect, TLSSocket } = await import('node:tls');
  t.deepEqual({ ...(await import(`data:text/javascript,${encodeURIComponent(chunk)}`)) }, { open: connect, TLSSocket });
});

test('bindConstants rejects a bundle file that exports a mutable variable', (t) => {
  t.throws(() => rewrite('let count = 0;\nexport { count };'), { message: /chunk\.js exports the variable count/ });
});
