/**
 * Resolves relative imports of TypeScript files in a test's thread, which halves the time to load src/. For each
 * import, Node.js's own resolver would look for symbolic links and parse the `exports` of package.json again.
 */
import { registerHooks } from 'node:module';

registerHooks({
  resolve(specifier, context, next) {
    if (!specifier.startsWith('.') || !specifier.endsWith('.ts')) return next(specifier, context);
    return { url: new URL(specifier, context.parentURL).href, format: 'module-typescript', shortCircuit: true };
  },
});

/** Makes later imports of `ava` in this thread receive the export `name` of a module as their default. */
export function replaceAva(moduleUrl: string, name: string): void {
  const source = `export { ${name} as default } from ${JSON.stringify(moduleUrl)}`;
  const url = `data:text/javascript,${encodeURIComponent(source)}`;
  registerHooks({
    resolve: (specifier, context, next) =>
      specifier === 'ava' ? { url, shortCircuit: true } : next(specifier, context),
  });
}
