/** `npm run docs`: builds a site with the manual and the API reference in `.docs/`, or in the given folder. */
import { registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';

// Redirects imports of `typescript` to TypeScript 6. typedoc needs the compiler's JavaScript API, which TypeScript 7 no
// longer has.
registerHooks({
  resolve: (specifier, context, next) =>
    next(specifier === 'typescript' ? '@typescript/typescript6' : specifier, context),
});
const { buildSite } = await import('./docs/site.ts');

const output = process.argv[2] ?? fileURLToPath(new URL('../.docs', import.meta.url));
if (!(await buildSite(output))) process.exitCode = 1;
