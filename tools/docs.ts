/** `npm run docs`: generates the API reference in `.docs/` with typedoc, or in the folder that is given as the argument. */
import { registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';

// Redirects imports of `typescript` to TypeScript 6. typedoc needs the compiler's JavaScript API, which TypeScript 7 no
// longer has.
registerHooks({
  resolve: (specifier, context, next) =>
    next(specifier === 'typescript' ? '@typescript/typescript6' : specifier, context),
});
const { Application } = await import('typedoc');

const inRoot = (path: string): string => fileURLToPath(new URL(`../${path}`, import.meta.url));
const adapters = ['keyv', 'express-session', 'express-rate-limit', 'unstorage'].map((name) => `adapters/${name}.ts`);
const output = process.argv[2] ?? inRoot('.docs');
const application = await Application.bootstrapWithPlugins({
  name: 'keyval',
  entryPoints: ['index.ts', 'client.ts', 'vine.ts', 'testing/index.ts', ...adapters].map((path) =>
    inRoot(`src/${path}`),
  ),
  tsconfig: inRoot('tools/build/tsconfig.json'),
  readme: 'none',
  // Also documents the types that public signatures use but no entry point exports.
  plugin: ['typedoc-plugin-missing-exports'],
  excludeInternal: true,
  excludeExternals: true,
  disableSources: true,
  // `npm run typecheck` already reports type errors.
  skipErrorChecking: true,
});
const project = await application.convert();
if (project !== undefined) {
  application.validate(project);
  await application.generateDocs(project, output);
}
if (project === undefined || application.logger.hasErrors()) process.exitCode = 1;
