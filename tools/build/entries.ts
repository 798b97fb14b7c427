/**
 * Adds to the build what its entry points need besides the compiled source. `exports` in package.json names one file
 * for each entry point, whatever the export conditions are. Frameworks such as Nitro and Next.js deploy only the files
 * that their own resolver finds, so Node.js must never resolve to another one.
 */
import { existsSync, renameSync, writeFileSync } from 'node:fs';
import { basename, join, posix } from 'node:path';
import type { Plugin } from 'rolldown';

/** The entry points whose default export is a function that CommonJS programs call as `require(name)(…)`. */
const CALLABLE: readonly string[] = ['vine.js', 'adapters/unstorage.js'];

/** `sideEffects` in package.json lists this file, so that an application's bundler keeps it. */
const NODE_CHECK = 'check-node.js';

/** Makes `require()` of each callable entry point return its default export, with all exports as properties. */
export function makeCallable(compiled: string): void {
  for (const entry of CALLABLE.map((file) => join(compiled, file)).filter((file) => existsSync(file))) {
    const module = entry.replace(/\.js$/, '-exports.js');
    renameSync(entry, module);
    const source = `'./${basename(module)}'`;
    const lines = [
      `import * as entryExports from ${source};`,
      `export * from ${source};`,
      `export { default } from ${source};`,
      'const callable = Object.assign(entryExports.default, entryExports);',
      "export { callable as 'module.exports' };",
    ];
    writeFileSync(entry, lines.join('\n'));
  }
}

/**
 * Makes the check of the Node.js version the first import of every chunk. An import in the entry files would not be
 * enough, because an application's bundler skips a file that only passes on the exports of others.
 */
export const checksNodeFirst: Plugin = {
  name: 'checks-node-first',
  buildStart() {
    this.emitFile({
      type: 'chunk',
      id: join(import.meta.dirname, '../../src/entry', NODE_CHECK),
      fileName: NODE_CHECK,
    });
  },
  renderChunk(code, { fileName }) {
    if (fileName === NODE_CHECK) return null;
    const path = posix.relative(posix.dirname(fileName), NODE_CHECK);
    return `import '${path.startsWith('.') ? path : `./${path}`}';\n${code}`;
  },
};
